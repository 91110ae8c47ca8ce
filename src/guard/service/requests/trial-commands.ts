import { emptyRelease } from '../../../services/base-directory.ts';
import { readMoves, recordCopy } from '../../../services/writable-move.ts';
import type { TrialCommandDeps } from '../../commands/context.ts';
import { releasesOfTasks } from '../../snapshots/marks.ts';
import { readInstalled } from '../../trial/trial-view.ts';
import { pruneOverlays } from '../data/overlay-data.ts';
import { readUnstarted } from '../data/unstarted.ts';
import type { ServiceGuardDeps } from '../ports.ts';
import { verifyForUse } from '../releases/verify.ts';
import { readReplicas } from '../replicas.ts';
import { versionsInSlots } from '../slots/slots.ts';
import { isSwitched, moveTrafficBack, runServiceGuard } from '../verdict/run.ts';
import { unfinishedJob } from './jobs.ts';
import { restartAfterTrial, restartForTrial } from './replica-requests.ts';
import { unfinishedRuns } from './runs.ts';

/** Adapts the node commands. Any of them may find an expired trial, and every rollback ends with a start. */
export async function withCommands(
  deps: ServiceGuardDeps,
  isRollback: boolean,
  work: (commands: TrialCommandDeps) => Promise<void>,
): Promise<void> {
  const { base, service, clock, disk, bootId, unit } = deps;
  let restartDue = false;
  const commands: TrialCommandDeps = {
    base,
    service,
    clock,
    disk,
    bootId,
    nodeId: 'this node',
    probation: false,
    verifyRelease: (_base, hash) => verifyForUse(deps, hash),
    prune: () => prune(deps),
    guard(forced) {
      const result = runServiceGuard(deps, 'verb', forced);
      restartDue ||= result.rolledBack !== null;
      return result;
    },
    serviceManager: {
      armTrial: () => unit.watch(),
      // The watcher ends when it finds no trial.
      disarmTrial: async () => {},
      async requestRestart() {
        await (restartDue || isRollback ? restartAfterTrial(deps) : restartForTrial(deps));
        restartDue = false;
      },
    },
  };
  try {
    if (isSwitched(deps)) await moveTrafficBack(deps);
    await work(commands);
  } finally {
    if (restartDue) await restartAfterTrial(deps);
  }
}

export async function prune(deps: ServiceGuardDeps, ...protect: string[]): Promise<void> {
  // After a rollback, a replica may still finish its task in the release that failed.
  const users = [unfinishedJob(deps), ...unfinishedRuns(deps), ...readReplicas(deps).values()];
  const inUse = [...users, ...versionsInSlots(deps), readUnstarted(deps.base)].flatMap((one) => one?.release ?? []);
  recordCopy(deps);
  const uncopied = readMoves(deps.base, readInstalled(deps.base) ?? emptyRelease)?.order.from ?? [];
  await deps.releases.prune([emptyRelease, ...protect, ...inUse, ...releasesOfTasks(deps)].concat(uncopied));
  await pruneOverlays(deps);
}
