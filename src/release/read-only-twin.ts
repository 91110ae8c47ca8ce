/**
 * Up to 0.8.0, the release of an image had no write bits and no hard links, so the same image had another hash. A block of
 * that release holds for today's too (P10). Pure.
 */
import { hardLinksDir } from './hard-links.ts';
import { fileRecords, indexRecords, type ReleaseList } from './list.ts';
import { hashRecords } from './tree-hash.js';

const ownerWrites = 0o200;

/** The hash that 0.8.0 gives the image of this release, with the same manifest. */
export function readOnlyTwinOf({ records }: Pick<ReleaseList, 'records'>): string {
  const twin = withoutHardLinks(records);
  for (const { modeAt } of fileRecords(twin)) twin.writeUInt32BE(twin.readUInt32BE(modeAt) & ~ownerWrites, modeAt);
  return hashRecords(twin, 'service');
}

/** Returns a copy. No other name sorts between that directory and its files. */
function withoutHardLinks(records: Buffer): Buffer {
  const { offsets, rangeOf } = indexRecords(records);
  const { start, end } = rangeOf(hardLinksDir);
  if (start === end) return Buffer.from(records);
  return Buffer.concat([records.subarray(0, offsets[start - 1]), records.subarray(offsets[end])]);
}
