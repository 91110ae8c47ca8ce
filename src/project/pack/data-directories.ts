/** Prepares the directories of a release that a service may change: those of `data` and `writable`. */
import { type Dirent, lstatSync, readdirSync } from 'node:fs';
import { join, posix } from 'node:path';
import { isWithin } from '../../base/paths.ts';
import { ClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { dataDirectoriesMax, isDataPath } from '../../release/service-spec.ts';
import { dataLinkTarget } from '../../release/tree-hash.js';
import { isAccessRule } from '../../services/initial-data.ts';
import { namesText, visible } from '../manifest/field-types.ts';
import { addEntry, type Draft, parentsOf } from './draft.ts';
import { type IsIgnored, ignoreFile } from './ignore-rules.ts';

/** These files only keep an empty directory in git. */
const placeholders = ['.gitkeep', '.keep', '.gitignore'];
/** A developer's own uploads and caches can be large. The search goes level by level, so it misses only deep ones. */
const searchedMax = 5_000;

/** Returns a note for each directory whose content is left out. Throws ClusterError 'release-invalid'. */
export function checkDataDirectories(project: string, data: string[], initial: string[]): string[] {
  const uploaded = initial.map((path) => join(project, path));
  return data.flatMap((path) => {
    const invalid = (seen: string, next: string): ClusterError =>
      new ClusterError('release-invalid', `data: ${path} cannot be a data directory`, {
        seen,
        wanted: 'a directory, or nothing',
        next,
      });
    const blocking = parentsOf(path).find(
      (dir) => lstatSync(join(project, dir), { throwIfNoEntry: false })?.isDirectory() === false,
    );
    if (blocking !== undefined)
      throw invalid(`${blocking} is a file or a link`, 'list a path that leads through directories only');
    const stats = lstatSync(join(project, path), { throwIfNoEntry: false });
    if (stats === undefined) return [];
    if (stats.isSymbolicLink()) return `The link ${path} is not uploaded: on the hosts it is a data directory.`;
    if (!stats.isDirectory())
      throw invalid(`${path} is a file`, 'move the file into a directory, and list that directory');
    const content = initial.includes(path) ? '' : describeContent(join(project, path), uploaded);
    const other = initial.some((one) => isWithin(one, path)) ? 'other ' : '';
    return content === ''
      ? []
      : `${path} is a data directory, so its ${other}content (${content}) is not uploaded. Each host keeps its own. If a new one needs these files, list them under \`initialData\`.`;
  });
}

/** Leaves out the files of macOS. Returns null for a link, and for a directory that is missing or unreadable. */
function entriesOf(dir: string): Dirent[] | null {
  try {
    if (!lstatSync(dir).isDirectory()) return null;
    return readdirSync(dir, { withFileTypes: true }).filter(({ name }) => !/^(\._|\.DS_Store$)/.test(name));
  } catch {
    return null;
  }
}

function isContent(dir: string, entry: Dirent, uploaded: string[]): boolean {
  const path = join(dir, entry.name);
  if (uploaded.includes(path)) return false;
  if (!entry.isDirectory()) return !placeholders.includes(entry.name);
  return entriesOf(path)?.some((one) => isContent(path, one, uploaded)) ?? true;
}

function describeContent(dir: string, uploaded: string[]): string {
  const entries = entriesOf(dir)?.filter((entry) => isContent(dir, entry, uploaded));
  // A container often leaves such a directory to another user.
  return namesText(entries?.map(({ name }) => visible(name, 40)) ?? ['unreadable'], 4);
}

/** Returns the paths of files such as .htaccess inside `data`. */
export function findAccessRules(project: string, data: string[]): string[] {
  const queue = [...data];
  const found: string[] = [];
  for (const dir of queue) {
    for (const entry of entriesOf(join(project, dir)) ?? []) {
      if (isAccessRule(entry.name)) found.push(`${dir}/${entry.name}`);
      else if (entry.isDirectory() && queue.length < searchedMax) queue.push(`${dir}/${entry.name}`);
    }
  }
  return found;
}

/**
 * Finds the directories inside `data` that a fresh checkout has: the empty ones, and those with a placeholder. Other
 * files beside a placeholder do not count, so storage/logs is found also after the application has run on this machine.
 */
export function findDataSubdirectories(
  project: string,
  data: string[],
  isIgnored: IsIgnored,
): { paths: string[]; notes: string[] } {
  const queue = [...data];
  const found: string[] = [];
  for (const dir of queue) {
    const entries = entriesOf(join(project, dir));
    if (entries === null) continue;
    if (!data.includes(dir) && (entries.length === 0 || entries.some(({ name }) => placeholders.includes(name))))
      found.push(dir);
    const children = entries.filter((entry) => entry.isDirectory() && !['.git', 'node_modules'].includes(entry.name));
    for (const path of children.map(({ name }) => `${dir}/${name}`).sort()) {
      if (queue.length < searchedMax && !isIgnored(`${path}/`)) queue.push(path);
    }
  }
  const paths = found.filter(isDataPath).slice(0, dataDirectoriesMax);
  const missed = found.filter((path) => !paths.includes(path)).map((path) => visible(path));
  const rule = `at most ${dataDirectoriesMax} directories inside \`data\`, named with letters, digits and . _ @ + -`;
  const note = `Hosts do not create ${namesText(missed, 4)}: they create ${rule}. List unneeded ones in ${ignoreFile}.`;
  return { paths: paths.sort(), notes: missed.length > 0 ? [note] : [] };
}

/** A host mounts a copy over each of them, so none may lead through a link. Throws ClusterError 'release-invalid'. */
export function addWritableDirectories(draft: Draft, writable: string[]): void {
  for (const path of writable) {
    const blocking = [...parentsOf(path), path]
      .map((dir) => draft.entries.get(dir))
      .find((entry) => entry !== undefined && entry.kind !== 'directory');
    if (blocking !== undefined) {
      const isLink = blocking.kind === 'link';
      throw new ClusterError('release-invalid', `writable: ${path} cannot be a writable directory`, {
        seen: `${blocking.path} is a ${isLink ? 'link' : 'file'}`,
        wanted: 'a directory, or nothing',
        next: isLink ? 'list the directory that the link leads to' : 'list the directory that has the file',
      });
    }
    addEntry(draft, { path, kind: 'directory', sizeBytes: 0 });
  }
}

/**
 * Adds a link for each `data` directory, whose content exists only on the hosts. An adopted unit mounts its directories,
 * so it gets empty ones. Call `checkDataDirectories` first.
 */
export function addDataDirectories(
  draft: Draft,
  { data = [], unit }: Pick<ServiceSpec, 'data' | 'unit'>,
  home = '',
): void {
  for (const path of data) {
    // The path of the link at the top names the data on the host, so a package keeps its data when it moves.
    const own = posix.join(home, path);
    if (home !== '')
      addEntry(draft, { path: own, kind: 'link', sizeBytes: 0, target: posix.relative(`/${own}/..`, `/${path}`) });
    if (unit === undefined) addEntry(draft, { path, kind: 'link', sizeBytes: 0, target: dataLinkTarget(path) });
    else addEntry(draft, { path, kind: 'directory', sizeBytes: 0 });
  }
}
