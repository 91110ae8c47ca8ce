/**
 * Sends the reads of one turn of the event loop as one read-only transaction. A request costs the daemon far more
 * processor time than a key does. Each read still begins after it was asked for, so it stays linearizable.
 */
import type { IRangeRequest, IRangeResponse } from 'etcd3';
import { asClusterError } from '../../errors.ts';
import { callDeadline } from './connect.ts';
import type { EtcdFailover } from './failover.ts';

/** The answers to several ranges, in their order and all of one revision. */
export interface Ranges {
  answers: Pick<IRangeResponse, 'kvs' | 'count'>[];
  revision: number;
}

/** Throws like `EtcdFailover.request`. */
export type ReadRanges = (ranges: IRangeRequest[]) => Promise<Ranges>;

interface PendingRead {
  ranges: IRangeRequest[];
  resolve(result: Ranges | Promise<Ranges>): void;
  reject(thrown: unknown): void;
}

/** etcd allows 128 operations in a transaction by default. */
const maxRanges = 32;

export function createReads(failover: Pick<EtcdFailover, 'request'>): ReadRanges {
  const send: ReadRanges = (ranges) =>
    failover.request('read', async ({ client }, timeoutMs) => {
      const [only, ...others] = ranges;
      if (only !== undefined && others.length === 0) {
        const answer = await client.kv.range(only, callDeadline(timeoutMs));
        return { answers: [answer], revision: Number(answer.header.revision) };
      }
      const success = ranges.map((range) => ({ request_range: range }));
      const { responses, header } = await client.kv.txn({ compare: [], success, failure: [] }, callDeadline(timeoutMs));
      return { answers: responses.map((one) => one.response_range), revision: Number(header.revision) };
    });

  const sendTogether = async (reads: PendingRead[]): Promise<void> => {
    try {
      const { answers, revision } = await send(reads.flatMap(({ ranges }) => ranges));
      for (const { ranges, resolve } of reads) resolve({ answers: answers.splice(0, ranges.length), revision });
    } catch (thrown) {
      // A full store refuses transactions but not single reads, and a refusal may concern only one of the keys.
      const isFinal = reads.length === 1 || asClusterError(thrown).code === 'unavailable';
      for (const { ranges, resolve, reject } of reads) {
        if (isFinal) reject(thrown);
        else resolve(send(ranges));
      }
    }
  };

  let batch: { reads: PendingRead[]; ranges: number } | null = null;
  return (ranges) =>
    new Promise((resolve, reject) => {
      if (batch === null || batch.ranges + ranges.length > maxRanges) {
        const next = { reads: [], ranges: 0 };
        batch = next;
        setImmediate(() => {
          if (batch === next) batch = null;
          void sendTogether(next.reads);
        });
      }
      batch.reads.push({ ranges, resolve, reject });
      batch.ranges += ranges.length;
    });
}
