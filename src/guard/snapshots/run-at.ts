/**
 * The task 'run-at'. Its command may stay open for hours, so it has a directory of its own, and keeps no snapshot or
 * restore waiting.
 */
import { join } from 'node:path';
import { namesIn } from '../../base/files.ts';
import { lockHolder, tryLock, unlockInBackground } from '../../base/lock.ts';
import { ClusterError } from '../../errors.ts';
import type { SnapshotOrder } from '../../ports/snapshots.ts';
import { deleteTrees } from '../../release/trash.ts';
import { runDirOf } from '../service/files.ts';
import { download, replay } from './download.ts';
import { readPostgresMajors } from './fetch.ts';
import type { ConductorDeps } from './ports.ts';
import { read, repositoryOf } from './repository.ts';
import { filesToRun, prepareRelease } from './saved-release.ts';
import { type Conductor, notesOf, step } from './step.ts';

type Task = SnapshotOrder & { does: 'run-at' };

export const copiesIn = (store: string): string => join(store, 'run-at');
const lockOf = (deps: ConductorDeps, id: string): string => join(runDirOf(deps), `run-at-${id}.lock`);

/** Deletes the copies that a power cut has left. */
export function deleteAbandonedCopies(deps: ConductorDeps): Promise<void> {
  const dir = copiesIn(deps.store);
  const abandoned = namesIn(dir).filter((id) => lockHolder(lockOf(deps, id)) === null);
  return deleteTrees(abandoned.map((id) => join(dir, id)));
}

async function requireSameMajor(run: Conductor, { sources: { postgres } }: Task): Promise<void> {
  if (postgres?.kind !== 'replay' || (await readPostgresMajors(run, postgres.major)).includes(postgres.major)) return;
  throw new ClusterError(
    'refused',
    `only PostgreSQL ${postgres.major} can replay that moment, and this host lacks it`,
    {
      next: `install postgresql-${postgres.major} on the host, or choose a later moment`,
    },
  );
}

async function serve(run: Conductor, task: Task): Promise<void> {
  const { service, state: liveState } = run;
  const repository = repositoryOf(run, task);
  await requireSameMajor(run, task);
  const found = await read(run, repository, task, filesToRun);
  const { release, dumps } = found.contents;
  const isOutside = task.outside === true && release?.spec.image !== undefined;
  const copy = await download(run, repository, found);
  const application = await prepareRelease(run, found, copy, isOutside ? 'outside' : 'command');
  if (application === null)
    throw new ClusterError('refused', `no release of ${service} ran then`, { next: 'choose a later moment' });
  // The copy is thrown away, so it needs no dump to get a system identifier of its own.
  const notes = await replay(run, found, copy, 'database');
  const { postgres: _replayed, ...others } = dumps;
  const unpacking = task.sources.postgres?.kind === 'replay' ? { dumps: others, keepsPostgres: true } : { dumps };
  notes.push(...notesOf(run, await step(run, 'unpack', { service, ...unpacking }, { copy })));
  const ofHost = isOutside && { hostPath: run.variables.PATH ?? '' };
  await step(run, 'command', { ...application, ...ofHost, liveState, notes }, { copy });
}

export async function runAt(run: Conductor, task: Task): Promise<object> {
  const lock = tryLock(lockOf(run, run.id), `task ${run.id}`);
  if (!lock.held) throw new ClusterError('conflict', 'this command runs already');
  const work = join(copiesIn(run.store), run.id);
  try {
    await serve({ ...run, work }, task);
    return {};
  } finally {
    await deleteTrees([work]);
    unlockInBackground(lock);
  }
}
