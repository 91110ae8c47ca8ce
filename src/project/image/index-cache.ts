/**
 * Remembers the index of each verified image layer. The cache only saves time: a file that is missing, damaged or another
 * user's counts as absent. Names and limits are checked after it, and contents when they are sent.
 */
import { createHash } from 'node:crypto';
import { appendFileSync, lstatSync, readdirSync, readFileSync, renameSync, rmSync, utimesSync } from 'node:fs';
import { join } from 'node:path';
import { orElse, quietly } from '../../base/files.ts';
import { removeUnused, withNewFile } from '../pack/digest-cache.ts';
import { readPart } from './bytes.ts';
import type { ImageLayer } from './choose-image.ts';
import type { IndexEntry } from './layer-index.ts';

const format = 'claudecluster image layer 4';
const checksumBytes = 32;
const cacheBytesMax = 128 * 1024 ** 2;
/** Hashing a layer of this size takes a few milliseconds, so its bytes are part of its key. */
const hashedBytesMax = 4 * 1024 ** 2;
/** An index is written in lines of so many entries, so that it is never one large string. */
const lineEntries = 500;

/** The methods never throw. */
export interface CachedIndex {
  load(): IndexEntry[] | null;
  save(entries: IndexEntry[]): void;
  forget(): void;
}

/** `dir` is null for a cache that keeps nothing. Throws errno errors. */
export function openCachedIndex(dir: string | null, layer: ImageLayer): CachedIndex {
  if (dir === null) return { load: () => null, save() {}, forget() {} };
  const key = createHash('sha256')
    .update(`${format} ${layer.diffId} ${layer.digest} ${layer.size}\n`)
    .update(layer.size <= hashedBytesMax ? readPart(layer) : '')
    .digest('hex');
  const file = join(dir, key);
  return {
    load: () => orElse(() => readIndex(file, key), null),
    save: (entries) =>
      quietly(() => {
        withNewFile(file, Buffer.alloc(0), (created) => {
          writeIndex(created, key, entries);
          renameSync(created, file);
        });
        removeUnused(dir, lstatSync(file).mtimeMs);
        removeOldest(dir);
      }),
    forget: () => quietly(() => rmSync(file)),
  };
}

/** The checksum at the end covers the key, so the index of another layer counts as damaged. */
function writeIndex(file: string, key: string, entries: IndexEntry[]): void {
  const checksum = createHash('sha256').update(key);
  for (let at = 0; at < entries.length; at += lineEntries) {
    const line = Buffer.from(`${JSON.stringify(entries.slice(at, at + lineEntries))}\n`, 'latin1');
    checksum.update(line);
    appendFileSync(file, line);
  }
  appendFileSync(file, checksum.digest());
}

function readIndex(file: string, key: string): IndexEntry[] | null {
  const stats = lstatSync(file);
  if (!stats.isFile() || stats.size > cacheBytesMax || stats.uid !== (process.getuid?.() ?? stats.uid)) return null;
  const bytes = readFileSync(file);
  const lines = bytes.subarray(0, -checksumBytes);
  const checksum = createHash('sha256').update(key).update(lines).digest();
  if (!checksum.equals(bytes.subarray(-checksumBytes))) return null;
  const entries: IndexEntry[] = [];
  for (let at = 0; at < lines.length;) {
    const end = lines.indexOf('\n', at);
    entries.push(...JSON.parse(lines.toString('latin1', at, end)));
    at = end + 1;
  }
  // The time says when the index was last used.
  quietly(() => utimesSync(file, new Date(), new Date()));
  return entries;
}

function removeOldest(dir: string): void {
  const files = readdirSync(dir).map((name) => ({ path: join(dir, name), stats: lstatSync(join(dir, name)) }));
  let totalBytes = 0;
  for (const { path, stats } of files.sort((one, other) => other.stats.mtimeMs - one.stats.mtimeMs)) {
    totalBytes += stats.size;
    if (totalBytes > cacheBytesMax) rmSync(path, { force: true });
  }
}
