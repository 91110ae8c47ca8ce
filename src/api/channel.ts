/** A gRPC channel to one node, on which all clients are built. Every call has a deadline and can be cancelled. */
import {
  type CallOptions,
  type ChannelOptions,
  Client,
  type ClientDuplexStream,
  type ClientReadableStream,
  connectivityState,
  logVerbosity,
  Metadata,
  type MethodDefinition,
  type ServiceError,
  setLogVerbosity,
} from '@grpc/grpc-js';
import { isAddress } from '../base/address.ts';
import type { BeforeHandshake } from '../base/live-tls.ts';
import { longestStallMs } from '../base/stall.ts';
import { ClusterError } from '../errors.ts';
import { fromStatus } from './errors.ts';
import { channelCredentials, type Tls } from './tls.ts';

export interface CallLimits {
  /** Milliseconds for the whole call. */
  timeoutMs: number;
  signal?: AbortSignal | undefined;
}

export interface Channel {
  readonly address: string;
  /** All methods throw (or end in) ClusterError. */
  unary<Request, Reply>(method: MethodDefinition<Request, Reply>, request: Request, limits: CallLimits): Promise<Reply>;
  serverStream<Request, Reply>(
    method: MethodDefinition<Request, Reply>,
    request: Request,
    limits: CallLimits,
  ): Promise<ClientReadableStream<Reply>>;
  duplex<Request, Reply>(
    method: MethodDefinition<Request, Reply>,
    limits: CallLimits,
  ): Promise<ClientDuplexStream<Request, Reply>>;
  /** Resolves when an attempt to connect has ended. Throws if the host does not respond in time. */
  connect(): Promise<void>;
  /** Fails every active call with 'unavailable' and closes the connection. */
  close(): void;
}

/** The way to a node has failed, not the node. Its `next` is the remedy even if other nodes fail too. */
export class RouteError extends ClusterError {}

/** A channel that tells the state of its connection. */
export interface OwnChannel extends Channel {
  isConnected(): boolean;
  /** Unlike `connect`, it throws the reason if the attempt fails. */
  establish(): Promise<void>;
}

/** A call that never leaves the client, because it is made only to get the error of a failed connection. */
const emptyCall: MethodDefinition<null, null> = {
  path: '/grpc.health.v1.Health/Check',
  requestStream: false,
  responseStream: false,
  requestSerialize: () => Buffer.alloc(0),
  requestDeserialize: () => null,
  responseSerialize: () => Buffer.alloc(0),
  responseDeserialize: () => null,
};

/**
 * Connects on the first call, and rejects a server with an unexpected identity. Throws ClusterError 'usage' for an
 * invalid address.
 */
export function createChannel(address: string, tls: Tls, settings: ChannelSettings = {}): OwnChannel {
  if (!isAddress(address)) {
    throw new ClusterError('usage', 'invalid node address', { seen: JSON.stringify(address), wanted: 'host:port' });
  }
  silenceGrpcLogs();
  const proxy = settings.proxies?.get(address);
  const peer = proxy?.way === undefined ? address : `${address} (${proxy.way})`;
  const credentials = channelCredentials(tls, settings.nodes, proxy?.connect);
  // The explicit scheme prevents any part of the address from being parsed as one.
  const client = new Client(`dns:${proxy?.address ?? address}`, credentials, channelOptions(settings));
  const connectTimeoutMs = settings.connectTimeoutMs ?? defaultConnectTimeoutMs;
  const activeCalls = createActiveCalls();
  let closed = false;

  const gone = (why: string): ClusterError =>
    new ClusterError('unavailable', `${peer}: ${why}`, { next: 'try again, or ask another node' });

  const ready = async ({ timeoutMs, signal }: CallLimits): Promise<void> => {
    const sinceMs = performance.now();
    const inTime = closed || (await connected(client, Math.min(connectTimeoutMs, timeoutMs), signal));
    // A node that stalls during a handshake drops it afterwards as overdue, and accepts the next one.
    if (inTime && !closed && proxy === undefined && performance.now() - sinceMs > defaultConnectTimeoutMs)
      await new Promise((done) => client.waitForReady(deadlineIn(defaultConnectTimeoutMs), done));
    if (closed) throw gone('the connection was closed');
    if (signal?.aborted) throw gone('the call was cancelled');
    if (!inTime) throw gone(`no connection within ${Math.min(connectTimeoutMs, timeoutMs)} ms`);
  };

  const options = ({ timeoutMs }: CallLimits): CallOptions => ({ deadline: deadlineIn(timeoutMs) });

  const channel: OwnChannel = {
    address,
    connect: () => ready({ timeoutMs: connectTimeoutMs }),
    isConnected: () => !closed && client.getChannel().getConnectivityState(false) === connectivityState.READY,
    establish: async () => {
      await channel.connect();
      if (!channel.isConnected()) await channel.unary(emptyCall, null, { timeoutMs: connectTimeoutMs });
    },
    unary: async (method, request, limits) => {
      await ready(limits);
      return new Promise((resolve, reject) => {
        const { path, requestSerialize, responseDeserialize } = method;
        const done = (error: ServiceError | null, reply?: Parameters<typeof resolve>[0]): void => {
          forget();
          if (error !== null || reply === undefined) reject(fromStatus(error, peer));
          else resolve(reply);
        };
        const call = client.makeUnaryRequest(
          path,
          requestSerialize,
          responseDeserialize,
          request,
          new Metadata(),
          options(limits),
          done,
        );
        const forget = activeCalls.track(call, limits.signal);
      });
    },
    serverStream: async (method, request, limits) => {
      await ready(limits);
      const { path, requestSerialize, responseDeserialize } = method;
      const call = holdForReader(
        client.makeServerStreamRequest(path, requestSerialize, responseDeserialize, request, options(limits)),
      );
      call.once('status', activeCalls.track(call, limits.signal));
      return call;
    },
    duplex: async (method, limits) => {
      await ready(limits);
      const { path, requestSerialize, responseDeserialize } = method;
      const call = holdForReader(
        client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize, options(limits)),
      );
      call.once('status', activeCalls.track(call, limits.signal));
      return call;
    },
    close: () => {
      closed = true;
      activeCalls.cancelAll();
      client.close();
    },
  };
  return channel;
}

export interface ChannelSettings {
  /** Connection timeout, needed because a host that is off never responds. Default: 3,000 ms. */
  connectTimeoutMs?: number;
  /**
   * An idle peer is pinged after this time, and must respond within the same time (at most 3,000 ms). Default: 5,000
   * ms.
   */
  keepaliveMs?: number;
  /** Replaces the time to respond to a ping. */
  pingTimeoutMs?: number;
  /** Maximum size of one message from the node. Default: 16 MiB. */
  maxReceiveBytes?: number;
  /** The bytes that the node may send ahead. Default: 64 KiB. */
  windowBytes?: number;
  /** The nodeIds that may answer. Default: any node of the cluster. */
  nodes?: readonly string[] | undefined;
  /** Proxies, by the address that they lead to. Default: every connection is direct. */
  proxies?: ReadonlyMap<string, ChannelProxy>;
}

export interface ChannelProxy {
  /** host:port of the proxy. */
  address: string;
  /** For errors, such as "through the proxy HOST:PORT". Default: errors name only the node's address. */
  way?: string;
  connect?: BeforeHandshake;
}

export const defaultConnectTimeoutMs = 3000;

/** The settings for a stream that a stall of its node must not end. */
export const patientChannel: ChannelSettings = { connectTimeoutMs: longestStallMs, pingTimeoutMs: longestStallMs };

export function channelOptions(settings: ChannelSettings): ChannelOptions {
  return {
    // A node restarts in about a second, so reconnect faster than gRPC's default backoff of a second or more.
    'grpc.initial_reconnect_backoff_ms': 50,
    'grpc.max_reconnect_backoff_ms': 1000,
    'grpc.dns_min_time_between_resolutions_ms': 1000,
    // A host that died sends no FIN.
    'grpc.keepalive_time_ms': settings.keepaliveMs ?? 5000,
    'grpc.keepalive_timeout_ms': settings.pingTimeoutMs ?? Math.min(settings.keepaliveMs ?? 3000, 3000),
    'grpc.keepalive_permit_without_calls': 1,
    // Channels must not share connections, so that closing a channel closes its connection.
    'grpc.use_local_subchannel_pool': 1,
    'grpc.max_receive_message_length': settings.maxReceiveBytes ?? 16 * 1024 * 1024,
    'grpc.max_send_message_length': 4 * 1024 * 1024,
    ...(settings.windowBytes && { 'grpc-node.flow_control_window': settings.windowBytes }),
    // Only `proxies` selects a proxy, so that nodes ignore http_proxy.
    'grpc.enable_http_proxy': 0,
    'grpc.service_config_disable_resolution': 1,
    // TLS does not allow an IP address as server name. The certificate identifies the server (checkNodeIdentity).
    'grpc.ssl_target_name_override': 'node.claudecluster.internal',
    'grpc.enable_channelz': 0,
  };
}

/** grpc-js expects a wall-clock deadline, which it immediately converts to a timer. */
export const deadlineIn = (timeoutMs: number): number => Date.now() + timeoutMs;

/**
 * Waits for a connection attempt. Returns true if it succeeded or failed (the call will report which), and false on
 * timeout or abort.
 */
export async function connected(client: Client, timeoutMs: number, signal: AbortSignal | undefined): Promise<boolean> {
  const channel = client.getChannel();
  const until = deadlineIn(timeoutMs);
  for (;;) {
    const state = channel.getConnectivityState(true);
    if (state !== connectivityState.IDLE && state !== connectivityState.CONNECTING) return true;
    const changed = await new Promise<boolean>((resolve) => {
      const aborted = (): void => resolve(false);
      signal?.addEventListener('abort', aborted, { once: true });
      channel.watchConnectivityState(state, until, (error) => {
        signal?.removeEventListener('abort', aborted);
        resolve(error === undefined || error === null);
      });
    });
    if (!changed) return false;
  }
}

interface Cancellable {
  cancel(): void;
}

/** Tracks the active calls of one channel. */
export function createActiveCalls(): {
  /** Lets the signal or `cancelAll` cancel the call, until the returned function is called. */
  track: (call: Cancellable, signal: AbortSignal | undefined) => () => void;
  cancelAll: () => void;
} {
  const calls = new Set<Cancellable>();
  return {
    track: (call, signal) => {
      const cancel = (): void => call.cancel();
      calls.add(call);
      signal?.addEventListener('abort', cancel, { once: true });
      return () => {
        calls.delete(call);
        signal?.removeEventListener('abort', cancel);
      };
    },
    cancelAll: () => {
      for (const call of [...calls]) call.cancel();
    },
  };
}

/**
 * Prepares a stream that may be read later. An early error must not crash the process (the reader still gets it). The
 * first read enables back-pressure: until then grpc-js buffers everything that arrives.
 */
export function holdForReader<
  Stream extends { on(event: 'error', listener: () => void): unknown; read(size: number): unknown },
>(stream: Stream): Stream {
  stream.on('error', () => {});
  stream.read(0);
  return stream;
}

/**
 * Stops grpc-js from logging to stderr, which is reserved for progress. Callers still get the errors. Set
 * GRPC_VERBOSITY to enable the logging for debugging.
 */
export function silenceGrpcLogs(): void {
  if (process.env.GRPC_VERBOSITY === undefined) setLogVerbosity(logVerbosity.NONE);
}
