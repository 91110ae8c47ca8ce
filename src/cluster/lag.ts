/** Tracks how far each voter is behind the Raft leader. */
import type { RaftPeer } from '../ports/raft.ts';

/** Returns the number of Raft entries that the voter has yet to apply, or null for a worker or if unknown. */
export function lagOf(nodeId: string, peers: readonly RaftPeer[]): number | null {
  const leader = peers.find((peer) => peer.isRaftLeader);
  const peer = peers.find((one) => one.nodeId === nodeId);
  if (peer?.appliedIndex == null || leader?.appliedIndex == null) return null;
  return Math.max(0, leader.appliedIndex - peer.appliedIndex);
}

export interface LagWatch {
  /** Returns the lag in entries and the ms since it last decreased. Both are null for a worker or if unknown. */
  measure(nodeId: string, peers: RaftPeer[], nowMs: number): { lag: number | null; stillMs: number | null };
}

export function createLagWatch(): LagWatch {
  const lags = new Map<string, { lag: number; atMs: number }>();
  return {
    measure(nodeId, peers, nowMs) {
      const lag = lagOf(nodeId, peers);
      if (lag === null) {
        lags.delete(nodeId);
        return { lag: null, stillMs: null };
      }
      const before = lags.get(nodeId);
      if (before === undefined || lag < before.lag || lag === 0) lags.set(nodeId, { lag, atMs: nowMs });
      return { lag, stillMs: nowMs - (lags.get(nodeId)?.atMs ?? nowMs) };
    },
  };
}
