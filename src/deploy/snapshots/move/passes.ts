/** Copies the data of a move's services from the source to the target: in hot passes, and in a last one. */

import { linkSignals } from '../../../base/signals.ts';
import { within } from '../../../base/within.ts';
import { asClusterError, ClusterError } from '../../../errors.ts';
import type { NodeInfo } from '../../../ports/membership.ts';
import type { MoveResults, Pass } from '../../../ports/moves.ts';
import type { TaskProgress } from '../../../ports/snapshots.ts';
import type { TaskHost } from '../keys.ts';
import { pollTask, runTask, stopTask, TaskError } from '../tasks.ts';
import type { Attempt } from './prepare.ts';

export interface Route {
  source: NodeInfo;
  target: NodeInfo;
  onProgress(progress: TaskProgress): void;
}

/** A pass this short is timed well enough, and another one would save the pause little, ms. */
const shortPassMs = 4_000;
const hotPassesMax = 4;
/** A sender that has served its receiver reports that within this time, ms. */
const senderEndsMs = 2_000;

/** Throws ClusterError: 'unavailable' if another attempt may succeed. */
export async function runPass(
  attempt: Attempt,
  route: Route,
  service: string,
  pass: Pass,
): Promise<MoveResults['receive']> {
  const { deps, epoch } = attempt;
  const { id: move } = attempt.move;
  const { source, target, onProgress } = route;
  const [sender, receiver] = [deps.clock.randomId(8), deps.clock.randomId(8)];
  const [sending, receiving] = [source, target].map((node) => ({ service, node, epoch })) as [TaskHost, TaskHost];
  const over = new AbortController();
  const { signal, unlink } = linkSignals([attempt.signal, over.signal]);
  const from = { nodeId: source.nodeId, address: source.address };
  const sent = runTask(deps, sending, sender, { does: 'send', move, pass, to: target.nodeId }, { signal });
  const received = runTask(
    deps,
    receiving,
    receiver,
    { does: 'receive', move, pass, from, sender },
    { signal, onProgress },
  );
  try {
    const result = await Promise.race([received, sent.then(() => received)]);
    // A receiver that has the last copy from an earlier attempt never connects, so its sender would wait in vain.
    if ((await within(deps.clock, senderEndsMs, sent)) === null) {
      over.abort();
      void stopTask(deps, sending, sender);
    }
    return result;
  } catch (thrown) {
    over.abort();
    const error = asClusterError(thrown);
    const failure =
      error.code === 'refused'
        ? await explain(
            attempt,
            [
              [sending, sender],
              [receiving, receiver],
            ],
            error,
          )
        : error;
    // A silent host must not delay a revert.
    void stopTask(deps, sending, sender);
    void stopTask(deps, receiving, receiver);
    throw failure;
  } finally {
    unlink();
  }
}

/**
 * The other side fails too when a host dies or its daemon restarts, and that is no reason to give up. A side that has
 * only lost its connection may end first, so the other gets a moment to name the cause.
 */
async function explain({ deps }: Attempt, tasks: [TaskHost, string][], error: ClusterError): Promise<ClusterError> {
  const untilMs = deps.clock.nowMs() + senderEndsMs;
  for (;;) {
    let isRunning = false;
    let cause = error instanceof TaskError && error.hasLostPeer ? undefined : error;
    for (const [host, id] of tasks) {
      const { nodeId } = host.node;
      const status = await pollTask(deps, host, id).catch(() => null);
      if (status === null || status.state === 'unknown')
        return new ClusterError('unavailable', `the copy was interrupted on ${nodeId}`, { next: 'move again' });
      isRunning ||= status.state === 'running';
      const failure = status.state === 'failed' ? new TaskError(nodeId, status) : undefined;
      if (!failure?.hasLostPeer) cause ??= failure;
    }
    if (cause !== undefined || !isRunning || deps.clock.nowMs() >= untilMs) return withNode(cause ?? error);
    await deps.clock.sleep(100);
  }
}

/** A task says "the host", and a pass has two. */
function withNode(error: ClusterError): ClusterError {
  const { nodeId } = error.detail;
  return nodeId === undefined ? error : new ClusterError(error.code, `on ${nodeId}, ${error.message}`, error.detail);
}

export interface HotCopy {
  bytes: number;
  /** The duration of the latest pass, which predicts that of the last one. */
  passMs: number;
}

/** Repeats the pass while that makes it clearly shorter. Throws like `runPass`. */
export async function copyHot(attempt: Attempt, route: Route, service: string): Promise<HotCopy> {
  const { clock } = attempt.deps;
  let beforeMs = Number.POSITIVE_INFINITY;
  for (let count = 1; ; count += 1) {
    const startMs = clock.nowMs();
    const { totalBytes } = await runPass(attempt, route, service, 'hot');
    const passMs = clock.nowMs() - startMs;
    if (passMs <= shortPassMs || passMs > 0.7 * beforeMs || count === hotPassesMax)
      return { bytes: totalBytes, passMs };
    beforeMs = passMs;
  }
}
