/** Reads the entries of tar and zip files. It writes nothing, and trusts no name or size. */
import { isUtf8 } from 'node:buffer';
import { createReadStream } from 'node:fs';
import { pipeline } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { crc32, createGunzip } from 'node:zlib';
import { Parser } from 'tar/parse';
import type { ReadEntry } from 'tar/read-entry';
import yauzl from 'yauzl';

export interface ArchiveEntry {
  path: string;
  kind: 'file' | 'directory' | 'symlink' | 'hardlink';
  mode: number;
  sizeBytes: number;
  /** Of a link. */
  target: string;
}

/** Returns a receiver if it wants the content of a file. The receiver gets null after the last chunk. */
export type OnEntry = (entry: ArchiveEntry) => ((chunk: Buffer | null) => void) | undefined;

/** The archive has something that the library would misread: a sparse file, a device, or a name that is not UTF-8. */
export class NeedsTarProgram extends Error {}

const tarKinds: Partial<Record<ReadEntry['type'], ArchiveEntry['kind']>> = {
  File: 'file',
  OldFile: 'file',
  ContiguousFile: 'file',
  Directory: 'directory',
  GNUDumpDir: 'directory',
  SymbolicLink: 'symlink',
  Link: 'hardlink',
};
/** Headers, padding and extended attributes around one entry. More than this is an attempt to waste time. */
const framingBytesMax = 16 * 1024 ** 2;
const linkBytesMax = 4096;

/** Throws NeedsTarProgram, an Error for a damaged file, and the errors of `onEntry`. */
export async function readTar(file: string, isGzip: boolean, onEntry: OnEntry): Promise<void> {
  let hasEnded = false;
  let allowedBytes = framingBytesMax;
  const needProgram = (): never => {
    throw new NeedsTarProgram();
  };
  // All listeners are synchronous, so `write` throws their errors, and nothing piles up in memory.
  const parser = new Parser({ strict: true, zstd: false });
  parser.on('ignoredEntry', needProgram);
  parser.on('meta', (text: string) => /^\d+ GNU\.sparse\./m.test(text) && needProgram());
  parser.on('eof', () => {
    hasEnded = true;
  });
  parser.on('entry', (entry: ReadEntry) => {
    const { path, type, mode = 0o644, size: sizeBytes, linkpath: target = '' } = entry;
    if (`${path}${target}`.includes('\ufffd')) needProgram();
    allowedBytes = sizeBytes + framingBytesMax;
    const receive = onEntry({ path, kind: tarKinds[type] ?? needProgram(), mode, sizeBytes, target });
    if (receive !== undefined) entry.on('end', () => receive(null)).on('data', receive);
    entry.resume();
  });
  const source = createReadStream(file);
  // The loop reads on after the last entry, because the checksum of gzip follows it.
  for await (const chunk of isGzip ? pipeline(source, createGunzip({ chunkSize: 1 << 18 }), () => {}) : source) {
    if (!hasEnded) parser.write(chunk);
    allowedBytes -= chunk.length;
    if (allowedBytes < 0) throw new Error('it has data that belongs to no file');
  }
  parser.end();
  if (!hasEnded && !isGzip) throw new Error('its end is missing');
}

/** macOS and Info-ZIP write UTF-8 without the flag that says so. PowerShell separates names with backslashes. */
function nameInZip({ fileNameRaw, generalPurposeBitFlag: flags, extraFields }: yauzl.Entry): string {
  return yauzl.getFileNameLowLevel(isUtf8(fileNameRaw) ? flags | 0x800 : flags, fileNameRaw, extraFields, false);
}

/** Throws an Error for a damaged or encrypted file, and the errors of `onEntry`. */
export async function readZip(file: string, onEntry: OnEntry): Promise<void> {
  const zip = await yauzl.openPromise(file, { decodeStrings: false });
  for await (const entry of zip.eachEntry()) {
    const [path, sizeBytes, attributes] = [nameInZip(entry), entry.uncompressedSize, entry.externalFileAttributes];
    if (entry.isEncrypted()) throw new Error('it is encrypted');
    const unixMode = attributes >>> 16;
    const isLink = (unixMode & 0o170000) === 0o120000 && sizeBytes <= linkBytesMax;
    const isDirectory = path.endsWith('/') || (unixMode & 0o170000) === 0o040000 || (attributes & 0x10) !== 0;
    const kind = isLink ? 'symlink' : isDirectory ? 'directory' : 'file';
    const target = isLink ? String(await buffer(await zip.openReadStreamPromise(entry))) : '';
    const receive = onEntry({ path, kind, mode: unixMode & 0o777 || 0o644, sizeBytes, target });
    if (receive === undefined) continue;
    let checksum = 0;
    // The library stops at the declared size, but does not compare the checksum.
    for await (const chunk of await zip.openReadStreamPromise(entry)) {
      checksum = crc32(chunk, checksum);
      receive(chunk);
    }
    receive(null);
    if (checksum !== entry.crc32) throw new Error(`${path} has a wrong checksum`);
  }
}
