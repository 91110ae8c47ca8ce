/** Tells the leader what a release costs a host that has an earlier one, for the plan's estimate and its disk check. */
import { sumBy } from '../../../base/sum.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import { findHardLinks, storedBytes } from '../../../release/hard-links.ts';
import { readList } from '../../../release/hash.ts';
import { isBelow, readLayers } from '../../../release/layers.ts';
import { countEntries, createCursor, type ListEntry, listPath, type ReleaseList } from '../../../release/list.ts';
import { loadList } from '../../../release/stored-list.ts';
import type { ReleaseChange, ServiceRelease } from '../../../services/messages.ts';

type Comparison = Omit<ServiceRelease, 'version' | 'spec'>;

const blockBytes = 4096;
const spaceOf = ({ kind, size }: ListEntry): number =>
  kind === 'dir' ? blockBytes : Math.ceil(size / blockBytes) * blockBytes;

/** A host links a file that has the same path, content, mode and time in the earlier release, and copies any other. */
export function changeBetween(earlier: ReleaseList, { entries, records }: ReleaseList): ReleaseChange {
  const findEarlier = createCursor(earlier);
  const hardLinks = findHardLinks({ entries });
  const missing = new Map<string, number>();
  const change = { from: earlier.hash, missingBytes: 0, addedBytes: records.length };
  for (const entry of entries) {
    const { kind, content, mode, mtimeS } = findEarlier(entry.path) ?? {};
    if (kind === 'file' && content === entry.content && mode === entry.mode && mtimeS === entry.mtimeS) continue;
    if (!hardLinks.has(entry)) change.addedBytes += spaceOf(entry);
    if (entry.kind === 'file') missing.set(entry.content, entry.size);
  }
  for (const { kind, content } of earlier.entries) if (kind === 'file') missing.delete(content);
  for (const size of missing.values()) change.missingBytes += size;
  return change;
}

export function writableBytesOf({ entries }: ReleaseList, writable: string[]): number {
  const prefixes = writable.map((path) => `${listPath(path)}/`);
  const isCopied = ({ path }: ListEntry): boolean => prefixes.some((prefix) => `${path}/`.startsWith(prefix));
  return prefixes.length === 0 ? 0 : sumBy(entries.filter(isCopied), spaceOf);
}

/** The layers that all these releases have. They cost nothing, unless a `writable` directory is copied from them. */
function findFreeLayers(base: string, hash: string, others: string[], writable: string[]): string[] {
  const stored = others.map((other) => readLayers(base, other));
  return readLayers(base, hash)
    .filter(({ id }) => stored.every((layers) => layers.some((layer) => layer.id === id)))
    .map(({ path }) => path)
    .filter((path) => !writable.some((dir) => isBelow(dir, path)));
}

/**
 * The function leaves out a release without a stored list, and throws like `loadList`. It keeps its last result, because
 * each plan is made twice.
 */
export function createComparer() {
  let last: { key: string; comparison: Comparison } | null = null;
  return async (base: string, hash: string, { writable = [] }: ServiceSpec, others?: string[]): Promise<Comparison> => {
    const key = JSON.stringify([base, hash, others]);
    if (last?.key === key) return last.comparison;
    const skipped = findFreeLayers(base, hash, others ?? [], writable);
    const list = readList(base, hash, skipped) ?? (await loadList(base, hash));
    const changes = others?.flatMap((other) => {
      const earlier = readList(base, other, skipped);
      return earlier === null ? [] : changeBetween(earlier, list);
    });
    const sizes = { sizeBytes: storedBytes(list), inodes: countEntries(list) + 2 };
    last = {
      key,
      comparison: { ...sizes, ...(changes && { changes, writableBytes: writableBytesOf(list, writable) }) },
    };
    return last.comparison;
  };
}
