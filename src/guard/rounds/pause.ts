/**
 * Keeps rounds away from data that is being swapped or moved. For a swap, each side first takes its own lock and then
 * looks at the other's, so one of them always sees the other. The rounds give way.
 */
import { join } from 'node:path';
import { type LockAttempt, lockHolder, tryLock, unlockInBackground } from '../../base/lock.ts';
import { ClusterError } from '../../errors.ts';
import type { DatabaseKind } from '../../services/databases.ts';
import { runDirOf } from '../service/files.ts';
import type { InstanceFiles } from '../service/ports.ts';
import { readSeal } from '../service/start/seal.ts';
import type { Conductor } from '../snapshots/step.ts';

const pollMs = 50;
const roundsLock = (files: InstanceFiles): string => join(runDirOf(files), 'rounds.lock');
const pauseLock = (files: InstanceFiles): string => join(runDirOf(files), 'rounds-pause.lock');

/** Throws errno errors. */
export const lockRounds = (files: InstanceFiles): LockAttempt => tryLock(roundsLock(files), 'rounds');

export const isPaused = (files: InstanceFiles): boolean => lockHolder(pauseLock(files)) !== null;

/** No round uses the data until the result is disposed. The caller has the turn of the tasks. Throws like a task. */
export async function pauseRounds(run: Conductor): Promise<Disposable> {
  using stack = new DisposableStack();
  const lock = tryLock(pauseLock(run), `task ${run.id}`);
  if (lock.held) stack.defer(() => unlockInBackground(lock));
  while (lockHolder(roundsLock(run)) !== null) {
    run.signal.throwIfAborted();
    await run.clock.sleep(pollMs, run.signal);
  }
  return stack.move();
}

/** A move stops the databases right after its seal, which the rounds notice only a moment later. Throws ClusterError. */
export async function startDatabase(run: Conductor, kind: DatabaseKind): Promise<void> {
  run.signal.throwIfAborted();
  if (readSeal(run.base) !== undefined) throw new ClusterError('refused', `${run.service} is moving to another host`);
  await run.databases[kind].start();
}
