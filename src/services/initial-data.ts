/**
 * Fills a new data directory with a release's `initialData`. The service's user does so before a start, and several
 * processes may do so at once. Files arrive by `rename` onto an empty directory and by `link`, which replace no data.
 * A directory that cannot be replaced gets its files one by one, under a mark that makes the next start finish the copy.
 */
import { randomUUID } from 'node:crypto';
import {
  chmodSync,
  copyFileSync,
  existsSync,
  fsyncSync,
  linkSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readlinkSync,
  renameSync,
  rmdirSync,
  rmSync,
  symlinkSync,
  unlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { errno, namesIn, orElse, quietly, removeDurable } from '../base/files.ts';
import { openFile } from '../base/open-file.ts';
import { metadataDir } from '../release/service-tree.ts';

/** In a release. */
export const initialDataDir = `${metadataDir}/initial-data`;
/** Beside the data directories, so that its marks are saved, restored and removed with them. */
export const initialMarksDir = '.claudecluster-initial';

/**
 * An image's data may have links, which could leave the release from their place in the initial data. So the release has
 * each target as one percent-encoded name, which leads nowhere.
 */
export const storedLinkTarget = (target: string): string =>
  target.replace(/[%/]|^\./g, (char) => `%${char.charCodeAt(0).toString(16)}`);

export const isAccessRule = (path: string): boolean => /(^|\/)(\.htaccess|web\.config)$/i.test(path);

const marksOf = (root: string, stored: string): string => join(root, initialMarksDir, stored.replaceAll('/', ':'));

/** It is written after the last file of the initial data. */
export const filledMark = (root: string, stored: string): string => join(marksOf(root, stored), 'filled');

interface FillOptions {
  /** Processes mount the directory, so they would lose it if a rename replaced it. Default false. */
  isMounted?: boolean;
  /** Where the directory really is, from `root`. Default: at `path`. */
  stored?: string;
  /** The directories in it that another release has listed. They keep their files, and do not count. Default: none. */
  inner?: string[];
}

/**
 * A directory is new if it is missing, or has no files and was never filled, as after a first deployment that failed
 * without them. Any other gets only the access rules that it lacks. Throws errno errors.
 * @param root holds the data directories
 * @param path one of `data`
 */
export function fillData(root: string, release: string, path: string, options: FillOptions = {}): void {
  const { isMounted = false, stored = path, inner = [] } = options;
  const [from, to] = [join(release, initialDataDir, path), join(root, stored)];
  if (namesIn(from).length === 0) return;
  const own = marksOf(root, stored);
  const mark = filledMark(root, stored);
  const unfinished = join(own, 'filling');
  const kept = inner.map((below) => join(to, below)).filter((dir) => existsSync(dir));
  const listIfNew = (): string[] | null => (!existsSync(to) ? [] : existsSync(mark) ? null : listIfEmpty(to, kept));
  const empty = listIfNew();
  if (empty !== null) {
    const mayReplace = kept.length === 0 && (!isMounted || empty.length === 0);
    const isReplaced = mayReplace && !existsSync(unfinished) && fillAtOnce(from, to, own, empty);
    if (!isReplaced && listIfNew() !== null) markUnfinished(root, unfinished);
  }
  // After the listing, because another process writes this mark before its first file.
  if (existsSync(unfinished)) {
    addMissing(from, to, kept, () => existsSync(unfinished));
    syncPath(dirname(to));
    removeDurable(unfinished);
  }
  addAccessRules(from, to);
  // A full disk must not keep a service with data from starting.
  quietly(() => {
    mkdirSync(own, { recursive: true });
    if (!existsSync(mark)) writeFileSync(mark, '');
    removeAbandoned(own);
  });
}

/** Returns a tree's directories, the deepest first, or null if it has anything else or is unreadable. */
function listIfEmpty(top: string, skipped: string[]): string[] | null {
  const found = [top];
  for (const dir of found) {
    const entries = orElse(
      () => (lstatSync(dir).isDirectory() ? readdirSync(dir, { withFileTypes: true }) : null),
      null,
    );
    if (!entries?.every((entry) => entry.isDirectory())) return null;
    for (const { name } of entries) if (!skipped.includes(join(dir, name))) found.push(join(dir, name));
  }
  return found.reverse();
}

/** Returns false if no rename reaches the directory, because an operator has mounted another disk there. */
function fillAtOnce(from: string, to: string, own: string, empty: string[]): boolean {
  mkdirSync(own, { recursive: true });
  const scratch = mkdtempSync(join(own, 'copy-'));
  try {
    copyDurably(from, join(scratch, 'new'));
    replaceEmpty(to, join(scratch, 'new'), empty);
    return true;
  } catch (thrown) {
    if (['EXDEV', 'EBUSY'].includes(errno(thrown))) return false;
    throw thrown;
  } finally {
    quietly(() => rmSync(scratch, { recursive: true }));
  }
}

function replaceEmpty(dir: string, copy: string, empty: string[]): void {
  mkdirSync(dirname(dir), { recursive: true });
  for (const one of empty.slice(0, -1)) quietly(() => rmdirSync(one));
  try {
    renameSync(copy, dir);
    syncPath(dirname(dir));
  } catch (thrown) {
    // Another process has put files there meanwhile.
    if (!['ENOTEMPTY', 'EEXIST'].includes(errno(thrown))) throw thrown;
  } finally {
    for (const one of empty) quietly(() => mkdirSync(one, { recursive: true }));
  }
}

/** The mark must reach the disk before the first file does. */
function markUnfinished(root: string, mark: string): void {
  mkdirSync(dirname(mark), { recursive: true });
  writeFileSync(mark, '');
  for (const dir of [dirname(mark), join(root, initialMarksDir), root]) syncPath(dir);
}

/** @param isUnfinished false once another process has finished, after which the application may delete files */
function addMissing(from: string, to: string, skipped: string[], isUnfinished: () => boolean): void {
  if (skipped.includes(to)) return;
  mkdirSync(to, { recursive: true });
  for (const entry of readdirSync(from, { withFileTypes: true })) {
    if (!isUnfinished()) return;
    const [source, target] = [join(from, entry.name), join(to, entry.name)];
    const present = lstatSync(target, { throwIfNoEntry: false });
    if (entry.isDirectory() && (present?.isDirectory() ?? true)) addMissing(source, target, skipped, isUnfinished);
    else if (present === undefined) addFile(source, target);
  }
  removeUnnamed(to);
  syncPath(to);
}

function addAccessRules(from: string, to: string): void {
  for (const entry of readdirSync(from, { withFileTypes: true })) {
    const [source, target] = [join(from, entry.name), join(to, entry.name)];
    if (entry.isDirectory()) addAccessRules(source, target);
    if (!entry.isFile() || !isAccessRule(source) || existsSync(target)) continue;
    try {
      mkdirSync(to, { recursive: true });
      addFile(source, target);
    } catch (thrown) {
      // The application has put a file in the place of the directory.
      if (!['EEXIST', 'ENOTDIR'].includes(errno(thrown))) throw thrown;
    }
  }
}

/** A file has such a name until it is complete. It lies beside its target, which may be on another disk. */
const unnamedPrefix = '.claudecluster-copy-';

/** Adds a whole file or symbolic link, unless another process is faster. */
function addFile(source: string, target: string): void {
  const copy = join(dirname(target), `${unnamedPrefix}${randomUUID()}`);
  try {
    copyDurably(source, copy);
    nameCopy(copy, target);
  } catch (thrown) {
    // A process that has finished the directory also deletes this copy.
    const wasDeleted = errno(thrown) === 'ENOENT' && existsSync(dirname(source));
    if (errno(thrown) !== 'EEXIST' && !wasDeleted) throw thrown;
  } finally {
    quietly(() => unlinkSync(copy));
  }
}

function nameCopy(copy: string, target: string): void {
  try {
    linkSync(copy, target);
  } catch (thrown) {
    // Some file systems have no hard links.
    if (!['EPERM', 'ENOTSUP', 'ENOSYS'].includes(errno(thrown))) throw thrown;
    if (!lstatSync(target, { throwIfNoEntry: false })) renameSync(copy, target);
  }
}

function removeUnnamed(dir: string): void {
  for (const name of namesIn(dir).filter((one) => one.startsWith(unnamedPrefix)))
    quietly(() => unlinkSync(join(dir, name)));
}

/** A release is read-only, and its copy is not. */
function copyDurably(from: string, to: string): void {
  const stats = lstatSync(from);
  if (stats.isSymbolicLink()) {
    symlinkSync(decodeURIComponent(readlinkSync(from)), to);
    return;
  }
  if (stats.isDirectory()) {
    mkdirSync(to);
    for (const name of readdirSync(from)) copyDurably(join(from, name), join(to, name));
  } else {
    copyFileSync(from, to);
    chmodSync(to, (stats.mode & 0o755) | 0o200);
  }
  syncPath(to);
}

export function syncPath(path: string): void {
  using file = openFile(path, 'r');
  fsyncSync(file.fd);
}

const abandonedAfterMs = 3_600_000;

/** A power cut leaves its copy behind. A recent one may belong to another process. */
function removeAbandoned(dir: string): void {
  for (const name of namesIn(dir).filter((one) => one.startsWith('copy-')))
    if (Date.now() - lstatSync(join(dir, name)).mtimeMs > abandonedAfterMs)
      rmSync(join(dir, name), { recursive: true });
}
