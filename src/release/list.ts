/**
 * The release of a service as a list of its directories, links and files (design/releases.md). Root's programs use this
 * file, so it uses only Node.js builtins.
 *
 * The encoding is a header, the records that the tree's hash covers, the stamp, and one time for each record.
 */

import { createHash } from 'node:crypto';
import { ClusterError } from '../errors.ts';
import { serviceDepthMax } from './service-tree.ts';
import {
  checkServiceLinks,
  encodeRecords,
  hashPieces,
  hashRecords,
  printable,
  serviceStampFile,
  type TreeEntry,
  TreeError,
  type TreeHash,
} from './tree-hash.js';

export interface ListEntry extends Omit<TreeEntry, 'path'> {
  /** One character for each byte of the relative path, so that paths sort as bytes and can be keys. See `listPath`. */
  path: string;
  /** A file's modification time in seconds, which the hash does not cover. 0 until the leader assigns it. */
  mtimeS: number;
}

export interface ReleaseList {
  hash: string;
  /** Sorted by path, without the stamp. */
  entries: ListEntry[];
  /** The content of the stamp. */
  stamp: Buffer;
  /** The sum of the files' sizes. */
  totalBytes: number;
  /** The entries as the hash covers them. */
  records: Buffer;
}

/** With `start`, the content is the part of the file that begins at this byte. */
export type FilePlace = { file: string | Buffer; start?: number };
export type ContentPlace = { content: Buffer } | FilePlace;

/** A release that can be sent, wherever its contents are. */
export interface ReleaseSource {
  list: ReleaseList;
  /** If it exists, `locate` knows only the files that were passed to it. Throws ClusterError. */
  prepare?(files: ListEntry[]): Promise<void>;
  /** Returns the content of a file of the list, or the place on this disk that has it. */
  locate(entry: ListEntry): ContentPlace;
}

const magic = Buffer.from('claudecluster list 1\n');
const headerBytes = magic.length + 8;
export const timeBytes = 4;
const stampBytesMax = 64 * 1024;
/** The kernel's limits, less the room for the release's own directory. */
const [nameBytesMax, pathBytesMax, targetBytesMax] = [255, 3_900, 4_095];
const kinds: Record<number, ListEntry['kind']> = { 100: 'dir', 102: 'file', 108: 'link' };
const notAscii = /[\u0080-\uffff]/;

/** Converts a relative path with `/` to the form that a list has. */
export const listPath = (text: string): string => (notAscii.test(text) ? Buffer.from(text).toString('latin1') : text);

/** Formats a path of a list for people. */
export const shownPath = (path: string): string => printable(Buffer.from(path.slice(0, 200), 'latin1'));

/** The place of a path of a list in the directory `root`. */
export function pathIn(root: string, path: string): string | Buffer {
  return notAscii.test(path)
    ? Buffer.concat([Buffer.from(`${root}/`), Buffer.from(path, 'latin1')])
    : `${root}/${path}`;
}

function invalid(seen: string): ClusterError {
  const next = 'deploy it again';
  return new ClusterError('release-invalid', `invalid list of a release: ${seen}`, { seen, next });
}

/** Sorts the entries and names the release. Throws like `checkList`. */
export function createList(entries: ListEntry[], stampOf: (hash: string) => Buffer): ReleaseList {
  const records = encodeRecords(entries);
  const hash = hashRecords(records, 'service');
  const totalBytes = entries.reduce((sum, { size }) => sum + size, 0);
  return checkList({ hash, entries, stamp: stampOf(hash), totalBytes, records });
}

export const encodeList = ({ entries, records, stamp }: ReleaseList): Buffer =>
  joinList(records, stamp, encodeTimes(entries));

export function joinList(records: Buffer, stamp: Buffer, times: Buffer): Buffer {
  const lengths = Buffer.alloc(headerBytes - magic.length);
  lengths.writeUInt32BE(records.length, 0);
  lengths.writeUInt32BE(stamp.length, 4);
  return Buffer.concat([magic, lengths, records, stamp, times]);
}

const viewOf = ({ buffer, byteOffset, length }: Buffer): DataView => new DataView(buffer, byteOffset, length);

export function encodeTimes(entries: ListEntry[]): Buffer {
  const times = Buffer.alloc(entries.length * timeBytes);
  const view = viewOf(times);
  entries.forEach(({ mtimeS }, index) => {
    view.setUint32(index * timeBytes, mtimeS);
  });
  return times;
}

/** The positions of the entries below a directory, which follow each other in a list. `end` is exclusive. */
export function rangeBelow(entries: ListEntry[], dir: string): { start: number; end: number } {
  return findRange(entries.length, (index) => entries[index]?.path ?? '', dir);
}

function findRange(count: number, pathAt: (index: number) => string, dir: string): { start: number; end: number } {
  const firstFrom = (path: string): number => {
    let low = 0;
    for (let high = count; low < high;) {
      const middle = (low + high) >>> 1;
      if (pathAt(middle) < path) low = middle + 1;
      else high = middle;
    }
    return low;
  };
  // `0` is the character after the slash.
  return { start: firstFrom(`${dir}/`), end: firstFrom(`${dir}0`) };
}

/** The records of the entries below a directory. */
export function recordsBelow({ records }: ReleaseList, dir: string): Buffer {
  const { offsets, rangeOf } = indexRecords(records);
  const { start, end } = rangeOf(dir);
  return records.subarray(offsets[start], offsets[end]);
}

/** It includes the entries that were skipped or left out. */
export const countEntries = ({ records }: ReleaseList): number => indexRecords(records).offsets.length - 1;

/** Leaves out the entries below these directories. The other fields still describe the whole release. */
export function withoutContents(list: ReleaseList, dirs: string[]): ReleaseList {
  let { entries } = list;
  for (const dir of dirs) {
    const { start, end } = rangeBelow(entries, dir);
    entries = entries.slice(0, start).concat(entries.slice(end));
  }
  return { ...list, entries };
}

/**
 * Decodes the list of the release `hash`. A list from another process also needs `checkList`. Throws ClusterError
 * 'release-invalid', or 'verify-failed' if it has another hash.
 * @param skipped as in `withoutContents`, but their entries are never decoded
 */
export function decodeList(bytes: Buffer, hash: string, skipped: string[] = []): ReleaseList {
  if (bytes.length < headerBytes || !magic.equals(bytes.subarray(0, magic.length))) throw invalid('unknown format');
  const stampAt = headerBytes + bytes.readUInt32BE(magic.length);
  const timesAt = stampAt + bytes.readUInt32BE(magic.length + 4);
  if (timesAt > bytes.length || timesAt - stampAt > stampBytesMax) throw invalid('it is incomplete');
  const records = bytes.subarray(headerBytes, stampAt);
  const seen = hashRecords(records, 'service');
  if (seen !== hash) {
    const detail = { seen, wanted: hash, next: 'deploy it again' };
    throw new ClusterError('verify-failed', `the list does not match release ${hash.slice(0, 12)}`, detail);
  }
  const { offsets, totalBytes, rangeOf } = indexRecords(records);
  const count = offsets.length - 1;
  if (bytes.length - timesAt !== count * timeBytes) throw invalid('its times do not match its entries');
  const gaps = skipped.map(rangeOf).sort((one, other) => one.start - other.start);
  const entries: ListEntry[] = [];
  let next = 0;
  for (const { start, end } of [...gaps, { start: count, end: count }]) {
    const times = bytes.subarray(timesAt + next * timeBytes);
    decodeRecords(records.subarray(offsets[next], offsets[start]), times, entries);
    next = Math.max(next, end);
  }
  return { hash, entries, stamp: bytes.subarray(stampAt, timesAt), totalBytes, records };
}

/** A record has a kind, the length of its path and the path. A file adds mode, size and digest, and a link its target. */
const pathOffset = 5;
const digestOffset = 12;
const digestBytes = 32;
const sizeAt = (view: DataView, at: number): number => view.getUint32(at) * 2 ** 32 + view.getUint32(at + 4);

interface RecordIndex {
  /** Where each record begins, and where the last one ends. */
  offsets: Uint32Array;
  totalBytes: number;
  rangeOf(dir: string): { start: number; end: number };
}

/** Checks that the records are complete, without decoding them. */
export function indexRecords(records: Buffer): RecordIndex {
  const view = viewOf(records);
  const { length } = records;
  // The system provides only the pages that are written.
  const offsets = new Uint32Array(Math.floor(length / pathOffset) + 1);
  let count = 0;
  let totalBytes = 0;
  let at = 0;
  while (at < length) {
    const kind = kinds[view.getUint8(at)];
    if (kind === undefined) throw invalid('an entry has an unknown kind');
    at = afterText(view, at + 1, length);
    if (kind === 'link') at = afterText(view, at, length);
    const end = kind === 'file' ? at + digestOffset + digestBytes : at;
    if (end > length) throw invalid('an entry is incomplete');
    if (kind === 'file') totalBytes += sizeAt(view, at + 4);
    at = end;
    count += 1;
    offsets[count] = at;
  }
  const pathAt = (index: number): string => {
    const start = offsets[index] ?? 0;
    return records.toString('latin1', start + pathOffset, afterText(view, start + 1, length));
  };
  return { offsets: offsets.subarray(0, count + 1), totalBytes, rangeOf: (dir) => findRange(count, pathAt, dir) };
}

/** Yields the files of complete records without decoding their paths. */
export function* fileRecords(records: Buffer): Generator<{ size: number; content: string }, void> {
  const view = viewOf(records);
  for (const at of indexRecords(records).offsets.subarray(0, -1)) {
    if (kinds[view.getUint8(at)] !== 'file') continue;
    const modeAt = afterText(view, at + 1, records.length);
    const content = records.toString('hex', modeAt + digestOffset, modeAt + digestOffset + digestBytes);
    yield { size: sizeAt(view, modeAt + 4), content };
  }
}

/** Where the text ends whose length is at `at`. That is beyond `limit` if the text is incomplete. */
function afterText(view: DataView, at: number, limit: number): number {
  return at + 4 > limit ? limit + 1 : at + 4 + view.getUint32(at);
}

/** Appends the entries of complete records. */
function decodeRecords(records: Buffer, times: Buffer, entries: ListEntry[]): void {
  const view = viewOf(records);
  const timesView = viewOf(times);
  for (let at = 0, timeAt = 0; at < records.length; timeAt += timeBytes) {
    const kind = kinds[view.getUint8(at)] ?? 'dir';
    const pathEnd = at + pathOffset + view.getUint32(at + 1);
    const path = records.toString('latin1', at + pathOffset, pathEnd);
    const entry = { path, kind, mode: 0, size: 0, content: '', mtimeS: timesView.getUint32(timeAt) };
    if (kind === 'file') {
      at = pathEnd + digestOffset + digestBytes;
      entry.mode = view.getUint32(pathEnd);
      entry.size = sizeAt(view, pathEnd + 4);
      entry.content = records.toString('hex', at - digestBytes, at);
    } else if (kind === 'link') {
      at = pathEnd + 4 + view.getUint32(pathEnd);
      entry.content = records.toString('hex', pathEnd + 4, at);
    } else at = pathEnd;
    entries.push(entry);
  }
}

/**
 * Refuses a list that describes no tree, or one that root must not create. A matching hash does not prove this, because
 * the sender chose the hash. Throws ClusterError 'release-invalid'.
 */
export function checkList(list: ReleaseList): ReleaseList {
  const depths = new Map([['', 0]]);
  const links: { path: Buffer; kind: 'link'; target: Buffer }[] = [];
  let previous = '';
  for (const { path, kind, mode, size, content } of list.entries) {
    const refuse = (why: string): ClusterError => invalid(`${shownPath(path)} ${why}`);
    const slash = path.lastIndexOf('/');
    const name = path.slice(slash + 1);
    if (slash === 0 || name === '' || name === '.' || name === '..' || name.includes('\0'))
      throw refuse('is not a plain relative path');
    if (name.length > nameBytesMax || path.length > pathBytesMax) throw refuse('is too long');
    if (path <= previous) throw refuse('is listed twice or out of order');
    // Each directory has passed these checks, so they hold for the whole path.
    const depth = depths.get(slash < 0 ? '' : path.slice(0, slash));
    if (depth === undefined) throw refuse('is not in a listed directory');
    if (depth > serviceDepthMax) throw refuse('is nested too deeply');
    if (path === serviceStampFile) throw refuse('is reserved for the stamp');
    if ((mode & ~0o755) !== 0) throw refuse(`has the mode ${mode.toString(8)}`);
    if (!Number.isSafeInteger(size)) throw refuse('is too large');
    if (kind === 'dir') depths.set(path, depth + 1);
    if (kind === 'link') {
      const target = Buffer.from(content, 'hex');
      if (target.length === 0 || target.length > targetBytesMax || target.includes(0))
        throw refuse('has an invalid target');
      links.push({ path: Buffer.from(path, 'latin1'), kind, target });
    }
    previous = path;
  }
  try {
    checkServiceLinks(links);
  } catch (thrown) {
    throw thrown instanceof TreeError ? new ClusterError(thrown.code, thrown.message, thrown.detail, thrown) : thrown;
  }
  return list;
}

/** Returns a function that finds entries by path, without an index. The caller must ask in the order of a list. */
export function createCursor({ entries }: Pick<ReleaseList, 'entries'>): (path: string) => ListEntry | undefined {
  let at = 0;
  return (path) => {
    for (let entry = entries[at]; entry !== undefined; entry = entries[++at]) {
      if (entry.path === path) return entries[at++];
      if (entry.path > path) break;
    }
    return undefined;
  };
}

/** The list in the form that hashing a tree returns. */
export function treeOf({ hash, totalBytes, entries }: ReleaseList): TreeHash {
  return { hash, totalBytes, entries: entries.map((entry) => ({ ...entry, path: Buffer.from(entry.path, 'latin1') })) };
}

/** Yields the content of a file, and returns whether it is the listed one. Each piece replaces the last in `buffer`. */
export function* readListed(fd: number, entry: ListEntry, buffer: Buffer, from = 0): Generator<Buffer, boolean> {
  const hash = createHash('sha256');
  const size = yield* hashPieces(fd, hash, buffer, entry.size, from);
  return size === entry.size && hash.digest('hex') === entry.content;
}
