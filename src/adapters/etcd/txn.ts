/**
 * Transactions whose response may be lost. While the Raft leader moves, it drops proposals that followers forwarded,
 * and the follower does not respond for seven seconds (etcd 3.4; seen in four of six moves under steady writes).
 */
import type { ICompare, IRequestOp, ITxnRequest } from 'etcd3';
import type { Clock } from '../../ports/clock.ts';
import type { Compare, KeyValue, Op } from '../../ports/store.ts';
import { callDeadline, type Endpoint } from './connect.ts';
import { type EtcdFailover, isFull, isUnanswered, storeError } from './failover.ts';
import { leaseToDecimal } from './lease.ts';
import { endOfPrefix } from './range.ts';

export interface TxnOptions {
  failover: EtcdFailover;
  clock: Clock;
  requestTimeoutMs: number;
  /** After this long without an answer a copy is sent to the next endpoint, ms. */
  hedgeMs: number;
  /** Reads a key linearizably. */
  read(key: string): Promise<KeyValue | null>;
}

/**
 * Applies the transaction at most once. Returns its revision, or 0 if a compare failed. Throws as
 * `EtcdFailover.request` does.
 */
export function runTxn(options: TxnOptions, compares: Compare[], then: Op[]): Promise<number> {
  const request = { compare: compares.map(toCompare), success: then.map(toRequest), failure: [] };
  if (isSafeToResend(compares, then)) return sendCopies(options, request, compares, then);
  return options.failover.request('write', (endpoint, timeoutMs) => send(endpoint, request, timeoutMs));
}

/** Every compared key is put, so of several copies at most one is applied: it breaks the compare of the others. */
function isSafeToResend(compares: Compare[], then: Op[]): boolean {
  return compares.length > 0 && compares.every(({ key }) => then.some((op) => 'put' in op && op.put === key));
}

async function send(endpoint: Endpoint, request: ITxnRequest, timeoutMs: number): Promise<number> {
  const answer = await endpoint.client.kv.txn(request, callDeadline(timeoutMs));
  return answer.succeeded ? Number(answer.header.revision) : 0;
}

/** The results of the copies so far. */
interface Race {
  /** The revision, or 0 if no copy is known to be applied. */
  applied: number;
  refused: boolean;
  error: unknown;
}

async function sendCopies(options: TxnOptions, request: ITxnRequest, compares: Compare[], then: Op[]): Promise<number> {
  const { failover, clock, requestTimeoutMs, hedgeMs } = options;
  const endsAtMs = clock.nowMs() + requestTimeoutMs;
  const race: Race = { applied: 0, refused: false, error: undefined };
  const order = failover.inOrder();
  for (let copies = 1; ; copies += 1) {
    const endpoint = order[(copies - 1) % order.length];
    const leftMs = endsAtMs - clock.nowMs();
    if (!endpoint || leftMs <= 0) throw storeError(race.error, order);
    const responded = new AbortController();
    void send(endpoint, request, leftMs)
      .then((applied) => {
        race.applied ||= applied;
        race.refused ||= applied === 0;
      })
      .catch((error: unknown) => {
        race.error = error;
        if (isUnanswered(error)) failover.suspect(endpoint);
      })
      .finally(() => responded.abort());
    await clock.sleep(Math.min(hedgeMs, leftMs), responded.signal);
    if (race.applied > 0) return race.applied;
    // The refusal of a single copy is final. With several copies, one may be refused because another was applied.
    if (race.refused) return copies > 1 ? appliedRevision(options, compares, then) : 0;
    if (race.error !== undefined && !isUnanswered(race.error)) {
      const revision = isFull(race.error) ? await appliedRevision(options, compares, then) : 0;
      if (revision > 0) return revision;
      throw storeError(race.error, order);
    }
    // A refused connection fails at once, so pause between rounds.
    if (responded.signal.aborted && copies % order.length === 0) await clock.sleep(Math.min(50, hedgeMs));
  }
}

/** Returns the revision at which one of the copies was applied, or 0 if another writer changed the keys. */
async function appliedRevision(options: TxnOptions, compares: Compare[], then: Op[]): Promise<number> {
  let revision = 0;
  for (const { key } of compares) {
    const op = then.find((one) => 'put' in one && one.put === key);
    const now = await options.read(key);
    if (!op || !('put' in op) || now?.value !== op.value) return 0;
    revision = now.modRevision;
  }
  return revision;
}

/** etcd gives a missing key the revision 0, as `Compare` does. */
function toCompare(compare: Compare): ICompare {
  return {
    target: 'Mod',
    result: 'Equal',
    key: Buffer.from(compare.key),
    mod_revision: String(compare.modRevision),
  };
}

function toRequest(op: Op): IRequestOp {
  if ('remove' in op) return { request_delete_range: { key: Buffer.from(op.remove) } };
  if ('removeAll' in op) {
    return { request_delete_range: { key: Buffer.from(op.removeAll), range_end: endOfPrefix(op.removeAll) } };
  }
  const lease = leaseToDecimal(op.leaseId ?? '');
  return { request_put: { key: Buffer.from(op.put), value: Buffer.from(op.value), lease } };
}
