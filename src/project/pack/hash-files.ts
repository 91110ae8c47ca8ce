/** Gives each file of a draft its digest and its traits. It reads only the files that the cache does not know. */
import { createHash } from 'node:crypto';
import { fstatSync, openSync } from 'node:fs';
import { errno } from '../../base/files.ts';
import { ownDescriptor } from '../../base/open-file.ts';
import { sumBy } from '../../base/sum.ts';
import type { Progress } from '../../ports/transfer.ts';
import { chunkBytes, hashPieces, inSlices, toRead } from '../../release/tree-hash.js';
import type { DigestCache } from './digest-cache.ts';
import { type Draft, isListed, type ListedFile } from './draft.ts';
import { boundNodeMajor } from './module-abi.ts';
import { changedMeanwhile } from './select-files.ts';
import { findTraits } from './traits.ts';

/** Throws ClusterError 'refused' if a file changes meanwhile, or errno errors. */
export async function hashFiles(
  { root, entries }: Draft,
  cache: DigestCache,
  onProgress?: (progress: Progress) => void,
): Promise<void> {
  const listed = [...entries.values()].filter(isListed);
  cache.recall(entries);
  const recalled = listed.filter(({ digest }) => digest !== '');
  const unknown = listed.filter(({ digest }) => digest === '');
  const sizeOf = (files: ListedFile[]): number => sumBy(files, ({ sizeBytes }) => sizeBytes);
  const [filesTotal, bytesTotal] = [listed.length, sizeOf(listed)];
  let [files, bytes] = [recalled.length, sizeOf(recalled)];
  const report = (): void => onProgress?.({ files, filesTotal, bytes, bytesTotal });

  function* hashUnknown(): Generator<void, void> {
    const buffer = Buffer.allocUnsafe(chunkBytes);
    for (const file of unknown) {
      for (const pieceBytes of hashFile(root, file, buffer)) {
        bytes += pieceBytes;
        yield report();
      }
      files += 1;
      yield report();
    }
  }

  report();
  const isOld = unknown.length > 0 ? cache.readClock(listed) : () => false;
  await inSlices(hashUnknown());
  cache.save(recalled, unknown.filter(isOld));
}

function openListed(root: string, path: string): number {
  try {
    return openSync(`${root}/${path}`, toRead);
  } catch (thrown) {
    throw ['ENOENT', 'ENOTDIR', 'ELOOP'].includes(errno(thrown)) ? changedMeanwhile(path) : thrown;
  }
}

/** Sets the digest and the traits. Yields the size of each piece. */
function* hashFile(root: string, file: ListedFile, buffer: Buffer): Generator<number, void> {
  const { path, sizeBytes } = file;
  using opened = ownDescriptor(openListed(root, path));
  const before = fstatSync(opened.fd);
  if (!before.isFile()) throw changedMeanwhile(path);
  const hash = createHash('sha256');
  let readBytes = 0;
  for (const piece of hashPieces(opened.fd, hash, buffer, sizeBytes)) {
    if (readBytes === 0) file.traits = findTraits(path, piece);
    readBytes += piece.length;
    yield piece.length;
  }
  if (readBytes < sizeBytes) throw changedMeanwhile(path);
  const nodeMajor = path.endsWith('.node') ? boundNodeMajor(opened.fd) : undefined;
  if (nodeMajor !== undefined) file.traits = { ...file.traits, nodeMajor };
  // A new ctime between listing and reading is harmless: a hard link or an extended attribute causes one too.
  const { size, mtimeMs, ctimeMs, ino } = fstatSync(opened.fd);
  if (size !== sizeBytes || mtimeMs !== file.mtimeMs || ctimeMs !== before.ctimeMs) throw changedMeanwhile(path);
  // The cache must describe the file that was read.
  Object.assign(file, { digest: hash.digest('hex'), ctimeMs, ino });
}
