/**
 * Records trees by `lstat`, and undoes later changes to them. A script cannot change a file and keep its ctime, and the
 * rename of a directory keeps the ctimes below it. Only files that builds tend to change have a spare copy.
 */
import {
  chmodSync,
  constants,
  copyFileSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  type Stats,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { orElse } from '../../base/files.ts';
import { emptyDirectory } from './cache.ts';

interface Entry {
  name: string;
  stamp: string;
  /** Of a directory. */
  mode?: number;
  entries?: Entry[];
  /** Of a link. */
  target?: string;
  /** The copy of a file, in the inventory's directory. */
  spare?: { name: string; stamp: string };
}

export interface Inventory<About> {
  about: About;
  /** Their names are absolute paths. */
  trees: Entry[];
  /** The absolute paths of the files that have a spare. */
  spared: string[];
}

/** Receives the recorded path of an entry that has not changed, and the content of a directory. */
export type OnIntact = (path: string, stats: Stats, content?: { name: string }[]) => void;

/** The name changes with the format. */
const fileIn = (dir: string): string => join(dir, 'inventory-1.json');

export const stampOf = ({ size, mtimeMs, ctimeMs, ino }: Stats): string => `${size} ${mtimeMs} ${ctimeMs} ${ino}`;
const statsOf = (path: string): Stats | undefined => lstatSync(path, { throwIfNoEntry: false });

/** Returns null if there is none, or a torn one. */
export const readInventory = <About>(dir: string): Inventory<About> | null =>
  orElse(() => JSON.parse(readFileSync(fileIn(dir), 'utf8')), null);

function copy(from: string, to: string, { atimeMs, mtimeMs }: Stats): void {
  copyFileSync(from, to, constants.COPYFILE_FICLONE);
  utimesSync(to, atimeMs / 1_000, mtimeMs / 1_000);
}

/** A file that changes twice within one tick of its file system's clock keeps its times. Throws errno errors. */
export async function waitForNextTick(dir: string): Promise<void> {
  const readClock = (): number => {
    const probe = join(dir, 'clock');
    writeFileSync(probe, '');
    const { ctimeMs } = lstatSync(probe);
    rmSync(probe);
    return ctimeMs;
  };
  for (const startMs = readClock(); readClock() === startMs;) await setTimeout(1);
}

/** Replaces the content of `dir` with the inventory of `places`. Throws errno errors. */
export async function writeInventory<About>(
  dir: string,
  about: About,
  places: string[],
  needsSpare: (path: string) => boolean,
): Promise<void> {
  const spared: string[] = [];
  const record = (path: string, name: string): Entry[] => {
    const stats = lstatSync(path);
    const entry: Entry = { name, stamp: stampOf(stats) };
    if (stats.isDirectory()) {
      entry.mode = stats.mode;
      entry.entries = readdirSync(path).flatMap((one) => record(`${path}/${one}`, one));
    } else if (stats.isSymbolicLink()) entry.target = readlinkSync(path);
    else if (!stats.isFile()) return [];
    // A file that is a tree by itself gets a new ctime from each rename.
    else if (path === name || needsSpare(path)) {
      const number = String(spared.push(path));
      copy(path, join(dir, number), stats);
      entry.spare = { name: number, stamp: stampOf(lstatSync(join(dir, number))) };
    }
    return [entry];
  };
  await emptyDirectory(dir);
  const trees = places.flatMap((place) => record(place, place));
  await waitForNextTick(dir);
  writeFileSync(fileIn(dir), JSON.stringify({ about, trees, spared } satisfies Inventory<About>));
}

/**
 * Removes what was added to the trees, and restores what was changed. Follows no link. Returns the recorded paths of the
 * files that it cannot restore. Throws errno errors.
 * @param find returns where a tree is now
 */
export function undoChanges(
  dir: string,
  { trees }: Inventory<unknown>,
  find: (place: string) => string,
  onIntact?: OnIntact,
): string[] {
  const lost: string[] = [];
  const visit = (entry: Entry, at: string, path: string): void => {
    const stats = statsOf(at);
    if (stats !== undefined && stampOf(stats) === entry.stamp) onIntact?.(path, stats, entry.entries);
    else if (!restore(dir, entry, at, stats)) lost.push(path);
    for (const one of entry.entries ?? []) visit(one, `${at}/${one.name}`, `${path}/${one.name}`);
  };
  for (const tree of trees) visit(tree, find(tree.name), tree.name);
  return lost;
}

/** Returns false for a file without an intact spare. */
function restore(dir: string, { entries, mode = 0, target, spare }: Entry, at: string, found?: Stats): boolean {
  if (found !== undefined && !(entries && found.isDirectory())) rmSync(at, { recursive: true });
  if (entries !== undefined) {
    mkdirSync(at, { recursive: true });
    if (found?.mode !== mode) chmodSync(at, mode);
    const names = new Set(entries.map(({ name }) => name));
    for (const name of readdirSync(at)) if (!names.has(name)) rmSync(join(at, name), { recursive: true });
  } else if (target !== undefined) symlinkSync(target, at);
  else {
    const stats = spare && statsOf(join(dir, spare.name));
    if (stats === undefined || stampOf(stats) !== spare?.stamp) return false;
    copy(join(dir, spare.name), at, stats);
  }
  return true;
}
