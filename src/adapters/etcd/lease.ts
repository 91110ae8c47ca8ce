/**
 * A lease that tracks its guaranteed lifetime on the monotonic clock. etcd3's own lease detects a loss only after two
 * TTLs.
 */
import { within } from '../../base/within.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Lease } from '../../ports/store.ts';
import { callDeadline, type Endpoint } from './connect.ts';
import type { EtcdFailover } from './failover.ts';

/** Pause after a keepalive that failed, ms. */
const retryMs = 150;

/** Lease ids travel as decimal text in etcd3's messages and as hex everywhere in our records. */
export const leaseToHex = (decimal: string): string => (decimal === '0' ? '' : BigInt(decimal).toString(16));
export const leaseToDecimal = (hex: string): string => (hex === '' ? '0' : BigInt(`0x${hex}`).toString(10));

/**
 * Grants a lease of at least `ttlSeconds`, and keeps it alive if `kept` is set. The lease counts as lost a tenth of the
 * TTL before the server can expire it (P6): the server counts from receiving the last keepalive, the client from
 * sending it.
 */
export async function grantLease(
  failover: EtcdFailover,
  clock: Clock,
  ttlSeconds: number,
  kept: boolean,
): Promise<Lease> {
  let sentMs = clock.nowMs();
  const granted = await failover.request('write', (endpoint, timeoutMs) => {
    sentMs = clock.nowMs();
    return endpoint.client.leaseClient.leaseGrant({ TTL: Math.max(1, Math.ceil(ttlSeconds)) }, callDeadline(timeoutMs));
  });
  const ttlMs = Number(granted.TTL) * 1_000;
  const validForMs = ttlMs * 0.9;
  const lost = new AbortController();
  const stop = new AbortController();
  let validUntilMs = sentMs + validForMs;

  const alive = (): boolean => !lost.signal.aborted && !stop.signal.aborted && clock.nowMs() < validUntilMs;

  const keeper = createKeeper(failover, clock, granted.ID);
  const keep = async (): Promise<void> => {
    let pauseMs = ttlMs / 3;
    while (!stop.signal.aborted) {
      await clock.sleep(Math.max(1, Math.min(pauseMs, validUntilMs - clock.nowMs())), stop.signal);
      if (stop.signal.aborted) return;
      if (clock.nowMs() >= validUntilMs) break;
      const askedMs = clock.nowMs();
      const timeoutMs = Math.min(ttlMs / 3, validUntilMs - askedMs);
      const answer = await keeper.keepAlive(timeoutMs);
      if (answer === 'ended') break;
      if (answer === 'kept') validUntilMs = askedMs + validForMs;
      pauseMs = answer === 'kept' ? ttlMs / 3 : retryMs;
    }
    if (!stop.signal.aborted) lost.abort();
  };
  if (kept) void keep().finally(keeper.close);

  return {
    id: leaseToHex(granted.ID),
    lost: lost.signal,
    alive,
    revoke: async () => {
      stop.abort();
      lost.abort();
      await failover
        .request('write', (endpoint, timeoutMs) =>
          endpoint.client.leaseClient.leaseRevoke({ ID: granted.ID }, callDeadline(Math.min(timeoutMs, 1_000))),
        )
        .catch(() => undefined); // It expires after its TTL.
    },
  };
}

type KeepAlive = 'kept' | 'ended' | 'no answer';

interface KeepAliveStream {
  endpoint: Endpoint;
  /** Sends one keepalive. After 'no answer' the stream must be closed, so that a late answer counts for nothing. */
  ask(): Promise<KeepAlive>;
  close(): void;
}

/** Renews a lease over one stream for as long as that answers, because opening a stream costs more than using it. */
function createKeeper(failover: EtcdFailover, clock: Clock, id: string) {
  let stream: KeepAliveStream | null = null;
  const close = (): void => {
    stream?.close();
    stream = null;
  };
  return {
    close,
    async keepAlive(timeoutMs: number): Promise<KeepAlive> {
      const endpoint = failover.inOrder()[0];
      if (!endpoint) return 'no answer';
      if (stream?.endpoint !== endpoint) close();
      stream ??= openStream(endpoint, id);
      const answer = (await within(clock, timeoutMs, stream.ask())) ?? 'no answer';
      if (answer !== 'no answer') return answer;
      close();
      failover.suspect(endpoint);
      return answer;
    },
  };
}

function openStream(endpoint: Endpoint, id: string): KeepAliveStream {
  let answer: (result: KeepAlive) => void = () => undefined;
  let isBroken = false;
  const broken = (): void => {
    isBroken = true;
    answer('no answer');
  };
  const opening = endpoint.client.leaseClient.leaseKeepAlive().then((call) => {
    call.on('error', broken);
    call.on('end', broken);
    call.on('data', ({ TTL }) => answer(TTL === '0' ? 'ended' : 'kept'));
    return call;
  });
  return {
    endpoint,
    ask: () =>
      new Promise((resolve) => {
        answer = resolve;
        if (isBroken) resolve('no answer');
        else opening.then((call) => call.write({ ID: id })).catch(broken);
      }),
    close: () => void opening.then((call) => call.cancel()).catch(() => undefined),
  };
}
