/** Remembers the digests and the bodies of recently served files, in bounded memory. */
import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import type { PublicFile } from './find.ts';

export type Encoding = 'gzip' | 'identity';

const digestsMax = 10_000;
const fileBytesMax: Record<Encoding, number> = { identity: 512 << 10, gzip: 8 << 20 };
/** The memory of zlib while it compresses one file. */
const compressorBytes = 256 << 10;
/** An entry's own cost, including the block that Node.js cuts a small buffer from. */
const entryBytes = 16 << 10;

interface Entry {
  body: Promise<Buffer>;
  bytes: number;
  borrowers: number;
}

async function hashFile(path: string): Promise<string> {
  const hash = createHash('sha256');
  for await (const chunk of createReadStream(path)) hash.update(chunk);
  return hash.digest('base64url').slice(0, 22);
}

/** Both maps have the least recently used entry first. */
export class FileCache {
  private readonly digests = new Map<string, Promise<string>>();
  private readonly bodies = new Map<string, Entry>();
  private freeBytes: number;

  constructor(bytesMax = 16 << 20) {
    this.freeBytes = bytesMax;
  }

  digestOf({ identity, path }: PublicFile): Promise<string> {
    const digest =
      this.digests.get(identity) ??
      hashFile(path).catch((thrown: unknown) => {
        this.digests.delete(identity);
        throw thrown;
      });
    this.digests.delete(identity);
    this.digests.set(identity, digest);
    if (this.digests.size > digestsMax) this.digests.delete(this.digests.keys().next().value ?? '');
    return digest;
  }

  /**
   * Lends the body to `use`. Returns false if it does not fit. A lent body is never evicted, so the bound includes the
   * responses that wait for slow clients. Throws errno errors.
   */
  async lend(file: PublicFile, encoding: Encoding, use: (body: Buffer) => Promise<void>): Promise<boolean> {
    const key = `${encoding} ${file.identity}`;
    const entry = this.bodies.get(key) ?? this.load(file, encoding);
    if (entry === null) return false;
    this.bodies.delete(key);
    this.bodies.set(key, entry);
    entry.borrowers += 1;
    try {
      const body = await entry.body;
      this.freeBytes += entry.bytes - (body.length + entryBytes);
      entry.bytes = body.length + entryBytes;
      await use(body);
      return true;
    } catch (thrown) {
      if (entry.borrowers === 1) this.evict(key, entry);
      throw thrown;
    } finally {
      entry.borrowers -= 1;
    }
  }

  private load({ path, sizeBytes }: PublicFile, encoding: Encoding): Entry | null {
    if (sizeBytes > fileBytesMax[encoding]) return null;
    const bytes = sizeBytes + (encoding === 'gzip' ? compressorBytes : entryBytes);
    for (const [key, entry] of this.bodies) {
      if (bytes <= this.freeBytes) break;
      if (entry.borrowers === 0) this.evict(key, entry);
    }
    if (bytes > this.freeBytes) return null;
    this.freeBytes -= bytes;
    const body = readFile(path).then((plain) => (encoding === 'gzip' ? promisify(gzip)(plain) : plain));
    return { body, bytes, borrowers: 0 };
  }

  private evict(key: string, { bytes }: Entry): void {
    this.bodies.delete(key);
    this.freeBytes += bytes;
  }
}
