/**
 * The hard links of an image (design/images.md). A release has an empty file in `hardLinksDir` for each content that its
 * image links, named by the digest. Hosts give the files with such a content one inode. Other equal files stay apart,
 * because `tar` and `cp -a` would carry a link into the application's data. These functions are pure.
 */
import { fileRecords, type ListEntry, type ReleaseList, rangeBelow } from './list.ts';
import { metadataDir } from './metadata.ts';

export const hardLinksDir = `${metadataDir}/hard-links`;

function linkedContents(entries: ListEntry[]): Set<string> {
  const { start, end } = rangeBelow(entries, hardLinksDir);
  return new Set(entries.slice(start, end).map(({ path }) => path.slice(hardLinksDir.length + 1)));
}

/** Returns each file that shares the inode of an earlier one, with that file. Mode and time belong to the inode. */
export function findHardLinks({ entries }: Pick<ReleaseList, 'entries'>): Map<ListEntry, ListEntry> {
  const linked = linkedContents(entries);
  const firsts = new Map<string, ListEntry>();
  const links = new Map<ListEntry, ListEntry>();
  if (linked.size === 0) return links;
  for (const entry of entries) {
    if (entry.kind !== 'file' || !linked.has(entry.content)) continue;
    const inode = `${entry.content} ${entry.mode} ${entry.mtimeS} ${entry.size}`;
    const first = firsts.get(inode);
    if (first === undefined) firsts.set(inode, entry);
    else links.set(entry, first);
  }
  return links;
}

/** The sizes of the entries on a host's disk, where a further link to a file has none. */
export function storedSizes(list: Pick<ReleaseList, 'entries'>): { size: number }[] {
  const links = findHardLinks(list);
  return links.size === 0 ? list.entries : list.entries.map((entry) => (links.has(entry) ? { size: 0 } : entry));
}

/** `totalBytes` with each linked content counted once. It also covers the entries that the list has skipped. */
export function storedBytes({ entries, records, totalBytes }: ReleaseList): number {
  const linked = linkedContents(entries);
  if (linked.size === 0) return totalBytes;
  const seen = new Set<string>();
  let repeatedBytes = 0;
  for (const { size, content } of fileRecords(records)) {
    if (seen.has(content)) repeatedBytes += size;
    else if (linked.has(content)) seen.add(content);
  }
  return totalBytes - repeatedBytes;
}
