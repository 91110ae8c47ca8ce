import type { NodeRole } from '../../ports/membership.ts';
import type { ReleaseRef, VersionInfo } from '../../ports/releases.ts';
import type { Refusal } from './refusal.ts';

/** The result of a dry run: what an update would do, and every reason why it cannot begin (P8). */
export interface UpdatePlan {
  target: VersionInfo;
  /** SHA-256 of the plan. The same cluster, target and options give the same hash. */
  planHash: string;
  /** `skip`: the node already runs the target. `left`: why it is excluded, or '' if it is not. */
  order: { nodeId: string; role: NodeRole; from: ReleaseRef | null; skip: boolean; left: string; address: string }[];
  voters: number;
  healthyVoters: number;
  quorum: number;
  /** The highest protocol that every member and the target speak. Absent in the plans of older builds. */
  protocol?: number;
  /** Raft leader moves that are expected. */
  leaderMoves: string[];
  /**
   * Upper bound for the transfer: the release's size for each node. Files that a node already has are not transferred.
   */
  bytesAtMost: number;
  bestMs: number;
  worstMs: number;
  refusals: Refusal[];
  /** Warnings that do not prevent the update. */
  notes: string[];
}
