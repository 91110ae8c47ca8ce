/**
 * The transfer of a service's release (design/releases.md). The sender sends the list, the receiver asks for the
 * contents that it lacks, and the sender sends them. This file has the messages and the sender; receive.ts has the
 * receiver. Both run in the sandboxes of an installed host, so they use only Node.js builtins.
 */
import { readSync } from 'node:fs';
import type { Readable, Writable } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import zlib from 'node:zlib';
import { errno } from '../base/files.ts';
import { openFile } from '../base/open-file.ts';
import { errorIn } from '../base/process-output.ts';
import { ClusterError } from '../errors.ts';
import type { BytePipe, Direction, OpenPipe, Progress } from '../ports/transfer.ts';
import {
  blockBytes,
  brokenTransfer,
  decodeWanted,
  lengthBytes,
  offsetBytes,
  type Wanted,
  wantedBytesMax,
  wantedHeadBytes,
} from './incoming.ts';
import { encodeList, type ListEntry, type ReleaseSource, readListed } from './list.ts';
import { toRead } from './tree-hash.js';

/** One end of a transfer. */
export interface TransferIo {
  input: Readable;
  output: Writable;
  signal: AbortSignal;
  onProgress?: ((progress: Progress) => void) | undefined;
}

/** By the byte that begins a block. Zstandard is three times as fast as Brotli, but a peer of 0.9.0 may lack it. */
const codecs = [
  {
    pack: zlib.brotliCompressSync,
    unpack: zlib.brotliDecompressSync,
    params: { [zlib.constants.BROTLI_PARAM_QUALITY]: 1 },
  },
  {
    pack: zlib.zstdCompressSync,
    unpack: zlib.zstdDecompressSync,
    params: { [zlib.constants.ZSTD_c_compressionLevel]: 1 },
  },
];

/** Waits for one of the events. Throws if the transfer is aborted. */
async function waitFor(stream: Readable | Writable, events: string[], signal: AbortSignal): Promise<void> {
  if (!signal.aborted) {
    await new Promise<void>((resolve) => {
      const done = (): void => {
        for (const event of events) stream.off(event, done);
        signal.removeEventListener('abort', done);
        resolve();
      };
      for (const event of events) stream.on(event, done);
      signal.addEventListener('abort', done);
    });
  }
  if (signal.aborted) throw brokenTransfer('it was cancelled, or it took too long');
}

async function read({ input, signal }: TransferIo, length: number): Promise<Buffer> {
  const chunks: Buffer[] = [];
  for (let lacking = length; lacking > 0;) {
    const chunk: Buffer | null = input.read();
    if (chunk === null) {
      if (!input.readable) throw brokenTransfer('the other side ended it');
      await waitFor(input, ['readable', 'end', 'close'], signal);
      continue;
    }
    if (chunk.length > lacking) input.unshift(chunk.subarray(lacking));
    chunks.push(chunk.subarray(0, lacking));
    lacking -= chunk.length;
  }
  return Buffer.concat(chunks);
}

async function sendBlock({ output, signal }: TransferIo, block: Buffer, codec = 0): Promise<void> {
  const { pack, params } = codecs[codec] as (typeof codecs)[number];
  const packed = block.length === 0 ? block : pack(block, { chunkSize: blockBytes, params });
  const head = Buffer.alloc(lengthBytes);
  head.writeUIntBE(packed.length, head.writeUInt8(codec), lengthBytes - 1);
  if (!output.writable) throw brokenTransfer('the other side ended it');
  if (!output.write(Buffer.concat([head, packed]))) await waitFor(output, ['drain', 'close'], signal);
  // Heartbeats and signals need a turn, even if the other side keeps up.
  await nextTurn();
}

export async function sendMessage(io: TransferIo, bytes: Buffer, codec = 0): Promise<void> {
  for (let at = 0; at < bytes.length; at += blockBytes) await sendBlock(io, bytes.subarray(at, at + blockBytes), codec);
  await sendBlock(io, Buffer.alloc(0));
}

/** Yields the blocks of one message. Throws ClusterError 'transfer-failed' if they exceed `bytesMax` together. */
export async function* receiveBlocks(io: TransferIo, bytesMax: number): AsyncGenerator<Buffer> {
  for (let left = bytesMax; ;) {
    const head = await read(io, lengthBytes);
    const length = head.readUIntBE(1, lengthBytes - 1);
    if (length === 0) return;
    if (length > 2 * blockBytes) throw brokenTransfer('a block is too long');
    const block = unpack(head.readUInt8(), await read(io, length), Math.min(left, blockBytes));
    left -= block.length;
    yield block;
    await nextTurn();
  }
}

function unpack(codec: number, packed: Buffer, bytesMax: number): Buffer {
  try {
    const block = codecs[codec]?.unpack(packed, { chunkSize: blockBytes, maxOutputLength: bytesMax });
    if (block?.length) return block;
  } catch {
    // The error below covers it.
  }
  throw brokenTransfer('a block is damaged, or larger than announced');
}

export async function receiveMessage(io: TransferIo, bytesMax: number): Promise<Buffer> {
  const blocks: Buffer[] = [];
  // A short block would keep the decompressor's whole buffer alive.
  for await (const block of receiveBlocks(io, bytesMax)) blocks.push(Buffer.from(block));
  return Buffer.concat(blocks);
}

/** The first byte names the best codec of this process. */
export function encodeWanted({ positions, skipBytes }: Wanted): Buffer {
  const bytes = Buffer.alloc(wantedHeadBytes + lengthBytes * positions.length);
  let at = bytes.writeUIntBE(skipBytes, bytes.writeUInt8(codecs.length - 1), offsetBytes);
  for (const position of positions) at = bytes.writeUInt32BE(position, at);
  return bytes;
}

/** Returns a function that reports the progress after so many bytes of the files. */
export function trackProgress({ onProgress }: TransferIo, files: ListEntry[], skipBytes: number) {
  const bytesTotal = files.reduce((sum, { size }) => sum + size, -skipBytes);
  let [done, doneBytes] = [0, -skipBytes];
  const report = (bytes: number): void => {
    for (let next = files[done]; next !== undefined && doneBytes + next.size <= bytes; next = files[++done])
      doneBytes += next.size;
    onProgress?.({ files: done, filesTotal: files.length, bytes, bytesTotal });
  };
  report(0);
  return { bytesTotal, report };
}

/** Builds the error for a file that differs from its entry. */
export type Differs = (entry: ListEntry, why: string) => ClusterError;

/** Yields the content of a file of the source in pieces, like `readListed`. Throws the error of `differs`. */
export function* contentOf(
  source: ReleaseSource,
  entry: ListEntry,
  buffer: Buffer,
  differs: Differs,
): Generator<Buffer, void> {
  const place = source.locate(entry);
  if ('content' in place) {
    yield place.content;
    return;
  }
  let why = 'it has other content';
  try {
    using file = openFile(place.file, toRead);
    const isListed = yield* readListed(file.fd, entry, buffer, place.start);
    if (isListed && (place.start !== undefined || readSync(file.fd, buffer, 0, 1, entry.size) === 0)) return;
  } catch (thrown) {
    why = `it cannot be read (${errno(thrown)})`;
  }
  throw differs(entry, why);
}

/**
 * Sends the release and ends `output`. Throws ClusterError 'transfer-failed', the error of `differs`, or errno errors.
 * @param spool writes the contents elsewhere, for a receiver on this host that has `isSpooled`
 */
export async function sendRelease(
  source: ReleaseSource,
  io: TransferIo,
  differs: Differs,
  spool?: (files: ListEntry[]) => Promise<void>,
): Promise<void> {
  const { entries } = source.list;
  // A receiver that gives up is only noticed by reading.
  io.input.read(0);
  await sendMessage(io, encodeList(source.list), spool === undefined ? 0 : codecs.length - 1);
  const { files, skipBytes, codec } = decodeWanted(await receiveMessage(io, wantedBytesMax(entries)), entries);
  io.input.resume();
  const progress = trackProgress(io, files, skipBytes);
  const [buffer, block] = [Buffer.allocUnsafe(blockBytes), Buffer.allocUnsafe(blockBytes)];
  let [filled, sent, skip] = [0, 0, skipBytes];
  const flush = async (): Promise<void> => {
    await sendBlock(io, block.subarray(0, filled), Math.min(codec, codecs.length - 1));
    sent += filled;
    filled = 0;
    progress.report(sent);
  };
  await source.prepare?.(files);
  await spool?.(files);
  for (const entry of spool === undefined ? files : []) {
    for (const piece of contentOf(source, entry, buffer, differs)) {
      let at = Math.min(skip, piece.length);
      skip -= at;
      while (at < piece.length) {
        const length = piece.copy(block, filled, at);
        at += length;
        filled += length;
        if (filled === blockBytes) await flush();
      }
    }
  }
  if (filled > 0) await flush();
  await flush();
  io.output.end();
}

/** Names this exchange in the field that has rsync's capabilities when a release of claudecluster travels. */
export const listCapability = 'list-1';

interface Call extends Pick<TransferIo, 'signal' | 'onProgress'> {
  openPipe: OpenPipe;
  direction: Direction;
  hash: string;
}

/**
 * Runs this side of a transfer with a node. Returns the bytes transferred. Throws the ClusterError of the side that
 * failed first.
 */
export async function callNode(call: Call, run: (io: TransferIo) => Promise<void>): Promise<number> {
  const { openPipe, direction, hash, signal, onProgress } = call;
  const pipe = await openPipe({ direction, hash, capabilities: listCapability, signal });
  let own: ClusterError | null = null;
  try {
    await run({ input: pipe.output, output: pipe.input, signal, onProgress });
  } catch (thrown) {
    const isBroken = thrown instanceof ClusterError && thrown.code === 'transfer-failed';
    // A node that still sends would not notice the end of its input.
    if (!isBroken || (pipe.output.readable && pipe.input.writable)) {
      pipe.input.destroy(thrown as Error);
      throw thrown;
    }
    own = thrown;
  }
  const failure = (await failureOfNode(pipe)) ?? own;
  if (failure !== null) throw failure;
  return pipe.bytes?.() ?? 0;
}

async function failureOfNode({ input, output, end }: BytePipe): Promise<ClusterError | null> {
  if (input.writable) input.end();
  output.resume();
  try {
    const { exitCode, stderr } = await end;
    return exitCode === 0 ? null : (errorIn(stderr) ?? brokenTransfer(`exit code ${exitCode}`));
  } catch (thrown) {
    if (thrown instanceof ClusterError) return thrown;
    throw thrown;
  }
}
