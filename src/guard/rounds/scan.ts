/**
 * Finds out whether data has changed, without starting a program. The service controls these trees, so every directory is
 * entered through a descriptor, and no link is followed. All functions throw errno errors.
 */
import { createHash, type Hash } from 'node:crypto';
import { constants, lstatSync, readdirSync, type Stats } from 'node:fs';
import { basename, dirname } from 'node:path';
import { setImmediate as yieldToOthers } from 'node:timers/promises';
import { errno } from '../../base/files.ts';
import { type OpenFile, openFile } from '../../base/open-file.ts';
import { companions, isDatabase } from '../../services/snapshots/sqlite-files.ts';

/** Each level holds a descriptor. The daily snapshot has what lies deeper. */
const depthMax = 200;
const entriesBetweenYields = 2_000;
/** The smallest page of SQLite. Only a file of whole pages is opened. */
const pageBytes = 512;

/** A name may be any bytes, so names are in latin1 here. */
const pathIn = ({ fd }: OpenFile, name: string): Buffer => Buffer.from(`/proc/self/fd/${fd}/${name}`, 'latin1');
const asText = (name: string): string => (/^[ -~]*$/.test(name) ? name : Buffer.from(name, 'latin1').toString());
const asName = (text: string): string => Buffer.from(text).toString('latin1');

/** The application deletes and replaces files meanwhile. */
function unlessGone<T>(read: () => T): T | null {
  try {
    return read();
  } catch (thrown) {
    if (['ENOENT', 'ENOTDIR', 'ELOOP'].includes(errno(thrown))) return null;
    throw thrown;
  }
}

const openDirectory = (path: Buffer): OpenFile | null =>
  unlessGone(() => openFile(path, constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW));
const statsIn = (dir: OpenFile, name: string): Stats | null => unlessGone(() => lstatSync(pathIn(dir, name)));

function openBelow(state: string, path: string): OpenFile | null {
  if (path === '.') return openFile(state, constants.O_RDONLY | constants.O_DIRECTORY);
  using parent = openBelow(state, dirname(path));
  return parent && openDirectory(pathIn(parent, asName(basename(path))));
}

interface Entry {
  dir: OpenFile;
  name: string;
  /** From the top of the walk. */
  path: string;
  stats: Stats;
}

/** In the order of names. `visit` returns false to skip the contents of a directory. */
async function walk(top: OpenFile, visit: (entry: Entry) => boolean): Promise<void> {
  let count = 0;
  const enter = async (dir: OpenFile, prefix: string, depth: number): Promise<void> => {
    for (const name of unlessGone(() => readdirSync(pathIn(dir, ''), 'latin1')) ?? []) {
      if (++count % entriesBetweenYields === 0) await yieldToOthers();
      const [path, stats] = [prefix + asText(name), statsIn(dir, name)];
      if (stats === null || !visit({ dir, name, path, stats }) || !stats.isDirectory() || depth === depthMax) continue;
      using inner = openDirectory(pathIn(dir, name));
      if (inner !== null) await enter(inner, `${path}/`, depth + 1);
    }
  };
  await enter(top, '', 0);
}

/** The times of a directory also change with a file that is left out. */
function addEntry(hash: Hash, { path, stats }: Entry): true {
  const contents = stats.isDirectory() ? '' : `${stats.ino} ${stats.size} ${stats.ctimeMs}`;
  hash.update(`${path}\0${stats.mode} ${contents}\0`);
  return true;
}

/** Returns null if the directory is missing, or lies behind a link. */
export async function stampDirectory(state: string, path: string): Promise<string | null> {
  using dir = openBelow(state, path);
  if (dir === null) return null;
  const hash = createHash('sha256');
  await walk(dir, (entry) => addEntry(hash, entry));
  return hash.digest('hex');
}

export interface FileScan {
  stamp: string;
  count: number;
  bytes: number;
  /** The size of the files that have changed since the given time. */
  changedBytes: number;
  hasLinks: boolean;
  /** Its SQLite databases. They count for none of the other fields. */
  sqlite: string[];
}

function isSqlite({ dir, name, path, stats }: Entry): boolean {
  const fits = stats.isFile() && stats.size > 0 && stats.size % pageBytes === 0;
  // A step cannot be told a name that is not UTF-8.
  return fits && !path.includes('\uFFFD') && isDatabase(pathIn(dir, name).toString());
}

export const withCompanions = (path: string): string[] => [path, ...companions.map((ending) => path + ending)];

export async function scanFiles(state: string, leaveOut: string[], sinceMs: number): Promise<FileScan> {
  const leftOut = new Set(leaveOut);
  const hash = createHash('sha256');
  const scan: FileScan = { stamp: '', count: 0, bytes: 0, changedBytes: 0, hasLinks: false, sqlite: [] };
  using top = openFile(state, constants.O_RDONLY | constants.O_DIRECTORY);
  await walk(top, (entry) => {
    const { path, stats } = entry;
    if (leftOut.has(path)) return false;
    if (isSqlite(entry)) {
      scan.sqlite.push(path);
      for (const one of withCompanions(path)) leftOut.add(one);
      return false;
    }
    const bytes = stats.isFile() ? stats.size : 0;
    scan.count += 1;
    scan.bytes += bytes;
    if (stats.ctimeMs >= sinceMs) scan.changedBytes += bytes;
    scan.hasLinks ||= stats.isSymbolicLink();
    return addEntry(hash, entry);
  });
  return { ...scan, stamp: hash.digest('hex') };
}

/** A reader creates an empty log and changes the index of the log, so neither counts. */
export function scanSqlite(state: string, paths: string[]): { stamp: string; bytes: number } {
  const hash = createHash('sha256');
  let bytes = 0;
  for (const path of paths) {
    using dir = openBelow(state, dirname(path));
    for (const ending of ['', '-wal', '-journal']) {
      const stats = dir && statsIn(dir, asName(basename(path)) + ending);
      if (!stats?.size) continue;
      // `cp -p` keeps the time of modification. A reader as root sets the owner of a log, which changes its other time.
      const changedMs = ending === '' ? stats.ctimeMs : stats.mtimeMs;
      hash.update(`${path}${ending}\0${stats.ino} ${stats.size} ${changedMs}\0`);
      bytes += stats.size;
    }
  }
  return { stamp: hash.digest('hex'), bytes };
}
