/** The tasks that give a host the plan of its rounds, and take it away. */
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { removeDurable, writeJsonAtomic } from '../../base/files.ts';
import { isCount } from '../../base/strict-fields.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { defaultRoundSettings } from '../../ports/rounds.ts';
import type { RoundsPlan, SnapshotOrder } from '../../ports/snapshots.ts';
import { deleteTrees } from '../../release/trash.ts';
import { hasDatabase, postgresRoot } from '../../services/postgres.ts';
import { readRoundsState, roundsDirOf, roundsStateFile } from '../../services/rounds/state-file.ts';
import { slotName } from '../../services/rounds/steps.ts';
import { openRepositoryKeys } from '../../services/snapshots/open-keys.ts';
import { hostOf } from '../../services/snapshots/retention.ts';
import type { Steps } from '../../services/snapshots/steps.ts';
import { readSeal } from '../service/start/seal.ts';
import type { Conductor } from '../snapshots/step.ts';
import { closeRounds } from './conduct.ts';
import { planFile, progressFiles, readPlan } from './files.ts';
import { collectInSpool } from './postgres.ts';
import { stampDirectory } from './scan.ts';

async function startRounds(run: Conductor, { plan }: { plan: RoundsPlan }): Promise<object> {
  const { base, service } = run;
  if (run.rounds === undefined) throw new ClusterError('refused', `this host cannot make rounds of ${service}`);
  // Keys that do not open must not replace those that do.
  openRepositoryKeys(run, plan.keys);
  // The guard's own disk would make it readable for the daemon.
  writeJsonAtomic(planFile(base), plan);
  await run.rounds.start();
  const state = { spans: [], parts: {}, ...readRoundsState(base), revision: plan.revision };
  writeJsonAtomic(roundsStateFile(base), state, run.disk);
  return {};
}

/** Reports a failure after which the task continues. */
function logFailure({ log, mask }: Conductor, consequence: string, thrown: unknown): void {
  const { message, detail } = asClusterError(thrown);
  log(`rounds: ${consequence}: ${mask([message, detail.seen].filter(Boolean).join(': '))}`);
}

/** The report goes last, so that the leader repeats a task that has failed. */
async function endRounds(run: Conductor): Promise<object> {
  const { base, disk } = run;
  await run.rounds?.stop();
  // Keys that no longer open must not keep the slot.
  await closeRounds({ conductorOf: () => run, log: run.log }, run.signal).catch((thrown: unknown) =>
    logFailure(run, 'cannot save the closing round, so restores reach only up to the last one', thrown),
  );
  removeDurable(planFile(base), disk);
  for (const file of progressFiles(base)) rmSync(file, { force: true });
  // Nothing may start a sealed database. It writes no log, and the slot has its limit.
  if (hasDatabase(run.state) && readSeal(base) === undefined) await collectInSpool(run, { kind: 'drop-slot' });
  await deleteTrees([roundsDirOf(run.store)]);
  removeDurable(roundsStateFile(base), disk);
  return {};
}

/**
 * An undo, a reverted move or kept data may bring back a slot after its rounds have ended. It has its limit, so a failure
 * here stops no task. Never rejects.
 * @param isRemoval the plan is about to go
 */
export async function dropLeftoverSlot(run: Conductor, isRemoval = false): Promise<void> {
  if (!isRemoval && readPlan(run.base) !== null) return;
  if (!existsSync(run.state)) return;
  try {
    if ((await stampDirectory(run.state, join(postgresRoot(''), 'pg_replslot', slotName))) === null) return;
    await collectInSpool(run, { kind: 'drop-slot' });
  } catch (thrown) {
    logFailure(run, 'cannot drop a leftover replication slot, so the next snapshot tries again', thrown);
  }
  if (readPlan(run.base) === null) await deleteTrees([roundsDirOf(run.store)]);
}

export const roundsTasks = { 'start-rounds': startRounds, 'end-rounds': endRounds };

/** How the pruning after a snapshot treats rounds. It expires those of an idle service, and of one whose rounds are off. */
export function thinningOf(base: string, task: SnapshotOrder & { does: 'save' }): Steps['prune']['order']['thinning'] {
  const plan = readPlan(base);
  if (plan !== null) return { days: plan.days };
  const { days } = task.settings.rounds ?? {};
  return { days: isCount(days) && days > 0 ? days : defaultRoundSettings.days, ended: hostOf(task) };
}
