/** How a channel is opened, and until when it is waited for. */
import { type ChannelOptions, type Client, connectivityState } from '@grpc/grpc-js';

export interface ChannelSettings {
  /** Connection timeout, needed because a host that is off never responds. Default: 3,000 ms. */
  connectTimeoutMs?: number;
  /**
   * An idle peer is pinged after this time, and must respond within the same time (at most 3,000 ms). Default: 5,000
   * ms.
   */
  keepaliveMs?: number;
  /** Maximum size of one message from the node. Default: 16 MiB. */
  maxReceiveBytes?: number;
  /** The nodeIds that may answer. Default: any node of the cluster. */
  nodes?: readonly string[] | undefined;
}

export const defaultConnectTimeoutMs = 3000;

export function channelOptions(settings: ChannelSettings): ChannelOptions {
  return {
    // A node restarts in about a second, so reconnect faster than gRPC's default backoff of a second or more.
    'grpc.initial_reconnect_backoff_ms': 50,
    'grpc.max_reconnect_backoff_ms': 1000,
    'grpc.dns_min_time_between_resolutions_ms': 1000,
    // A host that died sends no FIN.
    'grpc.keepalive_time_ms': settings.keepaliveMs ?? 5000,
    'grpc.keepalive_timeout_ms': Math.min(settings.keepaliveMs ?? 3000, 3000),
    'grpc.keepalive_permit_without_calls': 1,
    // Channels must not share connections, so that closing a channel closes its connection.
    'grpc.use_local_subchannel_pool': 1,
    'grpc.max_receive_message_length': settings.maxReceiveBytes ?? 16 * 1024 * 1024,
    'grpc.max_send_message_length': 4 * 1024 * 1024,
    // Cluster traffic ignores http_proxy.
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
