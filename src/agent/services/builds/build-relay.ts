/** Passes the frames of one build (services/build-protocol.ts) between its sandbox, its client and the receiver of releases. */
import type { Socket } from 'node:net';
import { PassThrough, Writable } from 'node:stream';
import { createTail, errorIn } from '../../../base/process-output.ts';
import { ClusterError } from '../../../errors.ts';
import type { BuildBasis, BuildOrder, BuildResult } from '../../../ports/builds.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { TransferIo } from '../../../release/exchange.ts';
import { brokenTransfer, listBytesMax } from '../../../release/incoming.ts';
import type { ServedRelease } from '../../../release/transfer.ts';
import type { BuildIo } from '../../../services/build-protocol.ts';
import { readFrames, writeFrame } from '../../../services/one-off-protocol.ts';
import { parseBuildBasis, parseBuildError, parseBuildResult } from './build-messages.ts';

export interface RelayDeps {
  clock: Clock;
  /** Receives the release into the inbox, as an upload. Never rejects. */
  receive(hash: string, io: TransferIo & { isSpooled: boolean }): Promise<ServedRelease>;
  /** The scripts have ended, and `receive` follows soon. A hostile build can repeat this. */
  onPacking(): void;
}

export type Relayed = BuildResult & { basis: BuildBasis | null };

const logBytesMax = 16 << 20;
const logTailBytes = 16 << 10;
/** The daemon pauses after this much work, so that endless frames cannot delay its heartbeats and health checks. */
const pace = { bytes: 1 << 20, bytesPerFrame: 512, pauseMs: 50 };

/**
 * Returns when the release is in the inbox, or null if the socket closes or `io.signal` aborts before that. Throws the
 * ClusterError of the build or of the receiver. The caller closes the socket.
 */
export async function relayBuild(
  socket: Socket,
  order: BuildOrder,
  io: BuildIo,
  { clock, receive, onPacking }: RelayDeps,
): Promise<Relayed | null> {
  const over = new AbortController();
  const stop = (): void => over.abort();
  io.signal.addEventListener('abort', stop);
  if (io.signal.aborted) stop();
  const ended = new Promise<null>((resolve) => {
    if (over.signal.aborted) resolve(null);
    over.signal.addEventListener('abort', () => resolve(null));
  });
  const log = boundLog(io.log);
  let hasSource = false;
  let basis: BuildBasis | null = null;
  let upload: Upload | undefined;

  const passSource = async (): Promise<void> => {
    for await (const chunk of io.input) {
      if (hasSource || socket.destroyed) return;
      await writeFrame(socket, 'stdin', chunk);
    }
    if (!hasSource) await writeFrame(socket, 'endOfInput');
  };

  const passFrames = async (): Promise<void> => {
    let [work, answerBytes] = [0, 0];
    for await (const { kind, data } of readFrames(socket)) {
      if (over.signal.aborted) return;
      if (kind === 'stderr') await log.add(data);
      else if (kind === 'started') onPacking();
      else if (kind === 'basis') basis = parseBuildBasis(data);
      else if (kind === 'failed') throw parseBuildError(data.toString()) ?? invalid('an error that cannot be read');
      else if (kind === 'stdout' && upload !== undefined) await upload.write(data);
      else if (kind === 'stdout') {
        answerBytes += data.length;
        if (hasSource || answerBytes > listBytesMax(order.bytesMax)) throw invalid('data that nothing asked for');
        await io.output(data);
      } else if (kind === 'received' && !hasSource) {
        hasSource = true;
        void writeFrame(socket, 'endOfInput');
      } else if (kind === 'built') {
        const result = parseBuildResult(data.toString());
        if (result === null || !hasSource || upload !== undefined) throw invalid('an invalid result');
        upload = startUpload(socket, result, over.signal, receive);
        void upload.served.then(stop);
      }
      work += pace.bytesPerFrame + (kind === 'stdout' ? 0 : data.length);
      if (work < pace.bytes) continue;
      work = 0;
      await clock.sleep(pace.pauseMs, over.signal);
    }
  };

  try {
    void writeFrame(socket, 'command', JSON.stringify({ ...order, maySpool: true }));
    passSource().catch(stop);
    // A client that does not read must not keep the build from ending.
    await Promise.race([passFrames(), ended]);
    if (upload === undefined) return null;
    // The program may have ended after its last block, while the receiver still writes.
    const isCutOff = !over.signal.aborted;
    const { exitCode, stderr } = await upload.end();
    if (exitCode === 0) return { ...upload.result, basis };
    const error = errorIn(stderr) ?? brokenTransfer(`exit code ${exitCode}`);
    if (io.signal.aborted || (isCutOff && error.code === 'transfer-failed')) return null;
    throw error;
  } finally {
    io.signal.removeEventListener('abort', stop);
    stop();
    await upload?.end();
    log.flush();
  }
}

const invalid = (what: string): ClusterError =>
  new ClusterError('release-invalid', 'the program that runs the build does not follow its protocol', {
    seen: `it sent ${what}`,
    next: 'check that the script does not interfere with its parent process, and deploy again',
  });

interface Upload {
  result: BuildResult;
  served: Promise<ServedRelease>;
  write(data: Buffer): Promise<void>;
  /** Ends the receiver's input, and returns `served`. */
  end(): Promise<ServedRelease>;
}

function startUpload(
  socket: Socket,
  { isSpooled, ...result }: BuildResult & { isSpooled: boolean },
  signal: AbortSignal,
  receive: RelayDeps['receive'],
): Upload {
  const input = new PassThrough();
  // It does not wait for a program that has stopped reading. The receiver sends only one message, of a bounded size.
  const output = new Writable({
    write(chunk: Buffer, _encoding, done) {
      void writeFrame(socket, 'stdin', chunk);
      done();
    },
    final(done) {
      void writeFrame(socket, 'endOfInput');
      done();
    },
  });
  const served = receive(result.release, { input, output, signal, isSpooled });
  return {
    result,
    served,
    write: (data) => new Promise((resolve) => void (input.writable ? input.write(data, () => resolve()) : resolve())),
    end() {
      input.end();
      return served;
    },
  };
}

/** Beyond the limit it keeps only the last lines, which `flush` sends. */
function boundLog(send: BuildIo['log']): { add(chunk: Buffer): Promise<void>; flush(): void } {
  const tail = createTail(logTailBytes);
  let bytes = 0;
  let isCut = false;
  return {
    async add(chunk) {
      bytes += chunk.length;
      if (chunk.length === 0) return;
      if (bytes <= logBytesMax) return send(chunk);
      tail.add(chunk);
      if (isCut) return;
      isCut = true;
      const line = `the output exceeds ${logBytesMax >> 20} MiB; its last lines follow when the build ends`;
      await send(Buffer.from(`\nclaudecluster: ${line}\n`));
    },
    flush() {
      if (isCut) void send(Buffer.from(tail.text().replace(/^.*\n(?=.)/, '')));
    },
  };
}
