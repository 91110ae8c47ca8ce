/** The document of `status --json`, shared by the CLI, MCP and gRPC. */
import type { ErrorDetail } from '../../errors.ts';
import type { TrialView } from '../../ports/agent.ts';
import type { LowDisk, Pressure } from '../../ports/conditions.ts';
import type { HostPackage, NodeRole, NodeStatus } from '../../ports/membership.ts';
import type { ReleaseRef } from '../../ports/release-info.ts';
import type { BackupStatus } from '../backups.ts';
import type { CaProgress } from '../members/ca-steps.ts';
import type { RebootSchedule } from '../reboot/api.ts';
import type { UpdateRecord } from '../update/record.ts';

export interface NodeStatusView {
  nodeId: string;
  role: NodeRole;
  status: NodeStatus;
  address: string;
  /** The addresses at which clients reach its host. Absent without any. */
  publicAddresses?: string[];
  release: ReleaseRef | null;
  trial: TrialView | null;
  incarnation: string;
  lastSeenMsAgo: number | null;
  /** The voter that relays this worker's heartbeats. Absent if the node is offline or writes them itself. */
  via?: string;
  /** Versions of the host's package. Absent if the node is offline or not on an installed host. */
  host?: HostPackage;
  /** When its certificate expires. Absent if the node is offline. */
  certificate?: { until: string; daysLeft: number; cas?: string };
  /** How far its clock is ahead of the other nodes', ms; negative if behind. Absent within about a minute. */
  clockAheadMs?: number;
  /** How many entries the voter is behind the Raft leader. Absent for workers and offline nodes. */
  lag?: number;
  /** Absent without any. */
  lowDisks?: LowDisk[];
  /** Likewise. */
  pressures?: Pressure[];
  /** Why its host needs a reboot, if it does. */
  rebootNeed?: string;
  healthy: boolean;
  reasons: string[];
  /** Problems on its host that do not make the node unhealthy. */
  warnings?: string[];
}

export interface Audience {
  /** No webhook works, and the leader has no hook. A ping reports only a dead cluster, so it does not count. */
  nobody: boolean;
  webhooks: number;
  /** Those of `webhooks` that have unsubscribed or keep failing. */
  failing: number;
  hook: boolean;
  pings: number;
}

export interface ClusterStatus {
  cluster: {
    id: string;
    leader: string | null;
    epoch: number;
    /** nodeId. */
    raftLeader: string | null;
    term: number;
    voters: number;
    healthyVoters: number;
    quorum: number;
    /** The size of the largest store among the voters, and the quota. Absent if no voter reported a size. */
    store?: { bytes: number; quotaBytes: number };
  };
  nodes: NodeStatusView[];
  /** The running update; null: none. */
  update: UpdateRecord | null;
  /** The schedule of `nodes reboot --at`, if any. */
  rebootSchedule?: RebootSchedule;
  /** The voter hold, if any: the voter, the trial or purpose, and when it was acquired. */
  byHand?: { nodeId: string; updateId: string; at: string };
  /** The CA rotation in progress, if any: `claudecluster ca status`. */
  cas?: CaProgress;
  /** The result of the last backup, if any. */
  backup?: BackupStatus;
  /** Who would be notified of a problem. */
  notified?: Audience;
  /** Set if the responding node cannot read the record of the running update: the reason, and what to do. */
  updateProblem?: { message: string } & ErrorDetail;
  /** buildHash of the release that the cluster has committed; null before the first update. */
  release: string | null;
}
