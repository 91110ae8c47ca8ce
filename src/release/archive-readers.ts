/** Reads the entries of tar and zip files. It writes nothing, and trusts no name or size. */
import { isUtf8 } from 'node:buffer';
import { createReadStream, readSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { pipeline, Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { crc32, createGunzip, inflateRawSync } from 'node:zlib';
import { type EntryData, type ParseEvent, Parser, type TarError } from 'tar/core/raw';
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

/** The archive has something that the library cannot read, such as a sparse file, a device, or a name that is not UTF-8. */
export class NeedsTarProgram extends Error {}

const tarKinds: Partial<Record<EntryData['type'], ArchiveEntry['kind']>> = {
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
const chunkBytes = 256 * 1024;

/** Throws NeedsTarProgram. */
function entryOf({ path, type, mode = 0o644, size: sizeBytes, linkpath: target = '' }: EntryData): ArchiveEntry {
  const kind = tarKinds[type];
  if (kind === undefined || `${path}${target}`.includes('\ufffd')) throw new NeedsTarProgram();
  return { path, kind, mode, sizeBytes, target };
}

/** Returns nothing if the parser needs more input. Throws NeedsTarProgram, or an Error for a damaged file. */
function nextEvent(parser: Parser): ParseEvent | undefined {
  try {
    return parser.next();
  } catch (thrown) {
    // The library gives up on every header that two tar programs would read differently.
    throw (thrown as TarError).recoverable === false ? new NeedsTarProgram() : thrown;
  }
}

/** Throws NeedsTarProgram, an Error for a damaged file, and the errors of `onEntry`. */
export async function readTar(file: string, isGzip: boolean, onEntry: OnEntry): Promise<void> {
  let hasEnded = false;
  let allowedBytes = framingBytesMax;
  let receive: ReturnType<OnEntry>;
  const parser = new Parser({ strict: true });
  const handleEvents = (): void => {
    for (let event = nextEvent(parser); event !== undefined; event = nextEvent(parser)) {
      if (event.type === 'entry') {
        allowedBytes = event.entry.size + framingBytesMax;
        receive = onEntry(entryOf(event.entry));
      } else if (event.type === 'body')
        receive?.(Buffer.from(event.data.buffer, event.data.byteOffset, event.data.length));
      else if (event.type === 'entryEnd') receive?.(null);
      else hasEnded = true;
    }
  };
  const source = createReadStream(file, { highWaterMark: chunkBytes });
  // The loop reads on after the last entry, because the checksum of gzip follows it.
  for await (const chunk of isGzip ? pipeline(source, createGunzip({ chunkSize: chunkBytes }), () => {}) : source) {
    parser.push(chunk);
    handleEvents();
    allowedBytes -= chunk.length;
    if (allowedBytes < 0) throw new Error('it has data that belongs to no file');
  }
  const isComplete = hasEnded || isGzip;
  parser.end();
  handleEvents();
  if (!isComplete) throw new Error('its end is missing');
}

/** macOS and Info-ZIP write UTF-8 without the flag that says so. PowerShell separates names with backslashes. */
function nameInZip({ fileNameRaw, generalPurposeBitFlag: flags, extraFields }: yauzl.Entry): string {
  return yauzl.getFileNameLowLevel(isUtf8(fileNameRaw) ? flags | 0x800 : flags, fileNameRaw, extraFields, false);
}

/** Reads without the thread pool. With thousands of small files, waiting for it takes most of the time. */
class DirectReader extends yauzl.RandomAccessReader {
  private readonly fd: number;

  constructor(fd: number) {
    super();
    this.fd = fd;
  }

  override _readStreamForRange(start: number, end: number): Readable {
    const { fd } = this;
    function* chunks(): Generator<Buffer> {
      for (let at = start; at < end; at += chunkBytes) {
        const chunk = Buffer.allocUnsafe(Math.min(chunkBytes, end - at));
        yield chunk.subarray(0, readSync(fd, chunk, 0, chunk.length, at));
      }
    }
    return Readable.from(chunks());
  }

  override read(
    into: Buffer,
    offset: number,
    length: number,
    at: number,
    done: (error: Error | null, count?: number) => void,
  ): void {
    try {
      setImmediate(done, null, readSync(this.fd, into, offset, length, at));
    } catch (thrown) {
      setImmediate(done, thrown as Error);
    }
  }
}

/** Neither way yields more than the declared size. */
async function contentOf(zip: yauzl.ZipFile, entry: yauzl.Entry): Promise<AsyncIterable<Buffer> | Buffer[]> {
  const { compressionMethod, compressedSize, uncompressedSize } = entry;
  const isSmall = compressionMethod === 8 && Math.max(compressedSize, uncompressedSize) <= chunkBytes;
  if (!isSmall) return zip.openReadStreamPromise(entry);
  const chunks = await (await zip.openReadStreamPromise(entry, { decodeFileData: false })).toArray();
  return [inflateRawSync(Buffer.concat(chunks), { maxOutputLength: Math.max(1, uncompressedSize) })];
}

/** Throws an Error for a damaged or encrypted file, and the errors of `onEntry`. */
export async function readZip(file: string, onEntry: OnEntry): Promise<void> {
  await using handle = await open(file);
  const { size } = await handle.stat();
  const zip = await yauzl.fromRandomAccessReaderPromise(new DirectReader(handle.fd), size, { decodeStrings: false });
  for await (const entry of zip.eachEntry()) await readZipEntry(zip, entry, onEntry);
}

async function readZipEntry(zip: yauzl.ZipFile, entry: yauzl.Entry, onEntry: OnEntry): Promise<void> {
  const [path, sizeBytes, attributes] = [nameInZip(entry), entry.uncompressedSize, entry.externalFileAttributes];
  if (entry.isEncrypted()) throw new Error('it is encrypted');
  const unixMode = attributes >>> 16;
  const isLink = (unixMode & 0o170000) === 0o120000 && sizeBytes <= linkBytesMax;
  const isDirectory = path.endsWith('/') || (unixMode & 0o170000) === 0o040000 || (attributes & 0x10) !== 0;
  const kind = isLink ? 'symlink' : isDirectory ? 'directory' : 'file';
  const target = isLink ? String(await buffer(await zip.openReadStreamPromise(entry))) : '';
  const receive = onEntry({ path, kind, mode: unixMode & 0o777 || 0o644, sizeBytes, target });
  if (receive === undefined) return;
  // The library does not compare the checksum.
  let checksum = 0;
  for await (const chunk of await contentOf(zip, entry)) {
    checksum = crc32(chunk, checksum);
    receive(chunk);
  }
  receive(null);
  if (checksum !== entry.crc32) throw new Error(`${path} has a wrong checksum`);
}
