/** Counts the files that a release has written under `writable`, for the plan. It uses only Node.js builtins. */
import { constants, lstatSync, opendirSync, type Stats } from 'node:fs';
import { join, parse } from 'node:path';
import { orElse } from '../base/files.ts';
import { openFile } from '../base/open-file.ts';
import { createTreeFinder } from '../release/layers.ts';
import { copyOf } from './writable.ts';
import { readListed } from './writable-move.ts';
import { isCache } from './writable-paths.ts';

/** They bound the time of a plan, and the size of an answer. */
const searchedMax = 20_000;
const depthMax = 32;
const directoriesMax = 200;

const ofOneProcess = /\.(pid|lock)$/;

export interface WrittenFiles {
  /** One path for each directory with such files. It ends in `*`, because a file's name can be a secret. */
  files: string[];
  /** The number of files for each of them. A host of 0.9.0 has none, and names a few files of each directory. */
  counts?: number[];
  /** Those of `files` that have a database. A host of 0.9.0 has none. */
  databases?: string[];
  /** The directories of `writable` that were too large to search completely. */
  unsearched: string[];
}

interface Search {
  directories: { path: string; count: number; hasDatabase: boolean }[];
  entriesLeft: number;
}

const lstatOf = (path: string): Stats | null => orElse<Stats | null>(() => lstatSync(path), null);

/** The copy has kept the times of the release. */
function isWritten(file: Stats, original: Stats | null): boolean {
  if (!file.isFile()) return false;
  return original?.size !== file.size || Math.floor(original.mtimeMs / 1_000) !== Math.floor(file.mtimeMs / 1_000);
}

/** Root reads no content. Browsers and other tools keep files like `cert9.db` in hidden directories. */
function isDatabase(dir: string, name: string): boolean {
  const { name: stem, ext } = parse(name);
  return !isCache(stem) && (/^\.sqlite3?$/.test(ext) || (ext === '.db' && !dir.includes('/.')));
}

/** Root reads a tree that the service can change meanwhile. So it opens each directory through its parent, and no link. */
function search(found: Search, dir: string, original: string, shown: string, depth: number): void {
  using file = openFile(dir, constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW);
  const opened = `/proc/self/fd/${file.fd}`;
  const names = readNames(opened, found).filter((name) => !ofOneProcess.test(name));
  const entries = names.sort().map((name) => ({ name, stats: lstatOf(join(opened, name)) }));
  const written = entries.filter(({ name, stats }) => stats && isWritten(stats, lstatOf(join(original, name))));
  const hasDatabase = written.some(({ name }) => isDatabase(shown, name));
  if (written.length > 0)
    found.directories.push({ path: `${shown.slice(0, 290)}/*`, count: written.length, hasDatabase });
  for (const { name, stats } of entries) {
    if (!stats?.isDirectory() || isCache(name) || depth >= depthMax || found.entriesLeft <= 0) continue;
    orElse(() => search(found, join(opened, name), join(original, name), `${shown}/${name}`, depth + 1), undefined);
  }
}

function readNames(dir: string, found: Search): string[] {
  const names: string[] = [];
  using stream = opendirSync(dir);
  for (let entry = stream.readSync(); entry !== null && found.entriesLeft > 0; entry = stream.readSync()) {
    names.push(entry.name);
    found.entriesLeft -= 1;
  }
  return names;
}

/** Leaves out known caches. Throws errno errors. */
export function findWrittenFiles(base: string, release: string): WrittenFiles {
  const searched = [...readListed(base, release, 'writable').stored].filter(([name]) => !isCache(name));
  const treeWith = createTreeFinder(base, release);
  const result: Required<WrittenFiles> = { files: [], counts: [], databases: [], unsearched: [] };
  for (const [name, place] of searched) {
    const copy = join(copyOf(base, release), place);
    if (lstatSync(copy, { throwIfNoEntry: false }) === undefined) continue;
    const found: Search = { directories: [], entriesLeft: searchedMax / searched.length };
    search(found, copy, join(treeWith(place), place), name, 0);
    const listed = found.directories.slice(0, Math.floor(directoriesMax / searched.length));
    result.files.push(...listed.map(({ path }) => path));
    result.counts.push(...listed.map(({ count }) => count));
    result.databases.push(...listed.flatMap(({ path, hasDatabase }) => (hasDatabase ? path : [])));
    if (found.entriesLeft <= 0 || listed.length < found.directories.length) result.unsearched.push(name);
  }
  return result;
}
