/**
 * Reads and repairs the bbolt database of a stopped etcd member, where etcd's own tools cannot: its applied log index,
 * its members, and the cluster that it belongs to.
 */
import { createReadStream, fsyncSync, readSync, writeSync } from 'node:fs';
import { openFile } from '../../base/open-file.ts';

/** The size of a page header, and of the header of an inline bucket. */
const headerBytes = 16;
const elementBytes = 16;
const kinds = { branch: 0x01, leaf: 0x02 };
const metaMagic = 0xed0cdaed;
/** How many bytes of a page `hasMetaMagic` needs. */
export const metaMagicEnd = headerBytes + 4;

/** Returns whether these bytes start a bbolt meta page, as the first bytes of every etcd database and snapshot do. */
export function hasMetaMagic(page: Buffer): boolean {
  return page.length >= metaMagicEnd && page.readUInt32LE(headerBytes) === metaMagic;
}

interface OpenDatabase {
  fd: number;
  pageBytes: number;
  /** The offset of the root page, which lists all buckets. */
  root: number;
}

/**
 * Returns the index of the last log entry applied to the database. Throws errno errors, or an Error for an invalid
 * database.
 */
export function appliedIndexOf(file: string): number {
  return withDatabase(file, 'r', (db) => {
    const bucket = bucketIn(db, 'meta');
    const value = bucket === null ? null : find(db, bucket, 'consistent_index');
    if (value === null) throw new Error(`${file} does not record its applied log index`);
    return Number(read(db.fd, value.at, 8).readBigUInt64BE());
  });
}

/**
 * Removes all current and former members from the database; etcd rebuilds them from its log at startup. `snapshot
 * restore` of 3.4 leaves the old members in place, and 3.6 would trust them. Returns whether there were any. Throws
 * like `appliedIndexOf`.
 */
export function clearMembers(file: string): boolean {
  return withDatabase(file, 'r+', (db) => {
    let hadMembers = false;
    for (const name of ['members', 'members_removed']) {
      const page = bucketIn(db, name);
      if (page === null) continue;
      hadMembers ||= read(db.fd, page, headerBytes).readUInt16LE(10) > 0;
      // Write an empty leaf. Its child pages become unreachable, and etcd frees them when it opens the file.
      const empty = Buffer.alloc(4);
      empty.writeUInt16LE(kinds.leaf, 0);
      writeSync(db.fd, empty, 0, empty.length, page + 8);
    }
    fsyncSync(db.fd);
    return hadMembers;
  });
}

function withDatabase<T>(file: string, flags: 'r' | 'r+', work: (db: OpenDatabase) => T): T {
  using opened = openFile(file, flags);
  return work(openDatabase(opened.fd, file));
}

/** bbolt alternates between two meta pages. The newer intact one is valid. */
function openDatabase(fd: number, file: string): OpenDatabase {
  const first = metaAt(fd, 0);
  // If the first meta page is torn, the page size is unknown, so try the common sizes.
  const second = [first?.pageBytes ?? 4096, 16_384, 65_536].map((bytes) => metaAt(fd, bytes));
  const metas = [first, ...second].flatMap((meta) => (meta === null ? [] : [meta]));
  const [latest] = metas.toSorted((one, other) => Number(other.transaction - one.transaction));
  if (latest === undefined) throw new Error(`${file} is not an etcd database`);
  return { fd, pageBytes: latest.pageBytes, root: latest.root * latest.pageBytes };
}

function metaAt(fd: number, at: number): { pageBytes: number; root: number; transaction: bigint } | null {
  const page = read(fd, at, headerBytes + 64);
  const meta = page.subarray(headerBytes);
  if (!hasMetaMagic(page) || meta.readBigUInt64LE(56) !== fnv1a(meta.subarray(0, 56))) return null;
  return {
    pageBytes: meta.readUInt32LE(8),
    root: Number(meta.readBigUInt64LE(16)),
    transaction: meta.readBigUInt64LE(48),
  };
}

function fnv1a(bytes: Uint8Array): bigint {
  let hash = 0xcbf29ce484222325n;
  for (const byte of bytes) hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n);
  return hash;
}

/** Bytes past the end of the file read as zeros. */
function read(fd: number, at: number, bytes: number): Buffer {
  const buffer = Buffer.alloc(bytes);
  readSync(fd, buffer, 0, bytes, at);
  return buffer;
}

/** Returns the offset of a bucket's page, or null if the bucket does not exist. A small bucket is stored inline. */
function bucketIn(db: OpenDatabase, name: string): number | null {
  const value = find(db, db.root, name);
  if (value === null) return null;
  const page = Number(read(db.fd, value.at, 8).readBigUInt64LE());
  return page === 0 ? value.at + headerBytes : page * db.pageBytes;
}

/** Returns the offset of the value of `key` in the tree whose root page is at `pageAt`. */
function find(db: OpenDatabase, pageAt: number, key: string): { at: number } | null {
  const header = read(db.fd, pageAt, headerBytes);
  const [kind, count] = [header.readUInt16LE(8), header.readUInt16LE(10)];
  const elements = read(db.fd, pageAt + headerBytes, count * elementBytes);
  let below: number | null = null;
  for (let index = 0; index < count; index += 1) {
    const element = elements.subarray(index * elementBytes);
    const at = pageAt + headerBytes + index * elementBytes;
    if (kind === kinds.branch) {
      const order = Buffer.compare(
        read(db.fd, at + element.readUInt32LE(0), element.readUInt32LE(4)),
        Buffer.from(key),
      );
      if (below !== null && order > 0) break;
      below = Number(element.readBigUInt64LE(8));
    } else {
      const [keyAt, keyBytes] = [at + element.readUInt32LE(4), element.readUInt32LE(8)];
      if (read(db.fd, keyAt, keyBytes).toString() === key) return { at: keyAt + keyBytes };
    }
  }
  return below === null ? null : find(db, below * db.pageBytes, key);
}

/** The overlap between chunks. It is longer than any match. */
const overlap = 400;

export interface DatabaseOrigin {
  /** The creation times of the cluster. Two clusters may share an id. */
  created: string[];
  /** The ids of its initialisation and recoveries, where they have one. */
  foundings: string[];
}

/**
 * Scans a database for the records of a cluster; bbolt stores values verbatim. Returns null if the database belongs to
 * another cluster. Throws errno errors.
 */
export async function readDatabaseOrigin(file: string, clusterId: string): Promise<DatabaseOrigin | null> {
  const value = new RegExp(`"clusterId":"${clusterId}","createdAt":"([^"]*)"(?:,"founding":"([0-9a-f-]+)")?`, 'g');
  const [created, foundings] = [new Set<string>(), new Set<string>()];
  let held = '';
  for await (const chunk of createReadStream(file, { highWaterMark: 1 << 20, encoding: 'latin1' })) {
    held += chunk as string;
    for (const [, at = '', founding] of held.matchAll(value)) {
      created.add(at);
      if (founding !== undefined) foundings.add(founding);
    }
    held = held.slice(-overlap);
  }
  return created.size === 0 ? null : { created: [...created], foundings: [...foundings] };
}
