/** The tasks that make a local copy and prepare its restore. They use the steps of a snapshot, without restic. */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync } from 'node:fs';
import { basename, dirname, join, relative } from 'node:path';
import { renameDurable, writeJsonAtomic } from '../../base/files.ts';
import { isWithin } from '../../base/paths.ts';
import { resolveLinks } from '../../base/resolve-links.ts';
import { isCount } from '../../base/strict-fields.ts';
import { ClusterError } from '../../errors.ts';
import type { Dumps, LocalCopyOrder, LocalCopyResults, Retention, SnapshotInfo } from '../../ports/snapshots.ts';
import { readDiskSpace } from '../../release/disk-space.ts';
import { releasePath } from '../../release/store.ts';
import { deleteTrees } from '../../release/trash.ts';
import { postgres } from '../../services/databases.ts';
import { hasDatabase, postgresRoot } from '../../services/postgres.ts';
import { majorIn } from '../../services/postgres-major.ts';
import { isDumps } from '../../services/snapshots/format.ts';
import {
  bytesOfCopies,
  bytesToRestore,
  displacedCopies,
  lackOfRoomText,
  localCopiesIn,
} from '../../services/snapshots/local-copies.ts';
import { dayMs, keepAllMs } from '../../services/snapshots/retention.ts';
import { findMissingData, isDatabaseMissing, requireData } from '../service/data/missing-data.ts';
import { releaseOfData } from '../service/data/unstarted.ts';
import { createState, putAside, rehearseSwap, runProgram } from './aside.ts';
import { findLinkedFiles } from './linked-files.ts';
import {
  copyDir,
  copyFile,
  estimateCopy,
  measureDatabases,
  readCopies,
  type StoredCopy,
  specToCopy,
  summaryOfCopy,
} from './local-store.ts';
import { writeMark } from './marks.ts';
import { databasePathsOf, markOnlyDatabases, requirePlainPaths } from './other-files.ts';
import { requireSameData } from './saved-instance.ts';
import { type Conductor, checked, notesOf, partOf, spareBytesOf, step, workDir } from './step.ts';

type Order<Does extends LocalCopyOrder['does']> = LocalCopyOrder & { does: Does };

const freeSpace = 'free up disk space on the host';

/** Each loses its name first, so that no restore finds a part of one. */
async function deleteCopies(run: Conductor, copies: { snapshot: SnapshotInfo }[]): Promise<void> {
  if (copies.length === 0) return;
  const trash = workDir(run, 'expired');
  for (const { snapshot } of copies) renameDurable(copyDir(run, snapshot.id), join(trash, snapshot.id), run.disk);
  await deleteTrees([trash]);
}

/** Once a service has snapshots, no new copy displaces the old ones, so they expire like its snapshots of migrations. */
export async function deleteExpiredCopies(run: Conductor, { days }: Retention): Promise<void> {
  const limitMs = Date.parse(run.clock.wallIso()) - Math.max(keepAllMs, days * dayMs);
  const expired = readCopies(run).filter(({ snapshot }) => Date.parse(snapshot.at) < limitMs);
  return deleteCopies(run, expired);
}

/** The displaced copies go before the new one only if it needs their room. Throws ClusterError 'disk'. */
async function makeRoom(run: Conductor, neededBytes: number, keep: string[]): Promise<void> {
  const freeBytes = await spareBytesOf(run);
  if (neededBytes <= freeBytes) return;
  const displaced = displacedCopies(readCopies(run).map(summaryOfCopy), keep);
  const spareBytes = freeBytes + bytesOfCopies(displaced);
  if (neededBytes > spareBytes)
    throw new ClusterError('disk', lackOfRoomText(neededBytes, spareBytes), { next: freeSpace });
  await deleteCopies(run, displaced);
}

/** The estimate may have been too low. Throws ClusterError 'disk'. */
async function requireReserve(run: Conductor, copyBytes: number, displacedBytes: number): Promise<void> {
  const { freeBytes, reserveBytes } = await readDiskSpace(run.store, run.reserveBytes);
  const leftBytes = freeBytes + displacedBytes - reserveBytes;
  if (leftBytes >= 0) return;
  throw new ClusterError('disk', lackOfRoomText(copyBytes, Math.max(0, leftBytes + copyBytes)), { next: freeSpace });
}

const isEmpty = (dumps: Dumps): boolean => dumps.postgres === undefined && dumps.sqlite.length === 0;

async function saveLocal(run: Conductor, task: Order<'save-local'>): Promise<LocalCopyResults['save-local']> {
  const { base, state, disk } = run;
  const at = run.clock.wallIso();
  const { release } = releaseOfData(base);
  requireSameData(run);
  writeMark(run, run.id, { release });
  const measured = await measureDatabases(run);
  if (!measured.mayHaveAny) return { snapshot: null, notes: [] };
  await makeRoom(run, estimateCopy(measured, readCopies(run)), task.keep);

  createState(run);
  // The job is refused without that database, unless the user has accepted its loss.
  const hasPostgres = hasDatabase(state) && !isDatabaseMissing(run, postgres);
  if (hasPostgres) await run.databases.postgres.start();
  const spec = specToCopy(base);
  const follow = (await findLinkedFiles(run, spec ?? {})).map(({ path }) => path);
  const dirs = { state, release: releasePath(base, release), dumps: workDir(run, 'copy/dumps') };
  const dumped = await step(run, 'dump', { spec, env: {}, follow, local: { hasPostgres } }, dirs);
  const dumps = checked('dump', dumped.dumps, isDumps);
  if (isEmpty(dumps)) return { snapshot: null, notes: notesOf(run, dumped) };

  const bytes = checked('dump', dumped.bytes, isCount);
  const displaced = displacedCopies(readCopies(run).map(summaryOfCopy), task.keep);
  await requireReserve(run, bytes, bytesOfCopies(displaced));
  const { cluster, nodeId } = task;
  const id = createHash('sha256').update(`${cluster} ${nodeId} ${run.id}`).digest('hex');
  const version = spec?.version ?? '';
  const snapshot: SnapshotInfo = { id, at, cluster, nodeId, reason: 'migration', version, bytes, local: true };
  const partial = join(run.work, 'copy');
  const stored: StoredCopy = { snapshot, release, dumps, sourceBytes: measured.bytes };
  writeJsonAtomic(copyFile(partial), { v: 1, ...stored }, disk);
  await runProgram('sync', '--file-system', partial);
  mkdirSync(localCopiesIn(run.store), { recursive: true, mode: 0o700 });
  disk.fsyncDir(run.store);
  renameDurable(partial, copyDir(run, id), disk);
  await deleteCopies(run, displaced);
  return { snapshot, notes: notesOf(run, dumped) };
}

/** The restore keeps the other files, so they must be there. It is the remedy only for a PostgreSQL that is gone. */
function requireOtherFiles(run: Conductor, dumps: Dumps): void {
  const { release } = releaseOfData(run.base);
  const isRestored = (path: string): boolean => dumps.postgres !== undefined && path === postgresRoot(run.state);
  if (findMissingData(run, release)?.paths.every(isRestored) === false) requireData(run, release);
}

/** A later release may have moved a `data` directory within the state directory, and left a link in its place. */
function presentPlace(state: string, path: string): string {
  const top = resolveLinks(state);
  const dir = resolveLinks(join(state, dirname(path)));
  return isWithin(dir, top) ? join(relative(top, dir), basename(path)) : path;
}

/** These dumps may be the only copy, so the error says where they are. Throws ClusterError 'disk'. */
async function requireSwap(run: Conductor, paths: string[], dumps: string): Promise<void> {
  try {
    await rehearseSwap(run, workDir(run, 'rehearsal'));
    requirePlainPaths(run.state, paths);
  } catch (thrown) {
    if (!(thrown instanceof ClusterError)) throw thrown;
    const next = `${thrown.detail.next}. Or load the dumps in ${dumps} yourself (docs/guides/migrations.md)`;
    throw new ClusterError(thrown.code, thrown.message, { ...thrown.detail, next }, thrown);
  }
}

async function fetchLocal(run: Conductor, task: Order<'fetch-local'>): Promise<LocalCopyResults['fetch-local']> {
  const { service } = run;
  const stored = readCopies(run).find(({ snapshot }) => snapshot.id === task.snapshot);
  const source = join(copyDir(run, task.snapshot), 'dumps');
  if (stored === undefined || !existsSync(source)) {
    const next = `see the others: claudecluster snapshots list ${service}`;
    throw new ClusterError('not-found', `this host no longer has the local copy ${task.snapshot.slice(0, 8)}`, {
      next,
    });
  }
  const { dumps } = stored;
  const places = dumps.sqlite.map((path) => presentPlace(run.state, path));
  const paths = databasePathsOf({ ...dumps, sqlite: places });
  await requireSwap(run, paths, source);
  requireOtherFiles(run, dumps);
  const [neededBytes, spareBytes] = [bytesToRestore(summaryOfCopy(stored)), await spareBytesOf(run)];
  if (neededBytes > spareBytes)
    throw new ClusterError('disk', lackOfRoomText(neededBytes, spareBytes), { next: freeSpace });

  // The step uses its dumps up. The service's user has written them, so `cp` follows no link.
  const copy = workDir(run, 'copy');
  await runProgram('cp', '-RP', '--preserve=mode,timestamps', '--reflink=auto', '--', source, copy);
  const majors = { asked: task.postgresMajor, current: majorIn(run.state) };
  const order = { service, dumps, places, majors, ...(task.skipFailed && { skipFailed: true }) };
  const notes = notesOf(run, await step(run, 'unpack', order, { copy }));
  const state = partOf(run, copy, 'state');
  run.signal.throwIfAborted();
  markOnlyDatabases(run, workDir(run, 'aside'), paths);
  await putAside(run, run.id, state, run.work);
  return { notes };
}

export const localTasks = { 'save-local': saveLocal, 'fetch-local': fetchLocal };
