/**
 * How this node stands to the leadership: who was last seen to lead, and the term that it holds itself, as long as its lease
 * lives. Tells whoever listens when that changes.
 */
import { keys } from '../../base/store-keys.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Leadership } from '../../ports/raft.ts';
import type { Compare, Lease } from '../../ports/store.ts';
import type { Seen } from './leader-keys.ts';

export interface LeadershipView extends Leadership {
  /** This node is the leader, as far as it knows. */
  isLeader: boolean;
}

/** What makes this node the leader: a key of that revision on that lease. */
export interface Term {
  epoch: number;
  modRevision: number;
  lease: Lease;
}

export interface Standing {
  /** False as soon as the lease may have expired. Checks the clock on every call. */
  isLeader(): boolean;
  /** The epoch of this node's leadership; 0 if it is not the leader. */
  epoch(): number;
  fence(): Compare | null;
  view(): LeadershipView;
  /** The term held at the last read of the store. `isLeader` shows whether it is still valid. */
  term(): Term | null;
  /** Stops acting as the leader, and returns the term that was held. */
  drop(): Term | null;
  /** Like `drop`, but reading the same key again does not restore the term. */
  giveUp(): Term | null;
  /** Whether the store still has the key that was given up. */
  givenUp(seen: Seen): boolean;
  /** Gives up the leadership permanently: no later read grants a term. */
  resign(): void;
  resigned(): boolean;
  /** Updates the state from the keys that were read. */
  note(seen: Seen): void;
  /** Notifies the listeners if the view has changed. */
  notifyListeners(): void;
  onChange(listener: (view: LeadershipView) => void): () => void;
}

export interface StandingOptions {
  nodeId: string;
  logger: Logger;
  lease(): Lease | null;
}

export function createStanding({ nodeId, logger, lease: ownLease }: StandingOptions): Standing {
  const listeners = new Set<(view: LeadershipView) => void>();
  let term: Term | null = null;
  let lastSeen: Leadership = { leader: null, epoch: 0 };
  let told = '';
  let resigned = false;
  /** Revision of the key that was given up. */
  let left = 0;

  const givenUp = ({ leaderKv }: Seen): boolean => leaderKv !== null && leaderKv.modRevision === left;
  const isLeader = (): boolean => term?.lease.alive() ?? false;
  const view = (): LeadershipView => {
    const leads = isLeader();
    // After this node loses the leadership, it reports no leader until it sees a new one.
    const leader = lastSeen.leader === nodeId && !leads ? null : lastSeen.leader;
    return { leader, epoch: lastSeen.epoch, isLeader: leads };
  };
  const notifyListeners = (): void => {
    const now = view();
    const words = JSON.stringify(now);
    if (words === told) return;
    told = words;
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
      const held = term;
      term = null;
      return held;
    },
    giveUp() {
      const held = term;
      term = null;
      left = held?.modRevision ?? left;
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
