/**
 * Fills a new data directory with a release's `initialData`. The service's user does so before a start, and several
 * processes may do so at once. Files arrive by `rename` onto an empty directory and by `link`, which replace no data.
 */
import {
  chmodSync,
  closeSync,
  copyFileSync,
  cpSync,
  existsSync,
  fsyncSync,
  linkSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readlinkSync,
  renameSync,
  rmdirSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { errno, namesIn, orElse, quietly } from '../base/files.ts';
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

/**
 * A directory is new if it is missing, or has no files and was never filled, as after a first deployment that failed
 * without them. Any other gets only the access rules that it lacks. Throws errno errors.
 * @param root holds the data directories
 * @param path one of `data`
 * @param isMounted processes mount the directory, so they would lose it if a rename replaced it
 */
export function fillData(root: string, release: string, path: string, { isMounted = false } = {}): void {
  const [from, to] = [join(release, initialDataDir, path), join(root, path)];
  if (namesIn(from).length === 0) return;
  const own = join(root, initialMarksDir, path.replaceAll('/', ':'));
  const mark = join(own, 'filled');
  const place: Place = (source, target, put) => {
    mkdirSync(own, { recursive: true });
    const scratch = mkdtempSync(join(own, 'copy-'));
    try {
      copyDurably(source, join(scratch, 'new'));
      put(join(scratch, 'new'));
    } catch (thrown) {
      // An operator has mounted another disk there.
      if (!['EXDEV', 'EBUSY'].includes(errno(thrown))) throw thrown;
      copyInto(target, join(scratch, 'new'));
    } finally {
      quietly(() => rmSync(scratch, { recursive: true }));
    }
  };
  const empty = !existsSync(to) ? [] : existsSync(mark) ? null : listIfEmpty(to);
  if (empty !== null)
    place(from, to, (copy) => (isMounted && empty.length > 0 ? copyInto(to, copy) : replaceEmpty(to, copy, empty)));
  addAccessRules(from, to, place);
  // A full disk must not keep a service with data from starting.
  quietly(() => {
    mkdirSync(own, { recursive: true });
    if (!existsSync(mark)) writeFileSync(mark, '');
    removeAbandoned(own);
  });
}

/** Makes a complete copy of `source`, which `put` gives the name `target`. */
type Place = (source: string, target: string, put: (copy: string) => void) => void;

/** Returns a tree's directories, the deepest first, or null if it has anything else or is unreadable. */
function listIfEmpty(top: string): string[] | null {
  const found = [top];
  for (const dir of found) {
    const entries = orElse(
      () => (lstatSync(dir).isDirectory() ? readdirSync(dir, { withFileTypes: true }) : null),
      null,
    );
    if (!entries?.every((entry) => entry.isDirectory())) return null;
    for (const { name } of entries) found.push(join(dir, name));
  }
  return found.reverse();
}

function copyInto(dir: string, copy: string): void {
  // Even without `force`, `cpSync` would replace a link that another process has copied, or fail at it.
  const filter = (_: string, to: string): boolean => !lstatSync(to, { throwIfNoEntry: false })?.isSymbolicLink();
  cpSync(copy, dir, { recursive: true, force: false, verbatimSymlinks: true, filter });
}

function replaceEmpty(dir: string, copy: string, empty: string[]): void {
  mkdirSync(dirname(dir), { recursive: true });
  for (const one of empty.slice(0, -1)) quietly(() => rmdirSync(one));
  try {
    renameSync(copy, dir);
    sync(dirname(dir));
  } catch (thrown) {
    // Another process has put files there meanwhile.
    if (!['ENOTEMPTY', 'EEXIST'].includes(errno(thrown))) throw thrown;
  } finally {
    for (const one of empty) quietly(() => mkdirSync(one, { recursive: true }));
  }
}

function addAccessRules(from: string, to: string, place: Place): void {
  for (const entry of readdirSync(from, { withFileTypes: true })) {
    const [source, target] = [join(from, entry.name), join(to, entry.name)];
    if (entry.isDirectory()) addAccessRules(source, target, place);
    if (!entry.isFile() || !isAccessRule(source) || existsSync(target)) continue;
    try {
      mkdirSync(to, { recursive: true });
      place(source, target, (copy) => linkSync(copy, target));
    } catch (thrown) {
      // Another process was faster, or the application has put a file in the place of the directory.
      if (!['EEXIST', 'ENOTDIR'].includes(errno(thrown))) throw thrown;
    }
  }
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
  sync(to);
}

function sync(path: string): void {
  const fd = openSync(path, 'r');
  try {
    fsyncSync(fd);
  } finally {
    closeSync(fd);
  }
}

const abandonedAfterMs = 3_600_000;

/** A power cut leaves its copy behind. A recent one may belong to another process. */
function removeAbandoned(dir: string): void {
  for (const name of namesIn(dir).filter((one) => one.startsWith('copy-')))
    if (Date.now() - lstatSync(join(dir, name)).mtimeMs > abandonedAfterMs)
      rmSync(join(dir, name), { recursive: true });
}
