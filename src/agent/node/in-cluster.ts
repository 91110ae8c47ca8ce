/** Adds to `activate` and `commit` what a node of a cluster needs: the store's epoch, the quorum check and the hooks. */

import { ClusterError } from '../../errors.ts';
import { beginTrial, type TrialRequest } from '../../guard/commands/activate.ts';
import { type CommitRequest, commitTrial } from '../../guard/commands/commit.ts';
import type { NodeCommandResult, TrialCommandDeps } from '../../guard/commands/context.ts';
import { admitEpoch } from '../../guard/epoch.ts';
import { readTrial } from '../../guard/trial/trial-view.ts';
import type { ClusterQueries } from './cluster-queries.ts';
import type { Hooks } from './hooks.ts';

export interface ClusterChecks extends Pick<ClusterQueries, 'quorumCheck' | 'storeEpoch'> {
  base: string;
  nodeId: string;
  /** The hooks to run around a restart. Default: none. */
  hooks?: Hooks;
  /** Notifies the users logged in on this host. Default: no message. Never rejects. */
  notifyUsers?(text: string): Promise<void>;
  /** Aborts when the caller of a command in the daemon stops waiting. A process of its own is killed instead. */
  cancelled?: AbortSignal | undefined;
}

export type NodeCommandDeps = TrialCommandDeps & ClusterChecks;

export interface ActivateRequest extends TrialRequest {
  acceptDowntime?: boolean;
}

const withStoreEpoch = (deps: NodeCommandDeps): TrialCommandDeps => ({
  ...deps,
  admitEpoch: (epoch) => admitEpoch(deps, epoch),
});

/** The leader may have moved on, so a cancelled command must neither stop the node nor commit. */
function refuseIfCancelled({ cancelled, nodeId }: ClusterChecks): void {
  if (!cancelled?.aborted) return;
  throw new ClusterError('unavailable', 'the command was cancelled before it changed the node', {
    nodeId,
    next: 'try again',
  });
}

/** Throws like `beginTrial` and `stopSafely`. */
export function activate(deps: NodeCommandDeps, request: ActivateRequest): Promise<NodeCommandResult> {
  return beginTrial(withStoreEpoch(deps), request, (stop) => stopSafely(deps, request, stop));
}

/** Throws like `commitTrial`. */
export function commit(deps: NodeCommandDeps, request: CommitRequest): Promise<NodeCommandResult> {
  return commitTrial({ ...withStoreEpoch(deps), beforeCommit: () => refuseIfCancelled(deps) }, request);
}

/**
 * Calls `stop` if the quorum allows it (P1) and the beforeRestart hook succeeds. Throws ClusterError 'quorum-unsafe',
 * 'unavailable' (no response; retry), 'refused' (the hook), or the error of `stop`.
 */
export async function stopSafely<T>(deps: ClusterChecks, request: ActivateRequest, stop: () => Promise<T>): Promise<T> {
  const { base, nodeId, hooks } = deps;
  const { release, updateId, epoch } = request;
  const checkQuorum = () => deps.quorumCheck({ updateId, acceptDowntime: request.acceptDowntime ?? false, epoch });
  await checkQuorum();
  await hooks?.beforeRestart({ updateId, release });
  try {
    // The hook may be slow, and the last quorum check must come right before the stop.
    if (hooks !== undefined) await checkQuorum();
    await deps.notifyUsers?.(`claudecluster: ${nodeId} is restarting now for update ${updateId}.`);
    refuseIfCancelled(deps);
    return await stop();
  } catch (cause) {
    // No restart follows, so undo the hook.
    if (readTrial(base) === null) await hooks?.afterRestart();
    throw cause;
  }
}
