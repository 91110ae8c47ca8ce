/**
 * The node commands on an installed host. Cluster queries and hooks run here, as the daemon's user. The root helper
 * then changes the disk by running the same commands (serve-requests.ts).
 */
import { lockVerbs } from '../../../base/lock.ts';
import { nodePaths } from '../../../base/paths.ts';
import type { ProbationWatchDeps } from '../../../trial/probation-watch.ts';
import { readInstalled, readTrial } from '../../../trial/trial-view.ts';
import { admitEpoch, refuseFormer } from '../../epoch.ts';
import type { LookResult } from '../../look.ts';
import type { CommitRequest } from '../../verb-commit.ts';
import { needHash, needUpdateId, type VerbDeps, type VerbResult } from '../../verb-context.ts';
import type { ActivateRequest, RollbackRequest } from '../../verbs.ts';
import { type AskRootDeps, askRoot } from './ask-root.ts';

export interface HostVerbs {
  /**
   * Throws like `activate` (verb-activate.ts). All methods throw 'service-manager' if the root helper does not respond.
   */
  activate(request: ActivateRequest): Promise<VerbResult>;
  commit(request: CommitRequest): Promise<VerbResult>;
  rollback(request: RollbackRequest): Promise<VerbResult>;
  verify(): Promise<LookResult>;
  /** Imports a release from the daemon's own `releases/` into root's release store. */
  takeIn(release: string): Promise<void>;
  /** Imports a Node.js runtime from `releases/<sha256>.partial`. */
  takeInRuntime(runtime: string): Promise<void>;
}

export type HostVerbDeps = Pick<
  VerbDeps,
  'base' | 'nodeId' | 'clock' | 'quorumCheck' | 'storeEpoch' | 'hooks' | 'tellPeople'
> &
  AskRootDeps;

export function createHostVerbs(deps: HostVerbDeps): HostVerbs {
  const { own, nodeId, clock, storeEpoch } = deps;
  const admit = (epoch: number): Promise<void> => admitEpoch({ base: own, nodeId, storeEpoch }, epoch);
  const alone = async <T>(what: string, work: () => Promise<T>): Promise<T> => {
    const unlock = await lockVerbs(nodePaths(own).verbLock, what, clock, 10_000);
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
      needUpdateId(request.updateId);
      needHash(request.release);
      return alone(`activate ${request.updateId}`, async () => {
        await admit(request.epoch);
        return named(await activateHere(deps, request));
      });
    },
    commit: (request) => {
      const { updateId, epoch, incarnation } = request;
      needUpdateId(updateId);
      return alone(`commit ${updateId}`, async () => {
        await admit(epoch);
        const which = incarnation === undefined ? {} : { incarnation };
        return named(await askRoot<VerbResult>(deps, { verb: 'commit', updateId, epoch, ...which }));
      });
    },
    rollback: ({ updateId, epoch }) => {
      if (updateId !== undefined) needUpdateId(updateId);
      return alone(`rollback ${updateId ?? ''}`.trim(), async () => {
        if (epoch !== undefined) refuseFormer(own, epoch, nodeId);
        const which = { ...(updateId === undefined ? {} : { updateId }), ...(epoch === undefined ? {} : { epoch }) };
        return named(await askRoot<VerbResult>(deps, { verb: 'rollback', ...which }));
      });
    },
    verify: async () => named(await askRoot<LookResult>(deps, { verb: 'verify' })),
    takeIn: async (release) => {
      await askRoot(deps, { verb: 'take-in', release });
    },
    takeInRuntime: async (runtime) => {
      await askRoot(deps, { verb: 'take-in', runtime });
    },
  };
}

/** Runs the final checks before the stop, like verb-activate.ts. A repeated call stops nothing and skips them. */
async function activateHere(deps: HostVerbDeps, request: ActivateRequest): Promise<VerbResult> {
  const { base, nodeId, hooks } = deps;
  const { release, updateId, epoch, acceptDowntime = false, trialMs, healthTimeoutMs, bootsMax } = request;
  const limits = Object.fromEntries(
    Object.entries({ trialMs, healthTimeoutMs, bootsMax }).filter(([, value]) => value !== undefined),
  );
  const ask = (): Promise<VerbResult> =>
    askRoot<VerbResult>(deps, { verb: 'activate', release, updateId, epoch, ...limits });
  if (readTrial(base) !== null || readInstalled(base) === release) return ask();
  const look = (): Promise<void> => deps.quorumCheck({ updateId, acceptDowntime, epoch }); // P1
  await look();
  await hooks?.beforeRestart({ updateId, release });
  try {
    if (hooks !== undefined) await look();
    await deps.tellPeople?.(`claudecluster: ${nodeId} is restarting now for update ${updateId}.`);
    return await ask();
  } catch (cause) {
    if (readTrial(base) === null) await hooks?.afterRestart();
    throw cause;
  }
}

/** Lets the daemon's probation watcher end a probation through the root helper. */
export function settleByRoot(deps: AskRootDeps): NonNullable<ProbationWatchDeps['end']> {
  return async ({ updateId }) => (await askRoot<{ ended: boolean }>(deps, { verb: 'settle', updateId })).ended;
}
