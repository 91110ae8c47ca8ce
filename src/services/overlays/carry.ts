/**
 * Takes the data of a process along when it starts on another overlay: after a rollback, a change of secrets, or a write
 * that came too late for the plan (design/overlays.md). It renames, so it needs no space, and data never exists twice.
 */
import { lstatSync, mkdirSync, readdirSync, renameSync, rmSync, type Stats } from 'node:fs';
import { join, posix } from 'node:path';
import { errno, orElse, quietly, writeJsonAtomic } from '../../base/files.ts';
import { isWithin } from '../../base/paths.ts';
import { companions } from '../snapshots/sqlite-files.ts';
import { filesText } from '../written-names.ts';
import { keptPathsOf } from './kept-paths.ts';
import { databaseMarkers, isDisposable, sqliteJournal } from './rule.ts';
import {
  asideOf,
  filesOf,
  isCopy,
  isThrownAway,
  jobOwner,
  listOverlays,
  type Overlay,
  overlaysOf,
  pathIn,
  readReceived,
  receivedFile,
} from './store.ts';
import { createCoverFinder, createWrittenTest, type Entry, surveyOverlay, walk } from './survey.ts';

interface Carry {
  source: Overlay;
  /** The files that count as data, and that the target's release does not keep in another way. */
  paths: string[];
}

/** Returns the overlays whose data belongs in `target`, the oldest first. Throws errno errors. */
export function findCarries(base: string, target: Overlay): Carry[] {
  // A `releaseCommand` runs before its release has replaced anything.
  if (target.owner === jobOwner() || isThrownAway(target)) return [];
  const isLeft = ({ fate, release }: Overlay): boolean => fate.isGivenUp === true && release !== target.release;
  return listOverlays(base)
    .filter((one) => one.owner === target.owner && one.id !== target.id && !isLeft(one))
    .sort((one, other) => one.start.startedMs - other.start.startedMs)
    .flatMap((source) => {
      const kept = keptPathsOf(base, target.release, source.start.workdir);
      const all = surveyOverlay(base, source).data.map(({ path }) => path);
      const paths = all.filter((path) => !kept.some((dir) => isWithin(path, dir)));
      return paths.length === 0 ? [] : { source, paths };
    });
}

export interface Carrying {
  /** The ids of the overlays that processes use. Their data stays. */
  inUse: Set<string>;
  wallIso: string;
  log(line: string): void;
}

/**
 * No process may use the target or begin to use a source, so no path changes between its check and its use. An
 * interrupted call can be repeated. After a failure, the rest of the data stays where it is. Never throws.
 */
export function carryInto(base: string, target: Overlay, { inUse, wallIso, log }: Carrying): void {
  try {
    for (const found of findCarries(base, target))
      if (!inUse.has(found.source.id)) log(carry(base, found, target, wallIso));
  } catch (thrown) {
    log(`cannot take the data of the previous overlay along (${errno(thrown)}); it stays in ${overlaysOf(base)}`);
  }
}

/** Returns a line for the log. */
function carry(base: string, { source, paths }: Carry, target: Overlay, wallIso: string): string {
  const entries = listCarried(base, source, paths, target);
  const [from, to] = [filesOf(source), filesOf(target)];
  const aside = join(asideOf(base), `${wallIso.replace(/[-:]/g, '')}-${source.owner}`);
  const conflicts = findConflicts(base, entries, target);
  // A release that has failed its trial must not displace the data of one that has served.
  const wins = source.fate.isCommitted === true || readReceived(source).length > 0;
  const losing = wins ? [] : entries.map(({ path }) => path).filter((path) => isDisplaced(path, conflicts));
  const isLosing = new Set(losing);
  const moved = entries.filter(({ path }) => !isLosing.has(path));

  mkdirSync(to, { recursive: true });
  const files = moved.filter(({ stats }) => !stats.isDirectory()).map(({ path }) => path);
  writeJsonAtomic(receivedFile(target), { paths: [...new Set([...readReceived(target), ...files])] });
  const displaced = wins ? [...conflicts] : losing;
  for (const path of displaced) setAside(wins ? to : from, path, aside);

  for (const { path, stats } of moved) if (stats.isDirectory()) makeDirectory(to, path, stats);
  // While any data is left, the next call finds the other files beside it again.
  const isData = new Set(paths);
  const lastlyData = files.toSorted((one, other) => Number(isData.has(one)) - Number(isData.has(other)));
  for (const path of lastlyData) {
    if (statsIn(to, path)?.isDirectory()) rmSync(pathIn(to, path), { recursive: true });
    renameSync(pathIn(from, path), pathIn(to, path));
  }
  quietly(() => rmSync(receivedFile(source)));
  const setApart =
    displaced.length === 0 ? '' : `. ${filesText(displaced.length)} had the same name as others, and went to ${aside}`;
  return `took ${filesText(files.length)} along from the previous overlay${setApart}`;
}

/** The data, all that was written in the directories that cover it, and the directories on the way. */
function listCarried(base: string, source: Overlay, paths: string[], target: Overlay): Entry[] {
  const findCover = createCoverFinder(base, source);
  const tops = new Set(paths.map((path) => findCover(path) ?? path));
  const onTheWay = new Set([...tops].flatMap(parentsOf));
  const isInside = (path: string): boolean => [path, ...parentsOf(path)].some((one) => tops.has(one));
  const kept = keptPathsOf(base, target.release, source.start.workdir);
  const skips = ({ path }: Entry): boolean => kept.includes(path) || !(onTheWay.has(path) || isInside(path));
  const isWritten = createWrittenTest(base, source);
  // The kernel marks a deleted file with a device, which means nothing in a copy.
  const isCarried = (entry: Entry): boolean =>
    entry.stats.isDirectory() || (entry.stats.isCharacterDevice() ? !isCopy(target) : isWritten(entry));
  return walk(filesOf(source), skips).filter(isCarried).toArray();
}

function parentsOf(path: string): string[] {
  const parent = posix.dirname(path);
  return parent === '/' ? [] : [...parentsOf(parent), parent];
}

/** Returns undefined if anything but a directory lies on the way. */
function statsIn(tree: string, path: string): Stats | undefined {
  const statsOf = (one: string): Stats | undefined => orElse(() => lstatSync(pathIn(tree, one)), undefined);
  return parentsOf(path).every((dir) => statsOf(dir)?.isDirectory()) ? statsOf(path) : undefined;
}

/** The paths at which the target has written something that cannot stay together with the entries. */
function findConflicts(base: string, entries: Entry[], target: Overlay): Set<string> {
  const tree = filesOf(target);
  const isWritten = createWrittenTest(base, target);
  const has = (path: string): boolean => {
    const stats = statsIn(tree, path);
    if (stats === undefined || stats.isCharacterDevice()) return false;
    return stats.isDirectory() || isWritten({ path, stats, opened: pathIn(tree, path) });
  };
  const conflicts = entries.flatMap(({ path, stats }): string[] => {
    const isMerged = stats.isDirectory() && statsIn(tree, path)?.isDirectory();
    if (isMerged || isDisposable(path, false) || !has(path)) return [];
    const dir = posix.dirname(path);
    if (databaseMarkers.includes(posix.basename(path)))
      return readdirSync(pathIn(tree, dir), 'latin1').map((name) => posix.join(dir, name));
    // SQLite applies a journal to whatever database has its name.
    return [path, ...companions.map((end) => path + end).filter(has)];
  });
  return new Set(conflicts);
}

function isDisplaced(path: string, conflicts: Set<string>): boolean {
  const isInDatabase = databaseMarkers.some((name) => conflicts.has(posix.join(posix.dirname(path), name)));
  return isInDatabase || [path.replace(sqliteJournal, ''), ...parentsOf(path)].some((one) => conflicts.has(one));
}

function setAside(tree: string, path: string, aside: string): void {
  // It may have moved with its directory.
  if (statsIn(tree, path) === undefined) return;
  mkdirSync(pathIn(aside, posix.dirname(path)), { recursive: true });
  renameSync(pathIn(tree, path), pathIn(aside, path));
}

/** Its parent exists. What is in its place has not been written by the target, or has gone aside. */
function makeDirectory(tree: string, path: string, { mode }: Stats): void {
  if (statsIn(tree, path)?.isDirectory()) return;
  rmSync(pathIn(tree, path), { force: true });
  mkdirSync(pathIn(tree, path), (mode & 0o777) | 0o700);
}
