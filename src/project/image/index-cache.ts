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

const format = 'claudecluster image layer 5';
const checksumBytes = 32;
const cacheBytesMax = 128 * 1024 ** 2;
/** Hashing a layer of this size takes a few milliseconds, so its bytes are part of its form. */
const hashedBytesMax = 4 * 1024 ** 2;
/** An index is written in lines of so many entries, so that it is never one large string. */
const lineEntries = 500;

/** The methods never throw. */
export interface CachedIndex {
  load(): IndexEntry[] | null;
  save(entries: IndexEntry[]): void;
  forget(): void;
}

/**
 * The index of a layer that is stored counts only if it was made from the same form, such as its compression. An omitted
 * layer has nothing to verify. Throws errno errors.
 * @param dir null for a cache that keeps nothing
 */
export function openCachedIndex(dir: string | null, layer: ImageLayer): CachedIndex {
  if (dir === null) return { load: () => null, save() {}, forget() {} };
  const key = createHash('sha256').update(`${format} ${layer.diffId}`).digest('hex');
  const form = formOf(layer);
  const file = join(dir, key);
  return {
    load: () => orElse(() => readIndex(file, key, form), null),
    save: (entries) =>
      quietly(() => {
        withNewFile(file, Buffer.alloc(0), (created) => {
          writeIndex(created, key, form, entries);
          renameSync(created, file);
        });
        removeUnused(dir, lstatSync(file).mtimeMs);
        removeOldest(dir);
      }),
    forget: () => quietly(() => rmSync(file)),
  };
}

function formOf({ digest, stored }: ImageLayer): string | null {
  if (stored === null) return null;
  const hash = createHash('sha256').update(`${digest} ${stored.size}\n`);
  return hash.update(stored.size <= hashedBytesMax ? readPart(stored) : '').digest('hex');
}

/** The first line is the form. The checksum at the end covers the key, so the index of another layer counts as damaged. */
function writeIndex(file: string, key: string, form: string | null, entries: IndexEntry[]): void {
  const checksum = createHash('sha256').update(key);
  const append = (value: unknown): void => {
    const line = Buffer.from(`${JSON.stringify(value)}\n`, 'latin1');
    checksum.update(line);
    appendFileSync(file, line);
  };
  append(form);
  for (let at = 0; at < entries.length; at += lineEntries) append(entries.slice(at, at + lineEntries));
  appendFileSync(file, checksum.digest());
}

function readIndex(file: string, key: string, form: string | null): IndexEntry[] | null {
  const stats = lstatSync(file);
  if (!stats.isFile() || stats.size > cacheBytesMax || stats.uid !== (process.getuid?.() ?? stats.uid)) return null;
  const bytes = readFileSync(file);
  const lines = bytes.subarray(0, -checksumBytes);
  const checksum = createHash('sha256').update(key).update(lines).digest();
  if (!checksum.equals(bytes.subarray(-checksumBytes))) return null;
  const formEnd = lines.indexOf('\n');
  if (form !== null && form !== JSON.parse(lines.toString('latin1', 0, formEnd))) return null;
  const entries: IndexEntry[] = [];
  for (let at = formEnd + 1; at < lines.length;) {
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
