/**
 * Lists the entries of a tar file with their offsets. The library behind release/archive-readers.ts tells no offsets,
 * cannot skip contents, and loses names that are not UTF-8.
 */
import { ClusterError } from '../../errors.ts';
import { shownPath } from '../../release/list.ts';
import type { ByteReader } from './bytes.ts';
import { damagedImage } from './limits.ts';

export interface TarEntry {
  /** As written, with one character for each byte, like `target`. */
  path: string;
  /** 'special' is a device or a pipe. */
  kind: 'file' | 'executable' | 'dir' | 'link' | 'hardlink' | 'special';
  target: string;
  /** Where the content begins. */
  offset: number;
  size: number;
  /** A file that its owner cannot write. */
  isReadOnly?: true;
}

const blockBytes = 512;
/** Of the long names and the attributes of one entry. */
const extensionBytesMax = 1024 ** 2;
const kinds: Record<string, TarEntry['kind']> = {
  '': 'file',
  0: 'file',
  1: 'hardlink',
  2: 'link',
  3: 'special',
  4: 'special',
  5: 'dir',
  6: 'special',
  7: 'file',
};

function textAt(bytes: Buffer, at: number, length: number): string {
  const end = bytes.indexOf(0, at);
  return bytes.toString('latin1', at, end < 0 ? at + length : Math.min(end, at + length));
}

/** Large numbers are binary, and marked by their first bit. Returns NaN for an invalid one. */
function numberAt(header: Buffer, at: number, length: number): number {
  if (header[at] === 0x80) return Number(`0x${header.toString('hex', at + 1, at + length)}`);
  return Number(`0o0${textAt(header, at, length).trim()}`);
}

/** The checksum counts its own field as spaces. */
function hasValidChecksum(header: Buffer): boolean {
  let sum = 0;
  for (let at = 0; at < blockBytes; at += 1) sum += at >= 148 && at < 156 ? 0x20 : (header[at] ?? 0);
  return sum === numberAt(header, 148, 8);
}

export const isTarHeader = (header: Buffer): boolean => header.length === blockBytes && hasValidChecksum(header);

/** Each record is "LENGTH KEY=VALUE\n". Returns false if one is malformed. */
function addPaxRecords(bytes: Buffer, fields: Map<string, string>): boolean {
  for (let at = 0; at < bytes.length;) {
    const space = bytes.indexOf(' ', at);
    const equals = bytes.indexOf('=', space);
    const end = at + Number(bytes.toString('latin1', at, space));
    if (space < 0 || equals < 0 || equals >= end || bytes[end - 1] !== 0x0a) return false;
    fields.set(bytes.toString('latin1', space + 1, equals), bytes.toString('latin1', equals + 1, end - 1));
    at = end;
  }
  return true;
}

function entryOf(header: Buffer, fields: Map<string, string>, offset: number): TarEntry {
  const prefix = textAt(header, 257, 6) === 'ustar' ? textAt(header, 345, 155) : '';
  const path = fields.get('path') || `${prefix}${prefix && '/'}${textAt(header, 0, 100)}`;
  const kind = kinds[textAt(header, 156, 1)];
  if (kind === undefined || fields.has('GNU.sparse.major') || fields.has('GNU.sparse.size')) {
    throw new ClusterError(
      'release-invalid',
      `${shownPath(path)} in the image is a sparse file, or of an unknown type`,
      {
        next: 'build the image with docker, podman or buildah, or pack its layers without `tar --sparse`',
      },
    );
  }
  const target = fields.get('linkpath') || textAt(header, 157, 100);
  // As in Docker, only files have content, whatever the header says.
  if (kind !== 'file') return { path, kind, target, offset, size: 0 };
  if (path.endsWith('/')) return { path, kind: 'dir', target, offset, size: 0 };
  const size = Number(fields.get('size') || numberAt(header, 124, 12));
  const mode = numberAt(header, 100, 8);
  const file: TarEntry = { path, kind: mode & 0o111 ? 'executable' : 'file', target, offset, size };
  return mode & 0o200 ? file : { ...file, isReadOnly: true };
}

async function take(reader: ByteReader, length: number): Promise<Buffer> {
  const chunks: Buffer[] = [];
  await reader.advance(length, (chunk) => chunks.push(chunk));
  return Buffer.concat(chunks);
}

/** Returns null at the end. Some tools leave out the empty blocks there, and the last padding. */
async function readEntry(reader: ByteReader): Promise<TarEntry | null> {
  const invalid = (): ClusterError => damagedImage(`${reader.name} is truncated, or has an invalid tar header`);
  const fields = new Map<string, string>();
  const limit = reader.position + extensionBytesMax;
  for (;;) {
    await reader.advance(-reader.position & (blockBytes - 1));
    const header = await take(reader, blockBytes);
    if (fields.size === 0 && header.every((byte) => byte === 0)) return null;
    const size = numberAt(header, 124, 12);
    if (!isTarHeader(header) || Number.isNaN(size)) throw invalid();
    const type = textAt(header, 156, 1);
    if (!['x', 'g', 'L', 'K'].includes(type)) {
      const entry = entryOf(header, fields, reader.position);
      if (!Number.isSafeInteger(entry.size) || entry.size < 0) throw invalid();
      return entry;
    }
    if (reader.position + size > limit) throw invalid();
    const extension = await take(reader, size);
    if (type === 'L') fields.set('path', textAt(extension, 0, size));
    if (type === 'K') fields.set('linkpath', textAt(extension, 0, size));
    if (type === 'x' && !addPaxRecords(extension, fields)) throw invalid();
  }
}

/** The caller may read each entry's content from `reader`. Throws ClusterError 'release-invalid', and like the reader. */
export async function* tarEntries(reader: ByteReader): AsyncGenerator<TarEntry, void> {
  for (let entry = await readEntry(reader); entry !== null; entry = await readEntry(reader)) {
    yield entry;
    const unread = entry.offset + entry.size - reader.position;
    if ((await reader.advance(unread)) < unread)
      throw damagedImage(`${reader.name} is truncated in ${shownPath(entry.path)}`);
  }
}
