/**
 * The state of the leadership. The store has two keys: the leader key, on the leader's lease, and the epoch, which
 * outlives it. Each node tracks the last leader that it saw and its own term, and notifies listeners of changes.
 */
import { parseOrNull } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Leadership } from '../../ports/raft.ts';
import type { Compare, KeyValue, Lease, Op, Store } from '../../ports/store.ts';
import { type LeaderRecord, leaderRecordSchema } from '../members/records.ts';

/** The leader and epoch keys as read. */
export interface LeaderKeys {
  leader: LeaderRecord | null;
  leaderKv: KeyValue | null;
  epoch: number;
  epochRevision: number;
}

/** Reads both keys linearizably, one after the other. Throws ClusterError 'unavailable'. */
export async function readLeader(store: Store): Promise<LeaderKeys> {
  // Read the epoch first. If it changes before the second read, a transaction that compares both keys fails.
  const epochKv = await store.get(keys.epoch);
  const leaderKv = await store.get(keys.leader);
  const leader = parseLeader(leaderKv);
  const epoch = Math.max(parseEpoch(epochKv), leader?.epoch ?? 0);
  return { leader, leaderKv, epoch, epochRevision: epochKv?.modRevision ?? 0 };
}

/**
 * Needs only one read while the leader is unchanged, as both keys change together. Throws ClusterError 'unavailable'.
 */
export async function readLeaderAgain(store: Store, before: LeaderKeys | null): Promise<LeaderKeys> {
  const last = before?.leaderKv?.modRevision;
  if (before === null || last === undefined) return readLeader(store);
  return (await store.get(keys.leader))?.modRevision === last ? before : readLeader(store);
}

export function parseLeader(kv: KeyValue | null): LeaderRecord | null {
  return parseOrNull(kv?.value, leaderRecordSchema);
}

export function parseEpoch(kv: KeyValue | null): number {
  const stored = Number(kv?.value ?? 0);
  return Number.isSafeInteger(stored) ? stored : 0;
}

export const leaderValue = (node: string, epoch: number): string =>
  JSON.stringify({ node, epoch } satisfies LeaderRecord);

/** Comparisons that hold if neither key has changed since it was read. */
export function leaderUnchanged(seen: LeaderKeys): Compare[] {
  return [
    { key: keys.leader, modRevision: seen.leaderKv?.modRevision ?? 0 },
    { key: keys.epoch, modRevision: seen.epochRevision },
  ];
}

/** Operations that make `node` the leader with `epoch`, for the lifetime of the lease. */
export function putLeader(node: string, epoch: number, leaseId: string): Op[] {
  return [
    { put: keys.leader, value: leaderValue(node, epoch), leaseId },
    { put: keys.epoch, value: String(epoch) },
  ];
}

export interface LeadershipView extends Leadership {
  /** This node is the leader, as far as it knows. */
  isLeader: boolean;
}

/** This node's term as the leader (not a Raft term): its epoch, the revision of the leader key, and the key's lease. */
export interface Term {
  epoch: number;
  modRevision: number;
  lease: Lease;
}

export interface LeaderState {
  /** False as soon as the lease may have expired. Checks the clock on every call. */
  isLeader(): boolean;
  /** The epoch of this node's leadership; 0 if it is not the leader. */
  epoch(): number;
  /** A comparison that lets a write succeed only during this leadership; null if this node is not the leader. */
  fence(): Compare | null;
  /** The last known state, without reading the store. */
  view(): LeadershipView;
  /** The term held at the last read of the store. `isLeader` shows whether it is still valid. */
  term(): Term | null;
  /** Stops acting as the leader. */
  drop(): void;
  /** Like `drop`, but reading the same key again does not restore the term. Returns the term that was held. */
  giveUp(): Term | null;
  /** Whether the store still has the key that was given up. */
  givenUp(seen: LeaderKeys): boolean;
  /** Gives up the leadership permanently: no later read grants a term. */
  resign(): void;
  resigned(): boolean;
  /** Updates the state from the keys that were read. */
  note(seen: LeaderKeys): void;
  /** Notifies the listeners if the view has changed. */
  notifyListeners(): void;
  onChange(listener: (view: LeadershipView) => void): () => void;
}

export interface LeaderStateOptions {
  nodeId: string;
  logger: Logger;
  lease(): Lease | null;
}

export function createLeaderState({ nodeId, logger, lease: ownLease }: LeaderStateOptions): LeaderState {
  const listeners = new Set<(view: LeadershipView) => void>();
  let term: Term | null = null;
  let lastSeen: Leadership = { leader: null, epoch: 0 };
  let lastView = '';
  let resigned = false;
  /** Revision of the key that was given up. */
  let givenUpRevision = 0;

  const givenUp = ({ leaderKv }: LeaderKeys): boolean => leaderKv !== null && leaderKv.modRevision === givenUpRevision;
  const isLeader = (): boolean => term?.lease.alive() ?? false;
  const view = (): LeadershipView => {
    const leads = isLeader();
    // After this node loses the leadership, it reports no leader until it sees a new one.
    const leader = lastSeen.leader === nodeId && !leads ? null : lastSeen.leader;
    return { leader, epoch: lastSeen.epoch, isLeader: leads };
  };
  const notifyListeners = (): void => {
    const now = view();
    const serialized = JSON.stringify(now);
    if (serialized === lastView) return;
    lastView = serialized;
    logger.info({ nodeId, ...now }, now.isLeader ? 'this node is the leader' : `leader: ${now.leader ?? 'none'}`);
    for (const listener of listeners) listener(now);
  };

  return {
    isLeader,
    epoch: () => (isLeader() ? (term?.epoch ?? 0) : 0),
    fence: () => (term && isLeader() ? { key: keys.leader, modRevision: term.modRevision } : null),
    view,
    term: () => term,
    drop() {
      term = null;
    },
    giveUp() {
      const held = term;
      term = null;
      givenUpRevision = held?.modRevision ?? givenUpRevision;
      return held;
    },
    givenUp,
    resign() {
      resigned = true;
    },
    resigned: () => resigned,
    note(seen) {
      lastSeen = { leader: seen.leader?.node ?? null, epoch: seen.epoch };
      const lease = ownLease();
      const ours =
        seen.leaderKv && seen.leader?.node === nodeId && lease !== null && seen.leaderKv.leaseId === lease.id;
      term =
        ours && !resigned && !givenUp(seen)
          ? { epoch: seen.epoch, modRevision: seen.leaderKv?.modRevision ?? 0, lease }
          : null;
      notifyListeners();
    },
    notifyListeners,
    onChange(listener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
  };
}
