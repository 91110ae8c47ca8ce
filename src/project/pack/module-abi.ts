/** Tells from a native module for Linux which version of Node.js can load it. */
import { fstatSync, readSync } from 'node:fs';

/** The major versions of Node.js by their `process.versions.modules`. */
const majorOfAbi: Record<number, number> = { 108: 18, 115: 20, 127: 22, 131: 23, 137: 24, 141: 25, 147: 26 };

const sectionBytesMax = 64 << 20;
const sectionHeaderBytes = 64;
/** Of `node::node_module` in node.h. */
const registrationBytes = 64;

/**
 * Returns the major version that the module is bound to. Returns undefined for a module that uses Node-API, which any
 * version loads, and for any file that it does not understand. Throws errno errors.
 */
export function boundNodeMajor(fd: number): number | undefined {
  const section = openSections(fd);
  const symbols = section('.dynstr').toString('latin1');
  const [, abi] = /\0node_register_module_v(\d+)\0/.exec(symbols) ?? [];
  if (abi !== undefined) return majorOfAbi[Number(abi)];
  return symbols.includes('\0node_module_register\0') ? findRegistration(section('.data')) : undefined;
}

/** The macro NODE_MODULE leaves the ABI only in a structure: the number, no flags, no handle, and two final null pointers. */
function findRegistration(data: Buffer): number | undefined {
  for (let at = 0; at + registrationBytes <= data.length; at += 8) {
    const major = majorOfAbi[data.readUInt32LE(at)];
    if (major !== undefined && [4, 8, 48, 56].every((offset) => data.readUInt32LE(at + offset) === 0)) return major;
  }
  return undefined;
}

/** Returns a reader of the sections of a 64-bit little-endian ELF file by name. A missing section is empty. */
function openSections(fd: number): (name: string) => Buffer {
  const { size } = fstatSync(fd);
  const read = (from: number, length: number): Buffer => {
    const bytes = Buffer.alloc(length <= sectionBytesMax && from + length <= size ? length : 0);
    if (bytes.length > 0) readSync(fd, bytes, 0, length, from);
    return bytes;
  };
  const header = read(0, 64);
  if (header.toString('hex', 0, 6) !== '7f454c460201') return () => Buffer.alloc(0);
  const table = read(Number(header.readBigUInt64LE(40)), header.readUInt16LE(60) * sectionHeaderBytes);
  const rows = Array.from({ length: table.length / sectionHeaderBytes }, (_, at) =>
    table.subarray(at * sectionHeaderBytes),
  );
  const contentOf = (row: Buffer | undefined): Buffer =>
    row === undefined ? Buffer.alloc(0) : read(Number(row.readBigUInt64LE(24)), Number(row.readBigUInt64LE(32)));
  const names = contentOf(rows[header.readUInt16LE(62)]).toString('latin1');
  return (name) => contentOf(rows.find((row) => names.startsWith(`${name}\0`, row.readUInt32LE(0))));
}
