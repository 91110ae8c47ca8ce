/**
 * One connection to one etcd endpoint. The fault handling of etcd3 is disabled: its circuit breaker rejects calls for
 * five seconds after three failures, its retry repeats writes that may have been applied, and it picks hosts at random.
 * failover.ts chooses endpoints and retries instead.
 */
import { isIP } from 'node:net';
import { checkServerIdentity } from 'node:tls';
import { Channel, type ChannelOptions } from '@grpc/grpc-js';
import { Etcd3, type IOptions } from 'etcd3';
import { hostAndPort } from '../../base/address.ts';
import { type LivePem, liveCredentials } from '../../base/live-tls.ts';

export type EtcdTls = LivePem;

export interface Endpoint {
  /** host:port. */
  readonly address: string;
  readonly client: Etcd3;
}

type FaultPolicy = NonNullable<NonNullable<IOptions['faultHandling']>['global']>;

/** Runs the call once and lets its error through. etcd3 ignores the signal that a policy would pass to it. */
const once = {
  execute: async (call: () => unknown) => call(),
  onSuccess: () => ({ dispose: () => undefined }),
  onFailure: () => ({ dispose: () => undefined }),
} as unknown as FaultPolicy;

/** Channel options: reconnect quickly, detect dead peers, accept large responses. */
const channelOptions = {
  // Without these grpc-js waits a second and more before it dials a restarted member again.
  'grpc.initial_reconnect_backoff_ms': 100,
  'grpc.max_reconnect_backoff_ms': 1_000,
  // A name may resolve to a new address. By default gRPC waits 30 s before it resolves it again.
  'grpc.dns_min_time_between_resolutions_ms': 1_000,
  // Pings end the streams of a frozen or partitioned member. etcd allows a ping every 5 s.
  'grpc.keepalive_time_ms': 6_000,
  'grpc.keepalive_timeout_ms': 2_000,
  'grpc.max_receive_message_length': 64 * 1024 * 1024,
  'grpc.max_send_message_length': 16 * 1024 * 1024,
  // Traffic to the store stays inside the cluster and ignores http_proxy.
  'grpc.enable_http_proxy': 0,
  'grpc.enable_channelz': 0,
};

/** Creates the client for one endpoint (host:port). It connects on the first call. */
export function connectEndpoint(address: string, tls: EtcdTls | undefined): Endpoint {
  const client = new Etcd3({
    hosts: address,
    grpcOptions: { ...channelOptions, ...(tls ? renewable(tls, hostAndPort(address).host) : {}) },
    faultHandling: { host: () => once, global: once },
  });
  return { address, client };
}

/** etcd3 would keep its initial certificate, so it gets none. The channels created here present the current one. */
function renewable(tls: EtcdTls, host: string): ChannelOptions {
  const credentials = liveCredentials(tls, { checkServerIdentity: (_, seen) => checkServerIdentity(host, seen) });
  return {
    // grpc-js would send an IP address as the server name, which Node.js refuses. The certificate must still list it.
    ...(isIP(host) !== 0 && { 'grpc.ssl_target_name_override': 'etcd.claudecluster.internal' }),
    channelFactoryOverride: (address: string, _: unknown, options: ChannelOptions) =>
      new Channel(address, credentials, options),
  };
}

/** grpc-js takes a deadline as wall-clock ms and turns it into a timer at once; no decision rests on the wall clock. */
export function callDeadline(timeoutMs: number): { deadline: number } {
  return { deadline: Date.now() + Math.max(1, timeoutMs) };
}
