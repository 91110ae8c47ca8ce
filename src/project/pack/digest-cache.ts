/**
 * Remembers the digests of a project's files between commands, as git's index does. The cache only saves time: a file
 * that is missing, damaged or unwritable counts as empty, and of two concurrent commands the last writer wins.
 */
import { createHash, randomUUID } from 'node:crypto';
import {
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  type Stats,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { quietly } from '../../base/files.ts';
import { userCache } from '../../base/user-cache.ts';
import { pathBelow } from '../manifest/project.ts';
import { type Draft, isListed, type ListedFile } from './draft.ts';

/** The checksum covers it, so a file of another format counts as damaged. */
const format = 'claudecluster digests 3\n';
const checksumBytes = 32;
/**
 * A row has size, mtime, ctime and inode as doubles, the digest, two lengths, the path, and the traits as JSON. With JSON
 * for all of it, 100,000 files would need 70 MB more memory.
 */
const [digestAt, lengthsAt, pathAt] = [32, 64, 68];
const unusedMaxMs = 30 * 24 * 3_600_000;
/** FAT's times are this coarse. */
const coarsestTickMs = 2_000;

export interface DigestCache {
  /** Sets the digest and the traits of each file that is as it was when it was hashed. Call it first. */
  recall(entries: Draft['entries']): void;
  /**
   * Call it after listing and before reading. It returns whether a file was last changed before the present tick of its
   * file system's clock. Any other file can change again and keep its times, so its digest must not be saved.
   */
  readClock(listed: ListedFile[]): (file: ListedFile) => boolean;
  /** Replaces the content with the recalled files and the hashed ones, if that changes much of it. */
  save(recalled: ListedFile[], hashed: ListedFile[]): void;
}

/** Returns null if the environment names no place for caches. */
export function cacheDirectory(env: NodeJS.ProcessEnv, platform = process.platform): string | null {
  const dir = userCache(env, platform);
  return dir && join(dir, 'digests');
}

/** Like `realpath`, for a path whose end may not exist yet. */
const realPlace = (path: string): string =>
  existsSync(path) || dirname(path) === path ? realpathSync(path) : join(realPlace(dirname(path)), basename(path));

const checksumOf = (rows: Buffer): Buffer => createHash('sha256').update(format).update(rows).digest();

function readRows(file: string): Buffer {
  const bytes = lstatSync(file).isFile() ? readFileSync(file) : Buffer.alloc(0);
  const rows = bytes.subarray(checksumBytes);
  return checksumOf(rows).equals(bytes.subarray(0, checksumBytes)) ? rows : Buffer.alloc(0);
}

/** Returns the number of rows. */
function recallRows(rows: Buffer, entries: Draft['entries']): number {
  let count = 0;
  for (let at = 0, end = 0; at < rows.length; at = end) {
    const traitsAt = at + pathAt + rows.readUInt16LE(at + lengthsAt);
    end = traitsAt + rows.readUInt16LE(at + lengthsAt + 2);
    count += 1;
    const file = entries.get(rows.toString('utf8', at + pathAt, traitsAt));
    const isSame =
      file !== undefined &&
      isListed(file) &&
      rows.readDoubleLE(at) === file.sizeBytes &&
      rows.readDoubleLE(at + 8) === file.mtimeMs &&
      rows.readDoubleLE(at + 16) === file.ctimeMs &&
      rows.readDoubleLE(at + 24) === file.ino;
    if (!isSame) continue;
    if (end > traitsAt) file.traits = JSON.parse(rows.toString('utf8', traitsAt, end));
    file.digest = rows.toString('hex', at + digestAt, at + lengthsAt);
  }
  return count;
}

/** Returns the content of a cache file. */
function encodeRows(files: ListedFile[]): Buffer {
  const textOf = ({ traits }: ListedFile): string => (traits === undefined ? '' : JSON.stringify(traits));
  const bytes = Buffer.allocUnsafe(
    files.reduce((sum, file) => sum + pathAt + Buffer.byteLength(file.path) + textOf(file).length, checksumBytes),
  );
  let at = checksumBytes;
  for (const file of files) {
    bytes.writeDoubleLE(file.sizeBytes, at);
    bytes.writeDoubleLE(file.mtimeMs, at + 8);
    bytes.writeDoubleLE(file.ctimeMs, at + 16);
    bytes.writeDoubleLE(file.ino, at + 24);
    bytes.write(file.digest, at + digestAt, 'hex');
    const pathBytes = bytes.write(file.path, at + pathAt);
    const traitsBytes = file.traits === undefined ? 0 : bytes.write(textOf(file), at + pathAt + pathBytes);
    bytes.writeUInt16LE(traitsBytes, bytes.writeUInt16LE(pathBytes, at + lengthsAt));
    at += pathAt + pathBytes + traitsBytes;
  }
  checksumOf(bytes.subarray(checksumBytes)).copy(bytes);
  return bytes;
}

/** Creates a file beside `file` for the time of `use`. Throws errno errors. */
export function withNewFile(file: string, content: Buffer, use: (path: string) => void): void {
  const path = `${file}.${randomUUID()}`;
  try {
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
    writeFileSync(path, content, { flag: 'wx', mode: 0o600 });
    use(path);
  } finally {
    rmSync(path, { force: true });
  }
}

/** It also removes what an interrupted command has left. */
export function removeUnused(dir: string, nowMs: number): void {
  for (const path of readdirSync(dir).map((name) => join(dir, name))) {
    quietly(() => nowMs - lstatSync(path).mtimeMs > unusedMaxMs && rmSync(path));
  }
}

/**
 * git compares times with those of its index, which is on the project's file system. We write nothing there. If the
 * cache is on another one, whose clock may differ, the newest ctime of the project tells how far that clock has come.
 */
function isBefore(probe: Stats | undefined, listed: ListedFile[]): (file: ListedFile) => boolean {
  if (probe === undefined) return () => false;
  const newestMs = new Map([[probe.dev, probe.ctimeMs]]);
  for (const { dev, ctimeMs } of listed) newestMs.set(dev, Math.max(ctimeMs, newestMs.get(dev) ?? 0));
  return ({ dev, mtimeMs, ctimeMs }) => {
    const changedMs = Math.max(ctimeMs, mtimeMs % 1000 === 0 ? mtimeMs + coarsestTickMs : mtimeMs);
    return changedMs < Math.min(probe.ctimeMs, newestMs.get(dev) ?? 0);
  };
}

/**
 * Never throws, and neither do the methods.
 * @param root the real path of the project
 * @param dir null for a cache that keeps nothing
 */
export function openDigestCache(root: string, dir: string | null): DigestCache {
  let file: string | undefined;
  let rowCount = 0;
  quietly(() => {
    // CI jobs often keep their caches in the project, where this one would become part of the release.
    if (dir === null || pathBelow(root, realPlace(dir)) !== null) return;
    file = join(dir, createHash('sha256').update(root).digest('hex').slice(0, 32));
  });
  const onFile = (action: (path: string) => void): void => quietly(() => file !== undefined && action(file));
  return {
    recall: (entries) =>
      onFile((path) => {
        rowCount = recallRows(readRows(path), entries);
      }),
    readClock(listed) {
      let probe: Stats | undefined;
      onFile((path) =>
        withNewFile(path, Buffer.alloc(0), (created) => {
          probe = lstatSync(created);
        }),
      );
      return isBefore(probe, listed);
    },
    save: (recalled, hashed) =>
      onFile((path) => {
        // Hashing a few small files again costs less than writing all rows.
        const changedRows = hashed.reduce((sum, one) => sum + 1 + one.sizeBytes / 16_384, rowCount - recalled.length);
        if (changedRows <= rowCount / 100) {
          // The time says when the cache was last used.
          utimesSync(path, new Date(), new Date());
          return;
        }
        // The checksum reveals a file that a power cut has torn, so it needs no fsync.
        withNewFile(path, encodeRows(recalled.concat(hashed)), (created) => renameSync(created, path));
        removeUnused(dirname(path), lstatSync(path).mtimeMs);
      }),
  };
}
