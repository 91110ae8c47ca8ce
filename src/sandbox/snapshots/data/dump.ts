/** The step 'dump'. It runs as the service, beside the application. */

import { chmodSync, lstatSync, mkdirSync, realpathSync, type Stats, utimesSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { orElse } from '../../../base/files.ts';
import { withSignals } from '../../../base/signals.ts';
import { sum } from '../../../base/sum.ts';
import { ClusterError } from '../../../errors.ts';
import { withoutImageRoot } from '../../../ports/images.ts';
import { dataRoot, excludedBy } from '../../../services/data.ts';
import { hasDatabase } from '../../../services/postgres.ts';
import { sqliteFilesMax } from '../../../services/snapshots/format.ts';
import { bytecode, ownFiles } from '../../../services/snapshots/own-files.ts';
import { companions, findDatabases, type Selection } from '../../../services/snapshots/sqlite-files.ts';
import type { Step, StepInput } from '../../../services/snapshots/steps.ts';
import { quotedDirectoryOf } from '../../../services/written-names.ts';
import { createClient } from '../../postgres/load/client.ts';
import { copyFiles, measureFiles } from './files.ts';
import { databaseSizes, dumpPostgres } from './postgres.ts';
import { type Application, prepareApplication, runCommand } from './programs.ts';
import { dumpQueries } from './queries.ts';
import { dumpRedis } from './redis.ts';
import { checkPages } from './sqlite-check.ts';
import { copyDatabase, regularFile } from './sqlite-copy.ts';

const hourMs = 3_600_000;
const ownCopyAdvice = 'write a copy with `snapshots.dump`, and list the original under `snapshots.exclude`';

const isDirectory = (path: string): boolean => orElse(() => lstatSync(path).isDirectory(), false);
/** A link on the way could lead back to the live data. */
const createEmpty = (top: string, path: string): unknown =>
  orElse(
    () =>
      realpathSync(join(top, dirname(path))) === join(realpathSync(top), dirname(path)) && mkdirSync(join(top, path)),
    null,
  );
const withCompanions = (path: string): string[] => [path, ...companions.map((ending) => path + ending)];

/** A path of the state directory as the manifest would name it. */
export const manifestPath = (path: string): string => withoutImageRoot(path.replace(`${dataRoot('')}/`, ''));
/** Fits after "a". An application may name a database after a customer, or after the secret link to an upload. */
export const describeSqlite = (path: string): string => `SQLite database in ${quotedDirectoryOf(manifestPath(path))}`;

async function runDumpCommand(command: string[], application: Application, signal: AbortSignal): Promise<void> {
  const timeUp = AbortSignal.timeout(hourMs);
  const { failure, output } = await withSignals([signal, timeUp], (both) =>
    runCommand(command, application, both, { entry: 'direct' }),
  );
  if (failure === '') return;
  const why = timeUp.aborted ? 'it did not end within 1h' : failure;
  throw new ClusterError('unavailable', `the command of \`snapshots.dump\` failed: ${why}`, {
    evidence: output.slice(-10),
    next: `try the command with \`claudecluster run ${application.spec.name}\`, and deploy a fix with --skip-snapshot`,
  });
}

/** An upload is written once, and has no journal. */
const isInUse = (file: string, { birthtimeMs, mtimeMs }: Stats): boolean =>
  companions.some((ending) => regularFile(file + ending)) || (birthtimeMs > 0 && mtimeMs - birthtimeMs > hourMs);

/** Copies a database into `dumps`. Returns false if the file is gone. Throws ClusterError and errno errors. */
export async function copySqlite(
  dirs: Record<'state' | 'dumps', string>,
  path: string,
  signal: AbortSignal,
  waitMs?: number,
): Promise<boolean> {
  const [from, to] = [join(dirs.state, path), join(dirs.dumps, 'sqlite', path)];
  const stats = regularFile(from);
  if (stats === null) return false;
  mkdirSync(dirname(to), { recursive: true });
  const why = await copyDatabase(from, to, signal, waitMs);
  if (why !== '') {
    if (!regularFile(from)) return false;
    const next = /disk/.test(why)
      ? 'free up disk space on the host'
      : `use journal_mode=WAL without an exclusive lock, or ${ownCopyAdvice}`;
    throw new ClusterError('unavailable', `cannot copy a ${describeSqlite(path)}: ${why}`, { next });
  }
  chmodSync(to, (stats.mode & 0o777) | 0o400);
  utimesSync(to, stats.atime, stats.mtime);
  return true;
}

/** Returns notes, or null if the file is gone. */
async function dumpSqlite(
  { order, dirs }: StepInput<'dump'>,
  path: string,
  signal: AbortSignal,
): Promise<string[] | null> {
  const stats = regularFile(join(dirs.state, path));
  const wasInUse = stats !== null && isInUse(join(dirs.state, path), stats);
  if (!(await copySqlite(dirs, path, signal))) return null;
  // A migration may be the repair of a damaged file, so its local copy takes the file as it is.
  const found = order.local ? null : await checkPages(join(dirs.dumps, 'sqlite', path));
  if (found === null || found.kind === 'unchecked') return [];
  const damage = `${describeSqlite(path)} is damaged (${found.seen})`;
  if (found.kind !== 'broken' || !wasInUse) return [`A ${damage}. It is saved as it is.`];
  // Further snapshots would push the intact ones out of the repository.
  const next =
    'restore a snapshot, or find the file with `PRAGMA quick_check`. Repair it, or list it under `snapshots.exclude`';
  throw new ClusterError('verify-failed', `a ${damage}`, { next });
}

/** Returns the size of the data. A database is loaded beside its dump. Throws ClusterError 'disk'. */
async function requireRoom(
  state: string,
  selection: Selection,
  spareBytes: number,
  signal: AbortSignal,
): Promise<number> {
  const sizes = hasDatabase(state) ? Object.values(await databaseSizes(createClient(state, signal))) : [];
  const databaseBytes = sum(sizes);
  const bytes = measureFiles(state, selection) + databaseBytes;
  if (bytes + databaseBytes <= spareBytes) return bytes;
  const [needed, spare] = [Math.ceil((bytes + databaseBytes) / 1e6), Math.floor(spareBytes / 1e6)];
  throw new ClusterError(
    'disk',
    `the copy needs ${needed} MB of disk space, and ${spare} MB are free above the reserve`,
    {
      next: 'free up disk space on the host',
    },
  );
}

export const dump: Step<'dump'> = async (input, { signal, onProgress }) => {
  const { spec, env, network, writable, copyUpToBytes, follow = [], local } = input.order;
  const { state, dumps, release } = input.dirs;
  if (spec?.snapshots?.dump) {
    onProgress({ step: 'running the dump command' });
    await runDumpCommand(
      spec.snapshots.dump,
      prepareApplication({ dir: release, spec, env, network }, state, writable),
      signal,
    );
    onProgress({ step: 'copying databases' });
  }
  const excluded = (spec ? excludedBy(state, spec) : []).flatMap((path) =>
    regularFile(join(state, path)) ? withCompanions(path) : path,
  );
  const leftOut = new Set([...ownFiles, ...excluded]);
  const bytes =
    copyUpToBytes === undefined ? null : await requireRoom(state, { leftOut, follow }, copyUpToBytes, signal);
  // The queue comes first. A job that ends between the two copies then runs again after a restore, and is not lost.
  const redis = bytes === null && !local && (await dumpRedis(state, dumps, input.order.redis, signal));
  const hasPostgres = local?.hasPostgres ?? hasDatabase(state);
  const postgres = hasPostgres && (await dumpPostgres(state, join(dumps, 'postgres'), signal, local !== undefined));
  const [sqlite, notes]: [string[], string[]] = [[], []];
  for await (const { path, isOpaque } of findDatabases(state, { leftOut, follow })) {
    signal.throwIfAborted();
    if (isOpaque) {
      const seen = `${describeSqlite(path)} is encrypted or damaged`;
      if (local) {
        const next = 'list it under `snapshots.exclude`, if migrations may run without its copy';
        throw new ClusterError('refused', `a ${seen}, so the local copy would lack it`, { next });
      }
      notes.push(`A ${seen}, so its copy may be unusable. If it is encrypted, ${ownCopyAdvice}.`);
      continue;
    }
    if (sqlite.length === sqliteFilesMax) {
      const next = 'pack them with `snapshots.dump`, and list their directory under `snapshots.exclude`';
      throw new ClusterError('refused', `the service has more than ${sqliteFilesMax} SQLite databases`, { next });
    }
    const more = await dumpSqlite(input, path, signal);
    if (more === null) continue;
    sqlite.push(path);
    notes.push(...more);
    for (const one of withCompanions(path)) if (!isDirectory(join(state, one))) leftOut.add(one);
  }
  const result = {
    dumps: { sqlite, ...(postgres && { postgres }), ...(redis && { redis }) },
    leaveOut: [...leftOut],
    notes,
  };
  if (local) return { ...result, bytes: measureFiles(dumps, { leftOut: new Set(), follow: [] }) };
  if (bytes === null) return result;
  if (postgres) await dumpQueries(input.dirs, input.order.queriesOf ?? null, signal);
  onProgress({ step: 'copying files' });
  // Otherwise Python would compile all its modules again.
  leftOut.delete(bytecode);
  copyFiles(state, { leftOut, follow }, join(dumps, 'state'));
  // An application expects the directory of its cache or its logs.
  for (const path of excluded) if (isDirectory(join(state, path))) createEmpty(join(dumps, 'state'), path);
  return { ...result, bytes };
};
