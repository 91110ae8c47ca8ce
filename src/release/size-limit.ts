/** Adds up a release before it is copied or unpacked, so that one above `pushBytesMax` is refused at once. */
import { ClusterError } from '../errors.ts';
import { entryBytes } from './disk-space.ts';
import { printable } from './tree-hash.js';

const namedMax = 5;

export function sizeText(bytes: number): string {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${Number((bytes / 1024 ** power).toFixed(1))} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
}

export interface SizeLimit {
  /** Counts a file, link or directory as a node does. */
  add(path: string, sizeBytes: number): void;
  /** Throws ClusterError 'release-invalid' with the largest files, if the sum exceeds the limit. */
  check(): void;
}

/** `subject` and `remedy` are for the error. */
export function createSizeLimit(bytesMax: number, subject: string, remedy: string): SizeLimit {
  const largest: { path: string; sizeBytes: number }[] = [];
  let [totalBytes, entries] = [0, 0];
  const check = (): void => {
    if (totalBytes <= bytesMax) return;
    const files = largest.map(({ path, sizeBytes }) => `${sizeText(sizeBytes)}  ${printable(Buffer.from(path))}`);
    const sum = `at least ${sizeText(totalBytes)} in ${entries} files and directories, each counted as 4 KiB or more`;
    throw new ClusterError('release-invalid', `${subject} is too large for a release`, {
      seen: [sum, ...files].join('\n'),
      wanted: `at most ${sizeText(bytesMax)} (pushBytesMax)`,
      next: `${remedy}, or raise pushBytesMax on the nodes (\`services check\` takes it as --push-bytes-max)`,
    });
  };
  return {
    add(path, sizeBytes) {
      totalBytes += Math.max(sizeBytes, entryBytes);
      entries += 1;
      if (sizeBytes > (largest[namedMax - 1]?.sizeBytes ?? entryBytes)) {
        largest.push({ path: path.slice(0, 200), sizeBytes });
        largest.sort((one, other) => other.sizeBytes - one.sizeBytes).splice(namedMax);
      }
      // The number of entries alone can exceed the limit. Then a longer search would only cost time and memory.
      if (entries * entryBytes > bytesMax) check();
    },
    check,
  };
}
