/**
 * The node commands on an installed host. Cluster queries and hooks run here, as the daemon's user. The root helper
 * then changes the disk by running the same commands (helper-server.ts).
 */
import { takeCommandLock } from '../../../base/lock.ts';
import { nodePaths } from '../../../base/paths.ts';
import type { CommitRequest } from '../../commands/commit.ts';
import {
  type NodeCommandDeps,
  type NodeCommandResult,
  requireBuildHash,
  requireUpdateId,
} from '../../commands/context.ts';
import type { ActivateRequest, RollbackRequest } from '../../commands/node-commands.ts';
import type { VerificationResult } from '../../commands/verify.ts';
import { admitEpoch, refuseStaleEpoch } from '../../epoch.ts';
import type { ProbationWatchDeps } from '../../trial/probation-lifecycle.ts';
import { readInstalled, readTrial } from '../../trial/trial-view.ts';
import { callRootHelper, type RootHelperClientDeps } from './helper-client.ts';

export interface HostNodeCommands {
  /**
   * Throws like `activate` (host/commands/activate.ts). All methods throw 'service-manager' if the root helper does not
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

export type HostNodeCommandDeps = Pick<
  NodeCommandDeps,
  'base' | 'nodeId' | 'clock' | 'quorumCheck' | 'storeEpoch' | 'hooks' | 'notifyUsers'
> &
  RootHelperClientDeps;

export function createHostNodeCommands(deps: HostNodeCommandDeps): HostNodeCommands {
  const { own, nodeId, clock, storeEpoch } = deps;
  const admit = (epoch: number): Promise<void> => admitEpoch({ base: own, nodeId, storeEpoch }, epoch);
  const withLock = async <T>(what: string, work: () => Promise<T>): Promise<T> => {
    const unlock = await takeCommandLock(nodePaths(own).commandLock, what, clock, 10_000);
    try {
      return await work();
    } finally {
      unlock();
    }
  };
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
    commit: (request) => {
      const { updateId, epoch, incarnation } = request;
      requireUpdateId(updateId);
      return withLock(`commit ${updateId}`, async () => {
        await admit(epoch);
        const which = incarnation === undefined ? {} : { incarnation };
        return named(await callRootHelper<NodeCommandResult>(deps, { verb: 'commit', updateId, epoch, ...which }));
      });
    },
    rollback: ({ updateId, epoch }) => {
      if (updateId !== undefined) requireUpdateId(updateId);
      return withLock(`rollback ${updateId ?? ''}`.trim(), async () => {
        if (epoch !== undefined) refuseStaleEpoch(own, epoch, nodeId);
        const which = { ...(updateId === undefined ? {} : { updateId }), ...(epoch === undefined ? {} : { epoch }) };
        return named(await callRootHelper<NodeCommandResult>(deps, { verb: 'rollback', ...which }));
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

/** Runs the final checks before the stop, like commands/activate.ts. A repeated call stops nothing and skips them. */
async function activateHere(deps: HostNodeCommandDeps, request: ActivateRequest): Promise<NodeCommandResult> {
  const { base, nodeId, hooks } = deps;
  const { release, updateId, epoch, acceptDowntime = false, trialMs, healthTimeoutMs, bootsMax } = request;
  const limits = Object.fromEntries(
    Object.entries({ trialMs, healthTimeoutMs, bootsMax }).filter(([, value]) => value !== undefined),
  );
  const ask = (): Promise<NodeCommandResult> =>
    callRootHelper<NodeCommandResult>(deps, { verb: 'activate', release, updateId, epoch, ...limits });
  if (readTrial(base) !== null || readInstalled(base) === release) return ask();
  const checkQuorum = (): Promise<void> => deps.quorumCheck({ updateId, acceptDowntime, epoch }); // P1
  await checkQuorum();
  await hooks?.beforeRestart({ updateId, release });
  try {
    if (hooks !== undefined) await checkQuorum();
    await deps.notifyUsers?.(`claudecluster: ${nodeId} is restarting now for update ${updateId}.`);
    return await ask();
  } catch (cause) {
    if (readTrial(base) === null) await hooks?.afterRestart();
    throw cause;
  }
}

/** Lets the daemon's probation watcher end a probation through the root helper. */
export function endProbationViaHelper(deps: RootHelperClientDeps): NonNullable<ProbationWatchDeps['end']> {
  return async ({ updateId }) => (await callRootHelper<{ ended: boolean }>(deps, { verb: 'settle', updateId })).ended;
}
