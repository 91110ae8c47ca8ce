/**
 * The node commands on an installed host. Cluster queries and hooks run here, as the daemon's user. The root helper
 * then changes the disk by running the same commands (helper-server.ts).
 */
import type { CommitRequest } from '../../guard/commands/commit.ts';
import {
  exclusively,
  type NodeCommandResult,
  requireBuildHash,
  requireUpdateId,
} from '../../guard/commands/context.ts';
import type { VerificationResult } from '../../guard/commands/verify.ts';
import { admitEpoch, refuseStaleEpoch } from '../../guard/epoch.ts';
import { readInstalled, readTrial } from '../../guard/trial/trial-view.ts';
import { type ClusterChecks, stopSafely } from '../node/in-cluster.ts';
import type { ActivateRequest, RollbackRequest } from '../node/node-commands.ts';
import type { ProbationWatchDeps } from '../node/probation-watch.ts';
import { callRootHelper, type RootHelperClientDeps } from './helper-client.ts';

export interface HostNodeCommands {
  /**
   * Throws like `activate` (agent/node/in-cluster.ts). All methods throw 'service-manager' if the root helper does not
   * respond.
   */
  activate(request: ActivateRequest): Promise<NodeCommandResult>;
  commit(request: CommitRequest): Promise<NodeCommandResult>;
  rollback(request: RollbackRequest): Promise<NodeCommandResult>;
  verify(): Promise<VerificationResult>;
  /** Imports a release from the daemon's own `releases/` into root's release store. */
  importRelease(release: string): Promise<void>;
  /** Imports a Node.js runtime from `releases/<sha256>.partial`. */
  importRuntime(runtime: string): Promise<void>;
}

export function createHostNodeCommands(deps: ClusterChecks & RootHelperClientDeps): HostNodeCommands {
  const { own, nodeId, clock, storeEpoch } = deps;
  const admit = (epoch: number): Promise<void> => admitEpoch({ base: own, nodeId, storeEpoch }, epoch);
  const withLock = <T>(what: string, work: () => Promise<T>): Promise<T> =>
    exclusively({ base: own, clock }, what, work);
  // The root helper does not know the node's id.
  const named = <T extends object>(answer: T): T => ({ ...answer, nodeId });
  return {
    activate: (request) => {
      requireUpdateId(request.updateId);
      requireBuildHash(request.release);
      return withLock(`activate ${request.updateId}`, async () => {
        await admit(request.epoch);
        return named(await activateHere(deps, request));
      });
    },
    commit: ({ updateId, epoch, incarnation }) => {
      requireUpdateId(updateId);
      return withLock(`commit ${updateId}`, async () => {
        await admit(epoch);
        return named(await callRootHelper<NodeCommandResult>(deps, { verb: 'commit', updateId, epoch, incarnation }));
      });
    },
    rollback: ({ updateId, epoch }) => {
      if (updateId !== undefined) requireUpdateId(updateId);
      return withLock(`rollback ${updateId ?? ''}`.trim(), async () => {
        if (epoch !== undefined) refuseStaleEpoch(own, epoch, nodeId);
        return named(await callRootHelper<NodeCommandResult>(deps, { verb: 'rollback', updateId, epoch }));
      });
    },
    verify: async () => named(await callRootHelper<VerificationResult>(deps, { verb: 'verify' })),
    importRelease: async (release) => {
      await callRootHelper(deps, { verb: 'take-in', release });
    },
    importRuntime: async (runtime) => {
      await callRootHelper(deps, { verb: 'take-in', runtime });
    },
  };
}

/** A repeated call stops nothing, so it skips the checks. */
function activateHere(
  deps: ClusterChecks & RootHelperClientDeps,
  request: ActivateRequest,
): Promise<NodeCommandResult> {
  const { release, updateId, epoch, trialMs, healthTimeoutMs, bootsMax } = request;
  const ask = (): Promise<NodeCommandResult> =>
    callRootHelper(deps, { verb: 'activate', release, updateId, epoch, trialMs, healthTimeoutMs, bootsMax });
  return readTrial(deps.base) !== null || readInstalled(deps.base) === release ? ask() : stopSafely(deps, request, ask);
}

/** Lets the daemon's probation watcher end a probation through the root helper. */
export function endProbationViaHelper(deps: RootHelperClientDeps): NonNullable<ProbationWatchDeps['end']> {
  return async ({ updateId }) => (await callRootHelper<{ ended: boolean }>(deps, { verb: 'settle', updateId })).ended;
}
