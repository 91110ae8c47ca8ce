/**
 * The tree from which root makes a service's next release: the directories of the installed one, with hard links to its
 * files (design/releases.md). Root's programs use this file, so it uses only Node.js builtins.
 */
import { existsSync, linkSync, lstatSync, mkdirSync, renameSync, rmdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { isBuildHash } from '../base/build-hash.ts';
import { namesIn, orElse, quietly } from '../base/files.ts';
import { bytesOfEntries, requireDiskSpace } from './disk-space.ts';
import { createCursor, type ListEntry, pathIn, type ReleaseList } from './list.ts';
import { releasePath } from './store.ts';
import { looksIntact, readOwnList } from './stored-list.ts';
import { discard } from './trash.ts';

/** A smaller release is linked in a few milliseconds. */
const entriesMin = 1_000;

const dirOf = (base: string): string => join(base, 'prepared');

/** No repair reaches the tree, so it must not outlast an import. Throws errno errors. */
export const dropPreparedTree = (base: string): Promise<void> => discard(base, dirOf(base));

/**
 * Returns the steps that prepare the tree. It is usable after any of them, because `takePreparedTree` checks each entry.
 * Throws ClusterError 'disk' or errno errors, and so do the steps.
 */
export async function prepareTree(base: string, hash: string, reserveBytes?: number): Promise<Iterable<unknown>> {
  const [from, to] = [releasePath(base, hash), join(dirOf(base), hash)];
  if (existsSync(to)) return [];
  await dropPreparedTree(base);
  const entries = readOwnList(base, hash)?.entries ?? [];
  if (entries.length < entriesMin) return [];
  const directories = entries.filter(({ kind }) => kind === 'dir');
  await requireDiskSpace(base, reserveBytes, bytesOfEntries(directories), directories.length);
  for (const dir of [dirOf(base), to]) mkdirSync(dir, { mode: 0o700 });
  return linkAll(entries, from, to);
}

function* linkAll(entries: ListEntry[], from: string, to: string): Generator<unknown, void> {
  for (const { kind, path } of entries) {
    if (kind === 'dir') yield mkdirSync(pathIn(to, path), { mode: 0o755 });
    if (kind === 'file') yield linkSync(pathIn(from, path), pathIn(to, path));
  }
}

export interface TakenTree {
  /** The release that it was made from. */
  earlier: ReleaseList;
  /** The entries of the new list that it has. */
  present: Set<ListEntry>;
}

/**
 * Moves the tree to `to`, and removes all that `list` does not have in the same form. Returns null if there is no tree.
 * Throws errno errors.
 * @param received contents that the receiver may have fetched because it found their files damaged
 */
export function* takePreparedTree(
  base: string,
  to: string,
  list: ReleaseList,
  received: { has(content: string): boolean },
): Generator<unknown, TakenTree | null> {
  const hash = namesIn(dirOf(base)).find(isBuildHash);
  const earlier = hash === undefined ? null : readOwnList(base, hash);
  if (earlier === null) return null;
  renameSync(join(dirOf(base), earlier.hash), to);
  quietly(() => rmdirSync(dirOf(base)));
  const [findEntry, present] = [createCursor(list), new Set<ListEntry>()];
  for (const { path, kind, content } of earlier.entries) {
    const [entry, place] = [findEntry(path), pathIn(to, path)];
    const isSame = entry?.kind === kind && entry.content === content && !received.has(content);
    const isIntact = (one: ListEntry): boolean =>
      kind === 'dir' ? orElse(() => lstatSync(place).isDirectory(), false) : looksIntact(place, one);
    if (isSame && isIntact(entry)) present.add(entry);
    else if (kind !== 'link') rmSync(place, { recursive: true, force: true });
    yield;
  }
  return { earlier, present };
}
