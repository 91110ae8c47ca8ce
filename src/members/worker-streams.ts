/** The workers that this voter hears now, and when a stream ends without the worker's doing: silence, or a voter without a lease. */
import { asClusterError, ClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';
import type { Lease } from '../ports/store.ts';
import type { WorkerRecord } from './worker-record.ts';

/** How long a voter keeps its workers after losing its lease. A new lease often follows immediately. */
const leaseGraceMs = 1_000;

export interface StreamsDeps {
  /** This voter's nodeId. */
  nodeId: string;
  clock: Clock;
  logger: Logger;
  lease(): Lease | null;
}

/** A worker with an open or recently broken stream. */
export interface Heard {
  nodeId: string;
  record: WorkerRecord;
  /** The time of the last report, or of the stream's start. */
  heardMs: number;
  /** The stream is closed after this long without a report. */
  silentMs: number;
  /** The worker goes offline this long after its stream broke. */
  leaseMs: number;
  /** When the stream broke, or null. */
  leftMs: number | null;
  end: AbortController;
}

export interface WorkerStreams {
  get(nodeId: string): Heard | undefined;
  /** Adds a stream, and closes the worker's previous one. */
  add(one: Heard): void;
  /** Lists the workers that have an open stream and are still reporting. */
  open(): Heard[];
  /** Closes the stream and sends the reason to the worker. The record stays. */
  end(one: Heard, why: ClusterError): void;
  endAll(why: string): void;
  /** Deletes the worker's record. Never rejects. */
  remove(one: Heard): Promise<void>;
  /** Drops workers that stopped reporting or did not reconnect, and all workers if this voter has no lease. */
  look(): void;
  /** Creates the error that sends a worker to another voter. */
  away(why: string): ClusterError;
}

export function createWorkerStreams(deps: StreamsDeps): WorkerStreams {
  const { nodeId: via, clock, logger } = deps;
  const heard = new Map<string, Heard>();
  let withoutLeaseMs: number | null = null;

  const away = (why: string): ClusterError =>
    new ClusterError('unavailable', `${via} ${why}`, { nodeId: via, next: 'connect to another voter' });
  const end = (one: Heard, why: ClusterError): void => {
    if (heard.get(one.nodeId) === one) heard.delete(one.nodeId);
    one.record.stop();
    one.end.abort(why);
  };
  const endAll = (why: string): void => {
    for (const one of [...heard.values()]) end(one, away(why));
  };
  const remove = (one: Heard): Promise<void> =>
    one.record.remove().catch((thrown: unknown) => {
      // The record will expire with the lease.
      logger.debug({ worker: one.nodeId, error: asClusterError(thrown).message }, 'cannot remove a worker record');
    });
  const isOver = ({ leftMs, heardMs, leaseMs, silentMs }: Heard): boolean =>
    leftMs === null ? clock.nowMs() - heardMs > silentMs : clock.nowMs() - leftMs > leaseMs;

  return {
    away,
    end,
    endAll,
    remove,
    get: (nodeId) => heard.get(nodeId),
    add(one) {
      const before = heard.get(one.nodeId);
      if (before !== undefined) end(before, away(`has a newer stream from ${one.nodeId}`));
      heard.set(one.nodeId, one);
    },
    open: () => [...heard.values()].filter((one) => one.leftMs === null && !isOver(one)),
    look() {
      withoutLeaseMs = deps.lease() === null ? (withoutLeaseMs ?? clock.nowMs()) : null;
      const hasNone = withoutLeaseMs !== null && clock.nowMs() - withoutLeaseMs > leaseGraceMs;
      if (hasNone && heard.size > 0) endAll('has no lease in the store');
      for (const one of [...heard.values()].filter(isOver)) {
        if (one.leftMs === null) logger.info({ worker: one.nodeId }, 'worker is not responding');
        end(one, away(`received no report from ${one.nodeId} for ${one.silentMs} ms`));
        void remove(one);
      }
    },
  };
}
