/** The types of an update request and of its result: the plan with its refusals (P8). */

import type { Refusal } from '../../base/refusal.ts';
import type { NodeRole } from '../../ports/membership.ts';
import type { ReleaseRef, VersionInfo } from '../../ports/release-info.ts';
import type { Observation } from './observation.ts';
import type { RequestedOptions, UpdateOptions } from './options.ts';
import type { UpdateRecord } from './record.ts';

export interface UpdateRequest {
  /** Only phase 0: no effect on any node. */
  dryRun?: boolean;
  /** Release in the leader's store; default: what the leader's `dist` points to. */
  buildHash?: string;
  /** Start only if the plan has this hash. */
  planHash?: string;
  options?: RequestedOptions;
  /** The requester, who is named in the record. */
  by?: string;
  kind?: 'update' | 'straggler';
}

export interface UpdateResult {
  plan: UpdatePlan;
  /** null for a dry run, and when preflight refused. */
  record: UpdateRecord | null;
}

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
  /** The highest protocol that every member and the target speak. */
  protocol: number;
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

/** Everything that preflight checks. */
export interface PreflightInput {
  observation: Observation;
  /** The nodes whose known-good release could not be verified, with the reason. */
  unverified?: Record<string, string>;
  options: UpdateOptions;
  /** The target as just verified on the leader's disk, or the reason why it is invalid. */
  release: { version: VersionInfo; sizeBytes: number; inodes?: number } | { invalid: string; next: string };
  /** The running update, if any. */
  running: { id: string; kind?: UpdateRecord['kind']; startedBy: string; startedAt: string } | null;
  quarantine: { buildHash: string; why: string } | null;
  /** The voter hold. Only one voter may be out of service at a time (P1). Default: none. */
  voterHold?: { nodeId: string; seen: string; next: string } | null;
  /** The step of the running CA rotation, or null. */
  cas?: string | null;
  /** The current leader, for the refusal if it is another node. */
  leader: string | null;
  /** The hash of the approved plan, or null to accept any plan. */
  planHash: string | null;
  /** The refusals for services that the target could not read. Default: none. */
  formats?: Refusal[];
  /** Additional warnings for the plan. Default: none. */
  notes?: string[];
}
