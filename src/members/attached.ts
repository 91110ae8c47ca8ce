/**
 * The workers of this voter (ADR 19): each has one stream to one voter, which keeps its record in the store. worker-streams:
 * who is heard, and when a stream is ended · worker-record: what is written, and when · settle-records: what is written again ·
 * news: what workers are told.
 */
import type { ClusterError } from '../errors.ts';
import type { Lease, Store } from '../ports/store.ts';
import type { LiveMembership } from './membership.ts';
import type { News, Reply } from './news.ts';
import type { NodeRecord } from './records.ts';
import { registerMember } from './registration.ts';
import { type SettleDeps, settleSeen, writeAgain } from './settle-records.ts';
import { createWorkerRecord } from './worker-record.ts';
import { createWorkerStreams, type Heard, type StreamsDeps } from './worker-streams.ts';

/** Interval between checks for workers that have stopped reporting. */
const lookMs = 250;
/** A stream is closed if its first report does not arrive within this time. */
const firstReportMs = 5_000;

export interface AttachedDeps extends StreamsDeps, SettleDeps {
  store: Store;
  membership: Pick<LiveMembership, 'onChange' | 'lastView' | 'getAllNodes'>;
  onLease(listener: () => void): () => void;
  /** Whether this voter's bootstrap file lists the node as an initial node of the cluster. */
  isNamed(nodeId: string): boolean;
  /** The protocol that all members speak. */
  protocol(): number;
  /** Returns the same object until its content changes. */
  news(): News;
}

/** One stream of one worker. */
export interface Attachment {
  /** Writes the report to the store if necessary. Throws ClusterError, which ends the stream. */
  report(record: NodeRecord): Promise<Reply>;
  /** Aborts, with a ClusterError as its reason, when this voter ends the stream. */
  ended: AbortSignal;
  /**
   * Call when the stream has ended. With `goodbye` the worker is shutting down, and its record is removed at once.
   * Never rejects.
   */
  close(goodbye: boolean): Promise<void>;
}

export interface Attached {
  /** Throws ClusterError 'unavailable' if this voter cannot accept workers now. */
  attach(nodeId: string): Attachment;
  /** Monitors the streams until `signal` aborts. Never rejects. */
  run(signal: AbortSignal): Promise<void>;
  /**
   * Sends the workers to other voters, and waits up to `ms` for them to move. Call before revoking this voter's lease.
   */
  sendAway(ms: number): Promise<void>;
}

export function createAttached(deps: AttachedDeps): Attached {
  const { nodeId: via, store, clock } = deps;
  const streams = createWorkerStreams(deps);
  let stopping = false;
  deps.membership.onChange(() => settleSeen(deps, streams));
  deps.onLease(() => void writeAgain(deps, streams));

  return {
    attach(nodeId) {
      if (stopping) throw streams.away('is stopping');
      if (deps.lease() === null) throw streams.away('has no lease in the store');
      const record = createWorkerRecord({ store, via, nodeId });
      const times = { heardMs: clock.nowMs(), silentMs: firstReportMs, leaseMs: firstReportMs, leftMs: null };
      const one: Heard = { nodeId, record, ...times, end: new AbortController() };
      streams.add(one);
      let told: News | null = null;
      return {
        ended: one.end.signal,
        async report(given) {
          const lease = deps.lease();
          if (lease === null) throw streams.away('has no lease in the store');
          await recordReport(deps, one, given, lease);
          if (one.end.signal.aborted) throw one.end.signal.reason as ClusterError;
          const news = deps.news();
          const isNew = news !== told;
          told = news;
          return { recorded: given.seq, wall: clock.wallIso(), ...(isNew ? { news } : {}) };
        },
        async close(goodbye) {
          if (streams.get(nodeId) !== one) return;
          one.leftMs = clock.nowMs();
          if (!goodbye) return;
          streams.end(one, streams.away(`closed the stream because ${nodeId} is stopping`));
          await streams.remove(one);
        },
      };
    },
    async run(signal) {
      while (!signal.aborted) {
        streams.look();
        await clock.sleep(lookMs, signal);
      }
    },
    async sendAway(ms) {
      stopping = true;
      const sent = new Set(streams.open().map((one) => one.nodeId));
      streams.endAll('is stopping');
      const endsAtMs = clock.nowMs() + ms;
      while (sent.size > 0 && clock.nowMs() < endsAtMs) {
        const nodes = await deps.membership.getAllNodes();
        const others = nodes.some((one) => one.role === 'voter' && one.nodeId !== via && one.status === 'active');
        if (!others || !nodes.some((one) => one.via === via && sent.has(one.nodeId))) return;
        await clock.sleep(50);
      }
    },
  };
}

async function recordReport(deps: AttachedDeps, one: Heard, given: NodeRecord, lease: Lease): Promise<void> {
  const { store, clock } = deps;
  one.heardMs = clock.nowMs();
  one.leaseMs = given.leaseMs;
  one.silentMs = Math.max(given.leaseMs, 3 * given.heartbeatMs);
  if (one.record.last() === null) {
    const { address, protocol, release, needsVoter = false } = given;
    // Approval comes from this voter's files, never from the worker's report.
    const approved = deps.isNamed(one.nodeId);
    await registerMember(store, {
      nodeId: one.nodeId,
      address,
      role: 'worker',
      approved,
      protocol,
      release,
      needsVoter,
    });
  }
  // A commit requires three recorded heartbeats (P4). With protocol 1, a leader considers a node offline if its
  // sequence number does not grow.
  const always = given.trial !== null || given.status !== 'active' || deps.protocol() < 2;
  await one.record.keep(given, lease, always);
}
