/** The input and the refusals of preflight (P8). */
import type { VersionInfo } from '../../ports/releases.ts';
import type { Observation } from './observation.ts';
import type { UpdateOptions } from './options.ts';

/** One reason why an update may not begin (P8). */
export interface Refusal {
  code: RefusalCode;
  nodeId: string | null;
  seen: string;
  wanted: string;
  next: string;
}

export type RefusalCode =
  | 'not-leader'
  | 'quorum-unsafe'
  | 'node-offline'
  | 'node-draining'
  | 'node-pending'
  | 'node-stale'
  | 'node-unhealthy'
  | 'node-on-trial'
  | 'voter-lagging'
  | 'learner-in-group'
  | 'new-cas'
  | 'no-raft-leader'
  | 'update-running'
  | 'by-hand'
  | 'already-at-target'
  | 'release-invalid'
  | 'protocol'
  | 'needs'
  | 'package'
  | 'disk'
  | 'certificate'
  | 'clock'
  | 'etcd'
  | 'quarantined'
  | 'timing'
  | 'limits'
  | 'unknown-node'
  | 'no-way-back'
  | 'plan-changed';

/** Everything that preflight checks. */
export interface PreflightInput {
  observation: Observation;
  /** The nodes whose known-good release could not be verified, with the reason. */
  unverified?: Record<string, string>;
  options: UpdateOptions;
  /** The target as just verified on the leader's disk, or the reason why it is invalid. */
  release: { version: VersionInfo; sizeBytes: number; inodes?: number } | { invalid: string; next: string };
  /** The running update, if any. */
  running: { id: string; startedBy: string; startedAt: string } | null;
  quarantine: { buildHash: string; why: string } | null;
  /** The voter hold. Only one voter may be out of service at a time (P1). Default: none. */
  byHand?: { nodeId: string; seen: string; next: string } | null;
  /** The step of the running CA rotation, or null. */
  cas?: string | null;
  /** The current leader, for the refusal if it is another node. */
  leader: string | null;
  /** The hash of the approved plan, or null to accept any plan. */
  planHash: string | null;
  /** Additional warnings for the plan. Default: none. */
  notes?: string[];
}
