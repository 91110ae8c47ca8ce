/** Reads a part of a file from its start to its end, and decompresses it on the way. */
import { readSync } from 'node:fs';
import { pipeline, Readable, type Transform } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import zlib from 'node:zlib';
import { openFile } from '../../base/open-file.ts';
import { ClusterError } from '../../errors.ts';
import { chunkBytes } from '../../release/tree-hash.js';
import { damagedImage } from './limits.ts';

export interface Extent {
  /** For messages. */
  name: string;
  file: string;
  start: number;
  size: number;
}

export type OnChunk = (chunk: Buffer) => void;

export interface ByteReader {
  name: string;
  position: number;
  /** Moves on by `length` bytes, and returns their number, which is less only at the end. */
  advance(length: number, onChunk?: OnChunk): Promise<number>;
  close(): Promise<void>;
}

/** Returns fewer bytes at the end of the extent. Throws errno errors. */
export function readPart({ file, start, size }: Extent, from = 0, length = size): Buffer {
  const bytes = Buffer.allocUnsafe(Math.max(0, Math.min(length, size - from)));
  using opened = openFile(file, 'r');
  return bytes.subarray(0, readSync(opened.fd, bytes, 0, bytes.length, start + from));
}

const magics = { gzip: /^1f8b08/, zstd: /^(28b52ffd|5.2a4d18)/, xz: /^fd377a585a00/, bzip2: /^425a683.314159/ };

/** The first bytes decide, because `docker save` has no media types. Returns null if it is not compressed. */
export function compressionOf(extent: Extent): string | null {
  const head = readPart(extent, 0, 8).toString('hex');
  return Object.entries(magics).find(([, magic]) => magic.test(head))?.[0] ?? null;
}

function createDecompressor(name: string, compression: string): Transform {
  const options = { chunkSize: chunkBytes };
  if (compression === 'gzip') return zlib.createGunzip(options);
  if (compression === 'zstd') return zlib.createZstdDecompress(options);
  const message = `${name} is compressed with ${compression}, which Node.js ${process.versions.node} cannot read`;
  throw new ClusterError('release-invalid', message, { next: 'export the image with gzip or without compression' });
}

async function* storedChunks(extent: Extent, onStored?: OnChunk): AsyncGenerator<Buffer, void> {
  for (let at = 0; at < extent.size; at += chunkBytes) {
    const chunk = readPart(extent, at, chunkBytes);
    onStored?.(chunk);
    yield chunk;
    // Signals and the progress line need a turn.
    await nextTurn();
  }
}

/** The length of the zstd frame that begins at `start` (RFC 8878). Throws a RangeError if a header is incomplete. */
function zstdFrameBytes(extent: Extent, start: number): number {
  const head = readPart(extent, start, 8);
  const isSkippable = head.readUInt8() !== 0x28;
  if (isSkippable) return 8 + head.readUInt32LE(4);
  const flags = head.readUInt8(4);
  const windowBytes = flags & 0x20 ? 0 : 1;
  const dictionaryBytes = [0, 1, 2, 4][flags & 3] ?? 0;
  const sizeBytes = [1 - windowBytes, 2, 4, 8][flags >> 6] ?? 0;
  const checksumBytes = flags & 4;
  for (let length = 5 + windowBytes + dictionaryBytes + sizeBytes; ;) {
    const block = readPart(extent, start + length, 3).readUIntLE(0, 3);
    // An interrupted download may end in zeros, which would be countless empty blocks.
    if (block === 0 && readPart(extent, start + length, 64).every((byte) => byte === 0)) throw new RangeError('zeros');
    const repeatsOneByte = (block & 6) === 2;
    length += 3 + (repeatsOneByte ? 1 : block >> 3);
    if (block & 1) return length + checksumBytes;
  }
}

async function* plainChunks(extent: Extent, onStored?: OnChunk): AsyncGenerator<Buffer, void> {
  const compression = compressionOf(extent);
  if (compression === null) return yield* storedChunks(extent, onStored);
  // Node.js stops after one frame of zstd, and Podman's zstd:chunked has one for each file.
  for (let at = 0; at < extent.size;) {
    const decompressor = createDecompressor(extent.name, compression);
    try {
      const size = compression === 'zstd' ? zstdFrameBytes(extent, at) : extent.size;
      if (at + size > extent.size) throw new RangeError('an incomplete frame');
      const stored = storedChunks({ ...extent, start: extent.start + at, size }, onStored);
      yield* pipeline(Readable.from(stored, { highWaterMark: 1 }), decompressor, () => {});
      at += size;
    } catch (thrown) {
      if (thrown instanceof Error && 'syscall' in thrown) throw thrown;
      throw damagedImage(`${extent.name} is truncated, or is not valid ${compression}`);
    }
  }
}

/** The listeners see every byte before and after decompression. Reading throws ClusterError 'release-invalid' or errno errors. */
export function openStream(extent: Extent, listeners: { onStored?: OnChunk; onPlain?: OnChunk } = {}): ByteReader {
  const chunks = plainChunks(extent, listeners.onStored);
  let rest: Buffer = Buffer.alloc(0);
  return {
    name: extent.name,
    position: 0,
    async advance(length, onChunk) {
      let count = 0;
      while (count < length) {
        if (rest.length === 0) {
          const next = await chunks.next();
          if (next.done) break;
          rest = next.value;
          listeners.onPlain?.(rest);
        }
        const chunk = rest.subarray(0, length - count);
        rest = rest.subarray(chunk.length);
        count += chunk.length;
        onChunk?.(chunk);
      }
      this.position += count;
      return count;
    },
    close: async () => void (await chunks.return()),
  };
}

/** For an extent without compression. It does not read the bytes that it skips. */
export function openSeekable(extent: Extent): ByteReader {
  return {
    name: extent.name,
    position: 0,
    async advance(length, onChunk) {
      const size = Math.min(length, extent.size - this.position);
      const part = { ...extent, start: extent.start + this.position, size };
      if (onChunk) for await (const chunk of storedChunks(part)) onChunk(chunk);
      this.position += size;
      return size;
    },
    close: async () => {},
  };
}
