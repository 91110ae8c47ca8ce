/** Has a host rehearse a deployment, and renders the result for the plan. For the CLI and MCP. */
import type { Rehearsed } from '../../deploy/rehearsal/api.ts';
import type { DeployPlan, DeployRequest } from '../../deploy/service-api.ts';
import type { Clock } from '../../ports/clock.ts';
import { healthCheck, type Losses, type RehearsedCheck } from '../../ports/rehearsal.ts';
import { formatBytes } from '../duration.ts';
import type { Meter } from '../meter.ts';
import { type Line, line, span } from '../render/text.ts';
import type { Session } from '../session.ts';
import { despiteElection } from './build.ts';
import { listText, secondsText, versionText } from './words.ts';

export interface RehearsalView {
  clock: Clock;
  /** Gets the last lines of the commands that failed. They may quote customers' rows. Default: nobody. */
  output?: ((lines: string[]) => Promise<void>) | undefined;
  /** Ends the rehearsal. It also ends when this process does. */
  signal?: AbortSignal;
}

/** Returns the request with the ticket of a rehearsal that has ended. Throws ClusterError. */
export async function rehearse(
  { services }: Session,
  request: DeployRequest,
  nodeId: string,
  view: RehearsalView & { meter: Meter },
): Promise<DeployRequest> {
  const rehearsal = { id: view.clock.randomId(8), nodeId };
  const ask = () => services.followRehearsal({ ...rehearsal, service: request.service });
  let subject = `on ${nodeId}`;
  const metered = { verb: 'rehearsing', subject, poll: async () => ({ subject, progress: null }) };
  const output = await view.meter.during(metered, async () => {
    await despiteElection(view, () => services.startRehearsal({ ...request, rehearsal }));
    for (;;) {
      const { step, output } = await despiteElection(view, ask);
      if (step === null || view.signal?.aborted) return output;
      subject = `on ${nodeId}: ${step}`;
    }
  });
  if (output.length > 0) await view.output?.(output);
  return { ...request, rehearsal };
}

const marks = { passed: span('  ✓ ', 'good'), failed: span('  ✗ ', 'bad'), 'not-judged': span('  ? ', 'warn') };

export function rehearsalLines({ service, target, rehearsal }: DeployPlan): Line[] {
  if (rehearsal === undefined || !('checks' in rehearsal)) return [];
  const { from, bytes, migration } = rehearsal;
  const time = secondsText(migration.durationMs);
  return [
    line(`Rehearsed on a copy of ${service}'s data (${formatBytes(bytes)}):`),
    migration.failure
      ? [marks.failed, span(`releaseCommand failed after ${time}: ${migration.failure}`)]
      : [marks.passed, span([`releaseCommand succeeded in ${time}`, ...lossTexts(rehearsal)].join('. '))],
    ...checkLines(rehearsal, 'new', versionText(target, from)),
    ...checkLines(rehearsal, 'running', versionText(from, target)),
  ];
}

function lossTexts({ droppedTables, droppedColumns, lostRows }: Losses): string[] {
  const drops = (noun: string, names: string[]): string[] =>
    names.length === 0 ? [] : [`It drops the ${noun}${names.length === 1 ? '' : 's'} ${names.join(', ')}`];
  const rows = lostRows.map(({ table, before, after }) => `${table} (${before - after} of ${before})`);
  const deletes = rows.length === 0 ? [] : [`It deletes rows of ${rows.join(', ')}`];
  return [...drops('table', droppedTables), ...drops('column', droppedColumns), ...deletes];
}

function checkText({ check, seen }: RehearsedCheck): string {
  if (check === healthCheck) return seen;
  return seen.startsWith('status ') ? `answers ${check} with ${seen.slice(7)}` : `does not answer ${check}`;
}

function checkLines({ checks, acceptedBy }: Rehearsed, release: RehearsedCheck['release'], version: string): Line[] {
  const inState = (state: RehearsedCheck['state']): RehearsedCheck[] =>
    checks.filter((one) => one.release === release && one.state === state);
  const [passed, failed, unjudged] = [inState('passed'), inState('failed'), inState('not-judged')];
  const pages = passed.flatMap(({ check }) => (check === healthCheck ? [] : check));
  const accepted = acceptedBy ? `. ${acceptedBy === 'oneWay' ? '`oneWay`' : '--accept-breaking'} accepts that` : '';
  const effect = `: visitors would get errors until the switch, and a rollback would not help${accepted}`;
  const why = 'not judged, because the running release failed that before the migration too. The copy has no network';
  const rows: Line[] = [];
  if (failed.length > 0)
    rows.push([marks.failed, span(`${version} ${listText(failed.map(checkText))}${release === 'new' ? '' : effect}`)]);
  else if (passed.length > 0)
    rows.push([marks.passed, span(`${version} ${pages.length > 0 ? `answers ${listText(pages)}` : 'is healthy'}`)]);
  if (unjudged.length > 0)
    rows.push([marks['not-judged'], span(`${version} ${listText(unjudged.map(checkText))}: ${why}`)]);
  return rows;
}
