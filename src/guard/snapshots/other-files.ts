/**
 * Lets a swap exchange only the databases. The directory aside has nothing else, and lists their paths. Just before the
 * exchange it gets hard links to all other files of the service, and afterwards the replaced directory loses its own.
 * So the swap stays one system call, needs no room, and leaves the service every other file in both directions.
 */
import { existsSync, lstatSync, readFileSync, type Stats } from 'node:fs';
import { chmod, lchown, link, lstat, mkdir, readdir, utimes } from 'node:fs/promises';
import { join } from 'node:path';
import { writeJsonAtomic } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import type { Dumps } from '../../ports/snapshots.ts';
import { listPath, pathIn } from '../../release/list.ts';
import { removeTree } from '../../release/tree.ts';
import { postgresRoot } from '../../services/postgres.ts';
import { companions } from '../../services/snapshots/sqlite-files.ts';
import { volumeAdvice } from '../../services/volumes.ts';
import type { ConductorDeps } from './ports.ts';

/** The paths have one character for each byte, as in the list of a release. */
interface Databases {
  paths: Set<string>;
  /** The directories that lead to them. */
  parents: Set<string>;
}

const listFile = (dir: string): string => join(dir, 'databases.json');

/** From the state directory. SQLite would apply a journal from another time, so those go with their databases. */
export function databasePathsOf({ sqlite, postgres }: Dumps): string[] {
  const files = sqlite.flatMap((path) => [path, ...companions.map((ending) => path + ending)]);
  return postgres === undefined ? files : [postgresRoot(''), ...files];
}

/** @param dir has the directory aside, or will have it. Throws errno errors. */
export function markOnlyDatabases({ disk }: ConductorDeps, dir: string, paths: string[]): void {
  writeJsonAtomic(listFile(dir), paths, disk);
}

/** Returns null if `dir` has a whole state directory. Throws if the list is unreadable. */
export function readOnlyDatabases(dir: string): string[] | null {
  return existsSync(listFile(dir)) ? JSON.parse(readFileSync(listFile(dir), 'utf8')) : null;
}

function parentsOf(path: string): string[] {
  const names = path.split('/');
  return names.slice(1).map((_, index) => names.slice(0, index + 1).join('/'));
}

function databasesOf(given: string[]): Databases {
  const paths = given.map(listPath);
  return { paths: new Set(paths), parents: new Set(paths.flatMap(parentsOf)) };
}

/** A database behind a link would return to the state directory, without the files beside it. Throws ClusterError 'disk'. */
export function requirePlainPaths(state: string, paths: string[]): void {
  const directories = new Set([...paths.flatMap(parentsOf), ...paths.filter((path) => path === postgresRoot(''))]);
  for (const path of directories) {
    if (lstatSync(join(state, path), { throwIfNoEntry: false })?.isDirectory() !== false) continue;
    const message = `${JSON.stringify(join(state, path))} is a link or a file, so no database can return there`;
    throw new ClusterError('disk', message, { next: volumeAdvice });
  }
}

async function entriesOf(top: string, dir: string): Promise<{ path: string; isDirectory: boolean }[]> {
  const entries = await readdir(pathIn(top, dir), { encoding: 'latin1', withFileTypes: true });
  return entries.map((entry) => ({
    path: dir === '' ? entry.name : `${dir}/${entry.name}`,
    isDirectory: entry.isDirectory(),
  }));
}

/** Root's sandbox may set no setgid bit. */
const modeOf = ({ mode }: Stats): number => mode & 0o1777;

async function removeAllBut(databases: Databases, top: string, dir = ''): Promise<void> {
  const stats = await lstat(pathIn(top, dir));
  await chmod(pathIn(top, dir), 0o700);
  for (const { path, isDirectory } of await entriesOf(top, dir)) {
    if (isDirectory && databases.parents.has(path)) await removeAllBut(databases, top, path);
    else if (!databases.paths.has(path)) await removeTree(pathIn(top, path));
  }
  await chmod(pathIn(top, dir), modeOf(stats));
}

/** Deletes the links to the other files, which the service has too. Throws errno errors. */
export const dropOtherFiles = (aside: string, paths: string[]): Promise<void> =>
  removeAllBut(databasesOf(paths), aside);

async function giveTo(owner: Stats, top: string, dir = ''): Promise<void> {
  for (const { path, isDirectory } of await entriesOf(top, dir)) {
    if (isDirectory) await giveTo(owner, top, path);
    await lchown(pathIn(top, path), owner.uid, owner.gid);
  }
}

async function linkAllBut(databases: Databases, state: string, aside: string, dir = ''): Promise<void> {
  const [from, to] = [pathIn(state, dir), pathIn(aside, dir)];
  const stats = await lstat(from);
  await mkdir(to, { recursive: true });
  await chmod(to, 0o700);
  const entries = (await entriesOf(state, dir)).filter(({ path }) => !databases.paths.has(path));
  for (const { path, isDirectory } of entries) {
    if (isDirectory) await linkAllBut(databases, state, aside, path);
    else await link(pathIn(state, path), pathIn(aside, path));
  }
  await lchown(to, stats.uid, stats.gid);
  await chmod(to, modeOf(stats));
  await utimes(to, stats.atime, stats.mtime);
}

/**
 * Makes `aside` a whole state directory. The caller syncs it. Throws errno errors, and ClusterError 'refused' while a
 * program of the service runs, because it could replace a directory by a link on root's way.
 */
export async function addOtherFiles(deps: ConductorDeps, aside: string, paths: string[]): Promise<void> {
  const [unit] = (await deps.findRunning?.()) ?? [];
  if (unit !== undefined)
    throw new ClusterError('refused', `${unit} still runs`, { next: 'stop it on that host, and try again' });
  requirePlainPaths(deps.state, paths);
  // An interrupted swap may have left links.
  await dropOtherFiles(aside, paths);
  // systemd looks only at the owner of the top directory, so the whole tree needs the same one.
  await giveTo(await lstat(deps.state), aside);
  await linkAllBut(databasesOf(paths), deps.state, aside);
}
