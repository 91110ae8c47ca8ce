/** Bounds the time and the memory that an image can cost. docs/reference/image-rules.md states these limits. */
import { ClusterError } from '../../errors.ts';
import { sizeText } from '../../release/size-limit.ts';

/** Docker itself ends at 127. */
export const imageLayersMax = 256;
/** Of a manifest, a configuration, /etc/passwd and /etc/group. */
export const documentBytesMax = 4 * 1024 ** 2;
export const entriesMax = 500_000;
const nameBytesMax = 64 * 1024 ** 2;

/** Later layers replace and delete files, so all layers together may be larger than the release. */
export const unpackedBytesMax = (releaseBytesMax: number): number => 2 * releaseBytesMax;

export const shrinkAdvice = 'make the image smaller, for example with a multi-stage build';

export function tooLarge(seen: string, wanted: string): ClusterError {
  return new ClusterError('release-invalid', 'the image is too large', { seen, wanted, next: shrinkAdvice });
}

export function damagedImage(seen: string): ClusterError {
  const next = 'build or export the image again';
  return new ClusterError('release-invalid', `the image is damaged: ${seen}`, { next });
}

/** Counts an entry of a layer, with its headers. Throws ClusterError 'release-invalid' at a limit. */
export type CountEntry = (bytes: number, nameBytes: number) => void;

export function createEntryCounter(releaseBytesMax: number): CountEntry {
  const bytesMax = unpackedBytesMax(releaseBytesMax);
  const sums = { entries: 0, bytes: 0, nameBytes: 0 };
  return (bytes, nameBytes) => {
    sums.entries += 1;
    sums.bytes += bytes;
    sums.nameBytes += nameBytes;
    if (bytes > releaseBytesMax)
      throw tooLarge(`a file of ${sizeText(bytes)}`, `at most ${sizeText(releaseBytesMax)} (pushBytesMax)`);
    if (sums.bytes > bytesMax)
      throw tooLarge(
        `at least ${sizeText(sums.bytes)} in all layers`,
        `at most ${sizeText(bytesMax)} (twice pushBytesMax)`,
      );
    if (sums.entries > entriesMax)
      throw tooLarge(`more than ${entriesMax} files, directories and links`, `at most ${entriesMax} in all layers`);
    checkPathBytes(sums.nameBytes);
  };
}

/** Takes the length of all paths and targets together. Throws ClusterError 'release-invalid'. */
export function checkPathBytes(bytes: number): void {
  if (bytes > nameBytesMax) throw tooLarge('too many long paths', `at most ${sizeText(nameBytesMax)} of paths in all`);
}
