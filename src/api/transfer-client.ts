/** The calling end of AgentService.Transfer: two byte streams, for rsync's remote shell or a service's list. */
import { Readable, Writable, type WritableOptions } from 'node:stream';
import { type ClientDuplexStream, type StatusObject, status as statusCodes } from '@grpc/grpc-js';
import { ClusterError } from '../errors.ts';
import type { OpenPipe } from '../ports/transfer.ts';
import { type ChannelSettings, createChannel } from './channel.ts';
import { fromStatus } from './errors.ts';
import { agentMethods } from './methods.ts';
import { loadProto, type Proto, type TransferChunkMessage, type TransferEndMessage } from './proto.ts';
import type { Tls } from './tls.ts';

export interface TransferRequest {
  /** 'pull': the node sends the release; 'push': it receives, verifies and keeps it. */
  direction: 'pull' | 'push';
  /** buildHash. */
  hash: string;
  /** The service that the release belongs to. Default: claudecluster itself. */
  service?: string | undefined;
  /** The capability letters that our rsync announced after `-e.`, or `listCapability`. */
  capabilities: string;
  signal?: AbortSignal;
  /** Milliseconds for the whole transfer. Default one hour. */
  timeoutMs?: number;
  channel?: ChannelSettings;
  proto?: Proto;
}

export interface TransferPipe {
  /** Input for the node's rsync. Ending this stream closes rsync's input. */
  input: Writable;
  /** Output of the node's rsync. The transfer stalls unless it is read. */
  output: Readable;
  /**
   * The result on the node. Rejects with ClusterError 'transfer-failed' if the channel broke or the signal aborted, and
   * otherwise with the node's error.
   */
  end: Promise<TransferEndMessage>;
  bytes(): number;
}

/** Maximum size of one message, below every receiver's limit. */
const maxChunkBytes = 256 * 1024;
/** More would be faster over a long distance, but a keepalive waits behind these bytes on a slow link. */
export const windowBytes = 512 * 1024;

type Call = ClientDuplexStream<TransferChunkMessage, TransferChunkMessage>;

/** Writes one message; resolves when the transport has taken it, or the call has ended. */
function write(call: Call, message: TransferChunkMessage): Promise<void> {
  return new Promise((resolve, reject) => {
    const ended = (): void => reject(new ClusterError('transfer-failed', 'the transfer ended'));
    call.once('status', ended);
    call.write(message, (error?: Error | null) => {
      call.off('status', ended);
      if (error) reject(error);
      else resolve();
    });
  });
}

/** Returns the `write` of a stream that sends its bytes as messages, one at a time. */
export function writeInChunks(send: (data: Buffer) => Promise<void>): NonNullable<WritableOptions['write']> {
  return (chunk: Buffer, _encoding, done) => {
    const all = async (): Promise<void> => {
      for (let at = 0; at < chunk.length; at += maxChunkBytes) await send(chunk.subarray(at, at + maxChunkBytes));
    };
    all().then(() => done(), done);
  };
}

function inputOf(call: Call, count: (bytes: number) => void): Writable {
  const input = new Writable({
    write: writeInChunks((data) => {
      count(data.length);
      return write(call, { data });
    }),
    final(done) {
      call.end();
      done();
    },
    destroy(error, done) {
      if (error !== null) call.cancel();
      done(error);
    },
  });
  // `end` reports the failure. Writing to a finished call must not cause an uncaught exception.
  input.on('error', () => {});
  return input;
}

/** A broken channel is not the release's fault, so it has its own code. */
function transferError(error: unknown, address: string): ClusterError {
  const known = fromStatus(error, address);
  if (known.code !== 'unavailable') return known;
  return new ClusterError('transfer-failed', known.message, known.detail, error);
}

/**
 * Opens a pipe to the node's rsync, on a dedicated connection that closes with the transfer. Throws ClusterError
 * 'transfer-failed' if the node is unreachable. If the node refuses the transfer, `end` rejects.
 */
export async function openTransferPipe(address: string, tls: Tls, request: TransferRequest): Promise<TransferPipe> {
  const proto = request.proto ?? loadProto();
  const channel = createChannel(address, tls, request.channel);
  const { direction, hash, capabilities, service } = request;
  const method = service === undefined ? 'Transfer' : 'TransferService';
  const limits = { timeoutMs: request.timeoutMs ?? agentMethods[method].timeoutMs, signal: request.signal };
  let call: Call;
  try {
    call = await channel.duplex(proto.agent[method], limits);
  } catch (error) {
    channel.close();
    throw transferError(error, address);
  }
  const open = {
    direction: direction === 'pull' ? ('PULL' as const) : ('PUSH' as const),
    buildHash: hash,
    rsyncCapabilities: capabilities,
    service: service ?? '',
  };
  call.write({ open });
  return pipeOf(call, address, () => channel.close());
}

/** Data goes to `output` as its reader takes it; the last message and the call's status decide `end`. */
function pipeOf(call: Call, address: string, close: () => void): TransferPipe {
  let last: TransferEndMessage | undefined;
  let bytes = 0;
  const input = inputOf(call, (sent) => {
    bytes += sent;
  });
  async function* data(): AsyncGenerator<Uint8Array> {
    try {
      for await (const chunk of call) {
        const message = chunk as TransferChunkMessage;
        bytes += message.data?.length ?? 0;
        if (message.end) last = message.end;
        else if (message.data !== undefined && message.data.length > 0) yield message.data;
      }
    } catch (error) {
      throw transferError(error, address);
    }
  }
  const output = Readable.from(data(), { objectMode: false, highWaterMark: maxChunkBytes });
  output.on('error', () => {}); // `end` reports the failure.
  output.once('close', () => call.cancel()); // Ends the call if the reader stops early.
  const drained = new Promise((resolve) => output.once('close', resolve));
  const end = new Promise<TransferEndMessage>((resolve, reject) => {
    call.once('status', async (status: StatusObject) => {
      input.destroy();
      close();
      if (status.code !== statusCodes.OK) return reject(transferError(status, address));
      // The last messages may still wait for the reader.
      if (last === undefined) await drained;
      if (last !== undefined) resolve(last);
      else reject(new ClusterError('transfer-failed', `${address}: the transfer ended without a result`));
    });
  });
  end.catch(() => {}); // it may be awaited late
  return { input, output, end, bytes: () => bytes };
}

/** Returns the opener of transfers with this node. No other node may answer at its address. */
export function transfersWith(
  { nodeId, address }: { nodeId: string; address: string },
  tls: Tls,
  options: Pick<TransferRequest, 'service' | 'proto' | 'channel'>,
): OpenPipe {
  return (request) =>
    openTransferPipe(address, tls, {
      ...request,
      ...options,
      channel: { ...options.channel, nodes: [nodeId], windowBytes },
    });
}
