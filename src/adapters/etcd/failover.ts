/** Tries etcd endpoints in order of preference within one deadline, and classifies their errors. */
import {
  EtcdLeaseInvalidError,
  EtcdPermissionDeniedError,
  GRPCCancelledError,
  GRPCDeadlineExceededError,
  GRPCInternalError,
  GRPCResourceExhastedError,
  GRPCUnauthenticatedError,
  GRPCUnavailableError,
  GRPCUnknownError,
} from 'etcd3';
import { isBrokenConnectionMessage } from '../../base/broken-connection.ts';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Endpoint } from './connect.ts';

/** How long a failed endpoint is tried last, in ms. */
const suspectMs = 2_000;
/** Pause between two rounds through all endpoints, ms. */
const roundPauseMs = 50;

export interface EtcdFailover {
  /**
   * Runs `call` on the first endpoint that responds. A read is retried elsewhere whenever it gets no response. A write
   * is retried only if it was provably never proposed; otherwise its compare could fail against its own first attempt.
   * Throws ClusterError 'unavailable', 'not-found' (the lease is gone), 'disk' (etcd's quota), 'denied' or 'internal'.
   */
  request<T>(kind: 'read' | 'write', call: (endpoint: Endpoint, timeoutMs: number) => Promise<T>): Promise<T>;
  /** The endpoints in order of preference. */
  inOrder(): Endpoint[];
  /** Marks an endpoint as not responding, so that it is tried last for a while. */
  suspect(endpoint: Endpoint): void;
}

export function createEtcdFailover(endpoints: Endpoint[], clock: Clock, requestTimeoutMs: number): EtcdFailover {
  const suspectedAtMs = new Map<string, number>();

  const isSuspect = (endpoint: Endpoint): boolean => {
    const at = suspectedAtMs.get(endpoint.address);
    return at !== undefined && clock.nowMs() - at < suspectMs;
  };
  const inOrder = (): Endpoint[] => [
    ...endpoints.filter((endpoint) => !isSuspect(endpoint)),
    ...endpoints.filter((endpoint) => isSuspect(endpoint)),
  ];
  const suspect = (endpoint: Endpoint): void => {
    suspectedAtMs.set(endpoint.address, clock.nowMs());
  };

  return {
    inOrder,
    suspect,
    async request(kind, call) {
      const endsAtMs = clock.nowMs() + requestTimeoutMs;
      let last: unknown;
      for (;;) {
        const order = inOrder();
        for (const [index, endpoint] of order.entries()) {
          const leftMs = endsAtMs - clock.nowMs();
          if (leftMs <= 0) throw storeError(last, endpoints);
          // A read leaves time for the endpoints after this one; a write has no second chance once it is sent.
          const shareMs = kind === 'read' ? leftMs / (order.length - index) : leftMs;
          try {
            return await call(endpoint, shareMs);
          } catch (error) {
            last = error;
            if (!isUnanswered(error)) throw storeError(error, endpoints);
            suspect(endpoint);
            if (kind === 'write' && !neverProposed(error)) throw storeError(error, endpoints);
          }
        }
        if (endsAtMs - clock.nowMs() <= roundPauseMs) throw storeError(last, endpoints);
        await clock.sleep(roundPauseMs);
      }
    },
  };
}

const messageOf = (error: unknown): string => (error instanceof Error ? error.message : String(error));

/**
 * True if there was no response, or the response leaves the outcome unknown. The gRPC status decides where it can.
 * Texts are matched only where one status covers several causes, or where etcd sets no specific one.
 */
export function isUnanswered(error: unknown): boolean {
  if (
    error instanceof GRPCUnavailableError ||
    error instanceof GRPCDeadlineExceededError ||
    error instanceof GRPCCancelledError
  ) {
    return true;
  }
  // This status covers rate limits, a full store and oversized messages. A retry helps only with rate limits.
  if (error instanceof GRPCResourceExhastedError) return !isFull(error) && !/larger than max/.test(messageOf(error));
  // A member that is killed during a call causes these generic statuses. They do not mean a refusal.
  const transport = error instanceof GRPCInternalError || error instanceof GRPCUnknownError;
  if (transport && isBrokenConnectionMessage(messageOf(error))) return true;
  // A member that times out on its Raft group reports it only as text, sometimes before our own deadline.
  if (transport && /context (deadline exceeded|canceled)/.test(messageOf(error))) return true;
  // etcd has no status for a dropped proposal, and does not map the others to UNAVAILABLE in every call and version.
  return /raft proposal dropped|etcdserver: (request timed out|leader changed|no leader|server stopped|not capable)/.test(
    messageOf(error),
  );
}

/** True if the store is full. etcd can report this for a write that it applied: the one that filled it. */
export const isFull = (error: unknown): boolean =>
  error instanceof GRPCResourceExhastedError && /database space exceeded/.test(messageOf(error));

/** True if the request never left this process or was not proposed. No gRPC status makes this distinction. */
function neverProposed(error: unknown): boolean {
  // etcd3 closes all channels of an endpoint when one of its calls fails or a stream is cancelled.
  return /No connection established|Waiting for LB pick|Channel closed before call started|raft proposal dropped|etcdserver: too many requests/.test(
    messageOf(error),
  );
}

/** Converts anything that an etcd call throws into a ClusterError. */
export function storeError(error: unknown, endpoints: Endpoint[]): ClusterError {
  if (error instanceof ClusterError) return error;
  const seen = messageOf(error ?? 'no endpoint answered in time');
  const where = endpoints.map((endpoint) => endpoint.address).join(', ');
  if (error instanceof EtcdLeaseInvalidError)
    return new ClusterError('not-found', 'the lease is gone', { seen }, error);
  if (isFull(error)) {
    const next = 'run claudecluster store compact on a voter; the last write may have been applied despite this error';
    return new ClusterError('disk', 'the store is full and rejects writes', { seen, next }, error);
  }
  if (error instanceof EtcdPermissionDeniedError || error instanceof GRPCUnauthenticatedError) {
    return new ClusterError('denied', 'the store rejected this certificate', { seen }, error);
  }
  if (error === undefined || isUnanswered(error)) {
    const wanted = `an answer from ${where}`;
    return new ClusterError('unavailable', 'the store is not responding', { seen, wanted }, error);
  }
  return new ClusterError('internal', `the store rejected the request: ${seen}`, { seen }, error);
}
