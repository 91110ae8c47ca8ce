/** The part of `run --at` that precedes its command. */
import { printRemark } from '../../client/context.ts';
import { call, follow, type Scope } from '../../client/services/snapshot-calls.ts';
import type { When } from '../../ports/moments.ts';
import type { TaskStatus } from '../../ports/snapshots.ts';
import { explainOlderLeader, showing } from './calls.ts';
import { bothZonesText, partTexts } from './moment-text.ts';

export interface PreparedCopy {
  /** Of its task. */
  id: string;
  /** Ends the display of the progress. */
  stopShowing(): Promise<void>;
}

/** The host goes on preparing the copy after this has returned. Throws ClusterError. */
export async function prepareCopy(
  scope: Scope,
  request: { when: When; nodeId: string; outside?: true },
): Promise<PreparedCopy> {
  const { ctx, service } = scope;
  const { nodeId } = request;
  const id = ctx.clock.randomId(8);
  const beginning = call(scope, 'runAt', { ...request, id }).catch(explainOlderLeader('action', '--at'));
  const { moment } = await showing(scope, 'reading the repository', beginning);
  // A script needs these times too, so they do not depend on a terminal.
  await printRemark(ctx, `A throwaway copy of ${service} at ${bothZonesText(moment.at)}:`);
  for (const [name, text] of Object.entries(partTexts(moment))) await printRemark(ctx, `  ${name.padEnd(10)}${text}`);
  if (!ctx.stderr.isTty) return { id, stopShowing: async () => {} };
  const over = new AbortController();
  const shown = follow<TaskStatus>(scope, {
    verb: `preparing the copy on ${nodeId}`,
    first: { state: 'running' },
    read: () => call(scope, 'task', { id, nodeId }),
    progressOf: (status) => (status.state === 'running' ? (status.progress ?? { step: '' }) : null),
    signal: over.signal,
  }).catch(() => {});
  return {
    id,
    async stopShowing() {
      over.abort();
      await shown;
    },
  };
}
