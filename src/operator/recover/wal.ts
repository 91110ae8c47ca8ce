/**
 * Recovers writes that are in an etcd member's write-ahead log but not in its database. Without quorum, etcd applies
 * only entries that it knows to be committed, yet the last writes before an outage may have been acknowledged. They are
 * appended to the log of the recovered cluster, which applies them.
 */
import { fsyncSync, readdirSync, readFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { openFile } from '../../base/open-file.ts';

const records = { entry: 2, state: 3, crc: 4 };
/** The entry type of a request, as opposed to a membership change. */
const normal = 0;
/** Fields of etcd's InternalRaftRequest that change keys and leases: put, delete_range, txn, lease_grant, lease_revoke. */
const writes = [4, 5, 6, 8, 9];
/** The request header. Requests in the etcd 2 format have none, and they only concern the former members. */
const headerField = 100;

export interface LogEntry {
  kind: number;
  term: number;
  index: number;
  data: Buffer;
}

interface Log {
  /** The file that etcd appends to. */
  file: string;
  entries: LogEntry[];
  /** The offset of the next record in that file, and the running checksum. */
  end: number;
  crc: number;
}

/**
 * Returns the writes that exist only in the log, in order. Throws errno errors, or an Error if the log does not reach
 * back to `applied`.
 * @param dir `member/wal`
 * @param applied the index of the last entry applied to the database
 */
export function writesAfter(dir: string, applied: number): LogEntry[] {
  const after = readLog(dir, applied).entries.filter(({ index }) => index > applied);
  const [first] = after;
  if (first !== undefined && first.index !== applied + 1) {
    throw new Error(`the log continues at index ${first.index}, but the database ends at ${applied}`);
  }
  return after.filter(({ kind, data }) => kind === normal && isWrite(data));
}

/** Appends entries to the log of an etcd member that has never started. Throws errno errors. */
export function appendWrites(dir: string, entries: readonly LogEntry[]): void {
  const log = readLog(dir, 0);
  const last = log.entries.at(-1);
  if (last === undefined) throw new Error(`the log in ${dir} has no entries`);
  let { crc } = log;
  const frames = entries.map(({ data }, number) => {
    const entry = encode([
      [1, normal],
      [2, last.term],
      [3, last.index + 1 + number],
      [4, data],
    ]);
    crc = crc32c(entry, crc);
    return frameOf(
      encode([
        [1, records.entry],
        [2, crc],
        [3, entry],
      ]),
    );
  });
  using file = openFile(log.file, 'r+');
  let at = log.end;
  for (const frame of frames) at += writeSync(file.fd, frame, 0, frame.length, at);
  fsyncSync(file.fd);
}

/** Reads from the last file that begins at or before `from`. Like etcd, it stops at a torn record. */
function readLog(dir: string, from: number): Log {
  const files = readdirSync(dir)
    .filter((name) => /^[0-9a-f]{16}-[0-9a-f]{16}\.wal$/.test(name))
    .sort();
  const beginsAt = (name: string): number => Number.parseInt(name.slice(17, 33), 16);
  const first = Math.max(
    0,
    files.findLastIndex((name) => beginsAt(name) <= from + 1),
  );
  const log: Log = { file: '', entries: [], end: 0, crc: 0 };
  for (const name of files.slice(first)) readFileInto(log, join(dir, name));
  if (log.file === '') throw new Error(`there is no log in ${dir}`);
  return log;
}

function readFileInto(log: Log, file: string): void {
  const bytes = readFileSync(file);
  Object.assign(log, { file, end: 0 });
  while (log.end + 8 <= bytes.length) {
    const size = bytes.readUIntLE(log.end, 6);
    const padding = bytes.readUInt8(log.end + 7);
    const next = log.end + 8 + size + (padding & 0x80 ? padding & 0x07 : 0);
    if (size === 0 || next > bytes.length) return;
    const record = decode(bytes.subarray(log.end + 8, log.end + 8 + size));
    const data = record.bytes.get(3) ?? Buffer.alloc(0);
    const [kind, crc] = [record.numbers.get(1), record.numbers.get(2) ?? 0];
    if (kind === records.crc) log.crc = crc;
    else {
      const sum = crc32c(data, log.crc);
      if (sum !== crc) return;
      log.crc = sum;
    }
    log.end = next;
    if (kind === records.entry) addEntry(log.entries, data);
  }
}

/** An entry replaces all entries from its index on, because a later leader overwrote them. */
function addEntry(entries: LogEntry[], bytes: Buffer): void {
  const { numbers, bytes: texts } = decode(bytes);
  const [kind = 0, term = 0, index = 0] = [1, 2, 3].map((field) => numbers.get(field));
  while ((entries.at(-1)?.index ?? -1) >= index) entries.pop();
  entries.push({ kind, term, index, data: texts.get(4) ?? Buffer.alloc(0) });
}

function isWrite(data: Buffer): boolean {
  const { bytes } = decode(data);
  return bytes.has(headerField) && writes.some((field) => bytes.has(field));
}

/** etcd aligns records to 8 bytes and stores the padding length in the header. */
function frameOf(record: Buffer): Buffer {
  const padding = (8 - (record.length % 8)) % 8;
  const head = Buffer.alloc(8);
  head.writeUIntLE(record.length, 0, 6);
  if (padding > 0) head.writeUInt8(0x80 | padding, 7);
  return Buffer.concat([head, record, Buffer.alloc(padding)]);
}

/** Decodes the varint and length-delimited fields of a protobuf message. Throws a RangeError for invalid input. */
function decode(message: Buffer): { numbers: Map<number, number>; bytes: Map<number, Buffer> } {
  const [numbers, bytes] = [new Map<number, number>(), new Map<number, Buffer>()];
  let at = 0;
  const varint = (): number => {
    let value = 0n;
    for (let shift = 0n; ; shift += 7n) {
      const byte = message.readUInt8(at++);
      value |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80) return Number(value);
    }
  };
  while (at < message.length) {
    const tag = varint();
    const field = Math.floor(tag / 8);
    if (tag % 8 === 0) numbers.set(field, varint());
    else if (tag % 8 === 2) {
      const size = varint();
      bytes.set(field, message.subarray(at, at + size));
      at += size;
    } else throw new RangeError(`field ${field} has a wire type that etcd does not write`);
  }
  return { numbers, bytes };
}

function encode(fields: [field: number, value: number | Buffer][]): Buffer {
  const parts: Uint8Array[] = [];
  const varint = (value: number): void => {
    const out: number[] = [];
    for (let left = value; ; left = Math.floor(left / 128)) {
      if (left < 128) return void parts.push(Uint8Array.from([...out, left]));
      out.push((left % 128) | 0x80);
    }
  };
  for (const [field, value] of fields) {
    varint(field * 8 + (typeof value === 'number' ? 0 : 2));
    if (typeof value === 'number') varint(value);
    else {
      varint(value.length);
      parts.push(value);
    }
  }
  return Buffer.concat(parts);
}

/** The CRC-32C (Castagnoli) lookup table. */
const table = Uint32Array.from({ length: 256 }, (_, byte) => {
  let value = byte;
  for (let bit = 0; bit < 8; bit += 1) value = value & 1 ? (value >>> 1) ^ 0x82f63b78 : value >>> 1;
  return value;
});

function crc32c(bytes: Uint8Array, before: number): number {
  let crc = ~before;
  for (const byte of bytes) crc = (table[(crc ^ byte) & 0xff] as number) ^ (crc >>> 8);
  return ~crc >>> 0;
}
