/** Finds the files of an overlay that count as data: the data check (design/overlays.md). It changes nothing. */
import { constants, lstatSync, readdirSync, readSync, type Stats } from 'node:fs';
import { posix } from 'node:path';
import { errno, orElse } from '../../base/files.ts';
import { openFile } from '../../base/open-file.ts';
import { isWithin } from '../../base/paths.ts';
import { hasGeneratedKey, keyBytesMax } from './keys.ts';
import { coverOf, isDatabase, isDisposable, isPlaceholder, sqliteJournal } from './rule.ts';
import {
  copiedMarkOf,
  filesOf,
  imageTreesOf,
  isCopy,
  isJob,
  isThrownAway,
  listOverlays,
  type Overlay,
  pathIn,
  readReceived,
} from './store.ts';

/** Paths are absolute in the image, with one character for each byte. */
export interface Entry {
  path: string;
  stats: Stats;
  /** It reaches the entry through its open directory, and is valid only until the next entry. */
  opened: Buffer;
  /** For a directory that cannot be searched. */
  isOpaque?: true;
}

const depthMax = 200;
const statsOf = (path: Buffer | string): Stats | undefined => orElse(() => lstatSync(path), undefined);

/**
 * Yields all below a tree, each directory before its entries. Root reads a tree that the service can change meanwhile,
 * so it opens each directory through its parent, and follows no link. Throws errno errors for the top.
 */
export function* walk(dir: Buffer | string, skips: (entry: Entry) => boolean, shown = ''): Generator<Entry> {
  using file = openFile(dir, constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW);
  const own = `/proc/self/fd/${file.fd}`;
  for (const name of readdirSync(own, 'latin1').sort()) {
    const opened = pathIn(own, `/${name}`);
    const stats = statsOf(opened);
    const entry = stats && { path: `${shown}/${name}`, stats, opened };
    if (entry === undefined || skips(entry)) continue;
    yield entry;
    if (!entry.stats.isDirectory()) continue;
    try {
      if (entry.path.split('/').length > depthMax) yield { ...entry, isOpaque: true };
      else yield* walk(opened, skips, entry.path);
    } catch (thrown) {
      if (!['ENOENT', 'ENOTDIR', 'ELOOP'].includes(errno(thrown))) yield { ...entry, isOpaque: true };
    }
  }
}

/** A file may arrive with an old time, as from an archive. A change of its owner or mode counts as no write. */
const writtenMsOf = ({ mtimeMs, birthtimeMs }: Stats): number => Math.max(mtimeMs, birthtimeMs);

/** Returns a function that tells whether a process has made or changed an entry of the overlay. Throws errno errors. */
export function createWrittenTest(base: string, overlay: Overlay): (entry: Entry) => boolean {
  const trees = imageTreesOf(base, overlay.release);
  const copiedMs = isCopy(overlay) ? (statsOf(copiedMarkOf(overlay))?.mtimeMs ?? 0) : 0;
  const known = new Set([...overlay.start.data, ...readReceived(overlay)]);
  // The kernel copies a whole file into the overlay when its mode changes.
  const isOfImage = ({ path, stats }: Entry): boolean =>
    trees.some((tree) => {
      const original = statsOf(pathIn(tree, path));
      return original?.size === stats.size && original.mtimeMs === stats.mtimeMs;
    });
  return (entry) => known.has(entry.path) || (writtenMsOf(entry.stats) > copiedMs && !isOfImage(entry));
}

/** Returns '' if it cannot be read. */
function headOf(path: Buffer, bytes: number): string {
  const read = (): string => {
    using file = openFile(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
    const head = Buffer.allocUnsafe(bytes);
    return head.toString('latin1', 0, readSync(file.fd, head, 0, bytes, 0));
  };
  return orElse(read, '');
}

/** When the latest start has ended, or will end at the latest. */
export function endOfStartMs({ start, fate: { healthyMs = 0 } }: Overlay): number {
  const [earliestMs, latestMs] = start.endsBetweenMs;
  return healthyMs < start.startedMs ? latestMs : Math.max(earliestMs, Math.min(healthyMs, latestMs));
}

export interface Survey {
  /** `replacesCode`: the image has that file too, and it is no database. */
  data: { path: string; isDatabase: boolean; replacesCode: boolean }[];
  /** The other files that it has written, apart from disposable ones. */
  ofStart: string[];
}

/** Throws errno errors. */
export function surveyOverlay(base: string, overlay: Overlay): Survey {
  const survey: Survey = { data: [], ofStart: [] };
  if (statsOf(filesOf(overlay)) === undefined) return survey;
  const { start, fate } = overlay;
  const received = readReceived(overlay);
  const known = new Set([...start.data, ...received]);
  const ofEarlierStart = start.ofEarlierStart && new Set(start.ofEarlierStart);
  const isWritten = createWrittenTest(base, overlay);
  const trees = imageTreesOf(base, overlay.release);
  const findOriginal = (path: string): Buffer | undefined =>
    trees.map((tree) => pathIn(tree, path)).find((one) => statsOf(one) !== undefined);
  const isGenerated = ({ path, stats, opened }: Entry): boolean => {
    if (isJob(overlay) || stats.size > keyBytesMax) return false;
    const original = (): string | undefined => {
      const found = findOriginal(path);
      return found && headOf(found, keyBytesMax);
    };
    return hasGeneratedKey({ path, text: headOf(opened, stats.size), original }, start.given);
  };
  const ofProcesses = isJob(overlay) ? findStartFiles(base) : undefined;
  const endMs = endOfStartMs(overlay);

  const isOfStart = ({ path, stats }: Entry): boolean => {
    // A job is never healthy. Its entrypoint writes what that of a process writes, and configures the system.
    if (ofProcesses !== undefined) return isWithin(path, '/etc') || ofProcesses.has(path);
    return writtenMsOf(stats) <= endMs && (ofEarlierStart?.has(path) ?? true);
  };
  const skips = ({ path, stats }: Entry): boolean =>
    isDisposable(path, stats.isDirectory()) || fate.released?.includes(path) === true;

  const databases = new Set<string>();
  let hasServed = fate.healthyMs !== undefined || known.size > 0;
  for (const entry of walk(filesOf(overlay), skips)) {
    const { path, stats, isOpaque } = entry;
    if (!isOpaque && (!stats.isFile() || !isWritten(entry))) continue;
    // A database consists of pages.
    const head = stats.size % 512 === 0 ? headOf(entry.opened, 16) : '';
    if (isDatabase(path, head)) databases.add(path);
    const isOfDatabase = databases.has(path.replace(sqliteJournal, ''));
    const isLater = isOpaque || known.has(path) || !isOfStart(entry);
    hasServed ||= isLater;
    // An interrupted move may have separated a journal from its database.
    if (isLater || isOfDatabase || sqliteJournal.test(path) || isGenerated(entry))
      survey.data.push({
        path,
        isDatabase: isOfDatabase,
        replacesCode: !isOfDatabase && findOriginal(path) !== undefined,
      });
    else survey.ofStart.push(path);
  }
  // Nobody has used the database or the key of a start that has failed.
  return hasServed || isJob(overlay)
    ? survey
    : { data: [], ofStart: [...survey.ofStart, ...survey.data.map(({ path }) => path)] };
}

/** The files that the start of any process of the service has written. */
function findStartFiles(base: string): Set<string> {
  const ofProcesses = listOverlays(base).filter((one) => !isJob(one) && !isThrownAway(one));
  return new Set(ofProcesses.flatMap((one) => surveyOverlay(base, one).ofStart));
}

/** Returns a function like `coverOf` for the files of an overlay. Throws errno errors. */
export function createCoverFinder(base: string, { release, start }: Overlay): (path: string) => string | undefined {
  const trees = imageTreesOf(base, release);
  const hasCodeIn = (top: Buffer): boolean =>
    walk(top, () => false).some(({ path, stats }) => !stats.isDirectory() && !isPlaceholder(posix.basename(path)));
  const answers = new Map<string, boolean>();
  const hasCode = (dir: string): boolean =>
    answers.getOrInsertComputed(dir, () => trees.some((tree) => orElse(() => hasCodeIn(pathIn(tree, dir)), false)));
  // Without the release, only the WORKDIR is known to have had code.
  return (path) => coverOf(path, start.workdir, trees.length > 0 ? hasCode : (dir) => isWithin(start.workdir, dir));
}
