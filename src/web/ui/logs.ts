/** The live log on the page of a service. Only `claudecluster ui` reads it, with the user's own certificate. */
import { html } from '../../client/render/html.ts';
import type { Tree } from '../../client/render/tree.ts';
import { plainOutput } from '../../client/services/error-line.ts';
import { describeDeniedWrites, followLogs, type HostLogLine } from '../../client/services/logs.ts';
import type { Session } from '../../client/session.ts';
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import { type Access, aside, card } from './elements.ts';

const linesShown = 200;
const maxLineLength = 1_000;
const retryMs = 5_000;

const command = (service: string): Tree => html`<code>claudecluster logs ${service} --follow</code>`;

const liveCard = (service: string, body: Tree): Tree =>
  card(
    'Logs',
    html`<div class="log" role="log" aria-live="off" aria-label="Log of ${service}" tabindex="0"><div>${body}</div></div>`,
    aside(command(service)),
  );

/** The card before any line has arrived. A read-only user may not read logs. */
export function logsCard(service: string, access: Access | null): Tree {
  if (access === null) return null;
  if (access.isLocal) return liveCard(service, html`<p>Reading the log…</p>`);
  return card(
    'Logs',
    html`<p>A voter's page shows no logs. Run ${command(service)} on a machine with your certificate.</p>`,
  );
}

function lineOf({ at, nodeId, version, process, job = process, text }: HostLogLine, key: number): Tree {
  const shown = text.length > maxLineLength ? `${text.slice(0, maxLineLength)}…` : text;
  return html`<p key="${key}">${at && html`<time datetime="${at}" data-clock="">${at.slice(11, 19)}</time>`} <b>${[nodeId, version, job].filter(Boolean).join(' ')}</b> ${plainOutput(shown)}</p>`;
}

/**
 * Follows the log until `signal` aborts. Never rejects.
 * @param show gets the card with the latest lines, and returns false if it has to be offered again
 */
export async function streamLogs(
  session: Session,
  clock: Clock,
  service: string,
  signal: AbortSignal,
  show: (card: Tree) => boolean,
): Promise<void> {
  let count = 0;
  const remark = (text: string): Tree => html`<p key="${count++}"><i>${text}</i></p>`;
  while (!signal.aborted) {
    let rows: Tree[] = [];
    let isShown = false;
    try {
      await followLogs(clock, session, { service, limit: linesShown }, signal, async (logs) => {
        const { lines, unreachable } = logs;
        const added = [
          ...lines.slice(-linesShown).map((line) => lineOf(line, count++)),
          ...describeDeniedWrites(logs).map((text) => remark(`Note: ${text}`)),
          ...unreachable.map(({ nodeId, why }) => remark(`Cannot read the log of ${nodeId}: ${why}`)),
        ];
        if (isShown && added.length === 0) return;
        rows = [...rows, ...added].slice(-linesShown);
        isShown = show(liveCard(service, rows.length === 0 ? remark('No output yet.') : rows));
      });
    } catch (thrown) {
      show(liveCard(service, [...rows, remark(`Cannot read the log: ${asClusterError(thrown).message}`)]));
      await clock.sleep(retryMs, signal);
    }
  }
}
