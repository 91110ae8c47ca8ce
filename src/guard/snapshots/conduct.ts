/** Runs one task whose mark exists: waits for its turn, watches its time and the disk, cleans up, and records its end. */

import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { isDiskFull } from '../../base/files.ts';
import { lockHolder, tryLock, unlockInBackground } from '../../base/lock.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { lostPeerCode } from '../../ports/moves.ts';
import type { SnapshotTask, TaskProgress, TaskStatus } from '../../ports/snapshots.ts';
import { readDiskSpace } from '../../release/disk-space.ts';
import { deleteTrees } from '../../release/trash.ts';
import { createMask } from '../../services/secrets/mask.ts';
import { runDirOf } from '../service/files.ts';
import type { SnapshotPlan } from '../service/ports.ts';
import { afterTask, failureOf, readMark, writeProgress } from './marks.ts';
import type { ConductorDeps } from './ports.ts';
import { deleteAbandonedCopies } from './run-at.ts';
import { type Conductor, lackOfSpace } from './step.ts';
import { runTask } from './tasks.ts';

const watchMs = 500;
const turnMs = 100;
const lockOf = (deps: ConductorDeps): string => join(runDirOf(deps), 'snapshots.lock');

/** `minutes` includes the wait for other tasks. `writes` says that the task can fill the disk. */
const rules: Record<SnapshotTask['does'], { minutes: number; isShared?: true; writes?: true }> = {
  list: { minutes: 10, isShared: true },
  describe: { minutes: 10, isShared: true },
  'compare-secrets': { minutes: 10, isShared: true },
  open: { minutes: 10 },
  swap: { minutes: 10 },
  discard: { minutes: 720 },
  'discard-database': { minutes: 720 },
  save: { minutes: 720, writes: true },
  test: { minutes: 720, writes: true },
  fetch: { minutes: 720, writes: true },
  'run-at': { minutes: 720, isShared: true, writes: true },
  'save-local': { minutes: 720, writes: true },
  'fetch-local': { minutes: 720, writes: true },
  rehearse: { minutes: 240, writes: true },
  survey: { minutes: 10, isShared: true },
  send: { minutes: 2_880 },
  receive: { minutes: 2_880, writes: true },
  'start-rounds': { minutes: 10, isShared: true },
  'end-rounds': { minutes: 10, isShared: true },
  'set-aside': { minutes: 10 },
};

/** `stop` ends the task as failed. A task that has a result does not run again. Never rejects. */
export async function conductTask(deps: ConductorDeps, { id, task }: SnapshotPlan, stop: AbortSignal): Promise<void> {
  if (readMark(deps, id)?.fields.status) return;
  const over = new AbortController();
  const onStop = (): void => over.abort(new ClusterError('refused', 'stopped before it finished'));
  if (stop.aborted) onStop();
  stop.addEventListener('abort', onStop);
  const hidden: string[] = [];
  let progress: TaskProgress = { step: 'starting' };
  const run: Conductor = {
    ...deps,
    id,
    work: join(deps.store, 'work'),
    signal: over.signal,
    hide: (values) => void hidden.push(...values),
    // Viewers see these texts on their terminals.
    mask: (text) => createMask(hidden)(text).replace(/\p{Cc}+/gu, ' '),
    onProgress(latest) {
      progress = latest;
    },
  };
  const { minutes, isShared, writes } = rules[task.does];
  const untilMs = deps.clock.nowMs() + minutes * 60_000;
  const report = (): void => {
    writeProgress(deps, id, progress);
    if (deps.clock.nowMs() < untilMs) return;
    const next = 'keys' in task ? "check the host's connection to the repository, and try again" : 'try again';
    over.abort(new ClusterError('unavailable', `timed out after ${minutes} minutes while ${progress.step}`, { next }));
  };
  let status: TaskStatus;
  try {
    mkdirSync(deps.store, { recursive: true, mode: 0o700 });
    // Otherwise the remains of a download could make the plan of the next restore refuse it for lack of space.
    if (isShared && existsSync(run.work) && lockHolder(lockOf(run)) === null) await inTurn(run, async () => {});
    await deleteAbandonedCopies(run);
    const work = async () =>
      writes ? watching(run, await createDiskWatch(run, over), () => runTask(run, task)) : runTask(run, task);
    status = { state: 'succeeded', result: await watching(run, report, isShared ? work : () => inTurn(run, work)) };
  } catch (thrown) {
    const isFull = isDiskFull(thrown);
    const error = asClusterError(over.signal.reason ?? (isFull ? lackOfSpace(deps, 'the disk is full') : thrown));
    const isPass = task.does === 'send' || task.does === 'receive';
    status = { ...failureOf(error, run.mask), ...(isPass && { hasLostPeer: error.code === lostPeerCode }) };
  }
  afterTask(deps, id, status);
}

/** Calls `check` regularly until `work` has ended. */
async function watching<T>({ clock }: Conductor, check: () => unknown, work: () => Promise<T>): Promise<T> {
  const ended = new AbortController();
  const watch = async (): Promise<void> => {
    for (; !ended.signal.aborted; await clock.sleep(watchMs, ended.signal)) await check();
  };
  const watched = watch();
  return work().finally(() => {
    ended.abort();
    return watched;
  });
}

/** A disk that is below its reserve needs its snapshot most, so a task may then use half of the rest. */
async function createDiskWatch(run: Conductor, over: AbortController): Promise<() => Promise<void>> {
  const before = await readDiskSpace(run.store, run.reserveBytes);
  const leastBytes = Math.min(before.reserveBytes, before.freeBytes / 2);
  const leastInodes = Math.min(before.reserveInodes, (before.freeInodes ?? 0) / 2);
  return async () => {
    const { freeBytes, freeInodes } = await readDiskSpace(run.store).catch(() => before);
    if (freeBytes < leastBytes) over.abort(lackOfSpace(run, `stopped with ${Math.floor(freeBytes / 1e6)} MB left`));
    if ((freeInodes ?? 0) < leastInodes) over.abort(lackOfSpace(run, `stopped with ${freeInodes} inodes left`));
  };
}

/** Also removes what a task has left at a power cut. */
async function inTurn<T>(run: Conductor, work: () => Promise<T>): Promise<T> {
  const cleanUp = (): Promise<void> => deleteTrees([run.metaDir, run.work]);
  for (;;) {
    run.signal.throwIfAborted();
    const lock = tryLock(lockOf(run), `task ${run.id}`);
    if (lock.held)
      return cleanUp()
        .then(work)
        .finally(cleanUp)
        .finally(() => unlockInBackground(lock));
    run.onProgress({ step: 'waiting for another snapshot task' });
    await run.clock.sleep(turnMs, run.signal);
  }
}
