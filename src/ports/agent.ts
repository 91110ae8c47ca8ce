import type { ReleaseRef } from './release-info.ts';

/** A trial as the node reports it. */
export interface TrialView {
  updateId: string;
  /** The buildHashes of the release on trial and of the rollback target. */
  release: string;
  knownGood: string;
  epoch: number;
  /** Has `dist` been switched to the release on trial? */
  switched: boolean;
  bootsUsed: number;
  bootsMax: number;
  /** Milliseconds left for becoming healthy (null: it did) and for the commit. */
  healthyInMs: number | null;
  commitInMs: number;
  /** Starts that did not count, because the previous process was stopped or restarted externally. Absent: none. */
  spared?: number;
  /**
   * Earlier incarnations that the current one replaces, because an external stop or a reboot ended them. Absent: none.
   */
  replaced?: string[];
}

/** A committed release on probation. After three starts without becoming healthy, the node rolls back to `previous`. */
export interface ProbationView {
  updateId: string;
  /** buildHash that is on probation, and the one before it. */
  release: string;
  previous: string;
}

/** A node's record of its last rollback. */
export interface RollbackView {
  updateId: string;
  release: string;
  knownGood: string;
  /**
   * The cause: boots | healthy-deadline | commit-deadline | leader | operator | trial-unreadable | probation | damaged.
   */
  cause: string;
  why: string;
  /** How the last run of the failed release ended. */
  exitCode: number | null;
  signal: string | null;
  logTail: string[];
  at: string;
}

/** A release on a node's disk whose content does not match its hash. */
export interface DamageView {
  /** buildHash. */
  release: string;
  why: string;
  /** The release is running, or is the rollback target. */
  inUse: boolean;
}

/** What the leader of an update is waiting for right now. The copy in the record is seconds old, to save writes. */
export interface LiveWait {
  updateId: string;
  nodeId: string | null;
  /** Identifies the wait for programs. */
  code?: string;
  what: string;
  seen: string;
  waitedMs: number;
  atMostMs: number;
}

/** The etcd that a voter's next start would use. */
export interface NextEtcd {
  /** The version that etcd reports; null if it reported none. */
  version: string | null;
  /** Why etcd could not start. Absent if it could. */
  problem?: string | undefined;
}

/** The response to HealthCheck: the node's own view of its state. */
export interface NodeHealth {
  /** Only on request: its instances as in its heartbeat, not validated. */
  services?: unknown;
  nodeId: string;
  service: string;
  incarnation: string;
  /** Tells its machine from a clone. */
  bootId: string;
  healthy: boolean;
  /** Why the node is unhealthy; empty when healthy. */
  reasons: string[];
  /** The release of the responding process. */
  release: ReleaseRef;
  /** What `dist` points to: differs from `release` between a switch and the restart. */
  installed: string;
  trial: TrialView | null;
  probation: ProbationView | null;
  /** Why this node could not roll back a trial automatically; '' if it could. */
  wayBack: string;
  /** Damaged releases on its disk. */
  damage: DamageView[];
  /** Time since it last verified its rollback target, ms; null if it has not yet. */
  lastLookMsAgo: number | null;
  /** Whether it runs a command for each notification while it is the leader. */
  hasNotificationHook: boolean;
  lastRollback: RollbackView | null;
  /** Verified releases on its disk. */
  staged: string[];
  /** Highest epoch that the node has seen. */
  epoch: number;
  appliedIndex: number | null;
  draining: boolean;
  runningTasks: number;
  diskFreeBytes: number;
  /** The part of the free space that releases may not use. */
  diskReserveBytes: number;
  /** Free inodes, and how many of them releases may not use. Absent if there is no limit. */
  diskFreeInodes?: number;
  diskReserveInodes?: number;
  heartbeatMs: number;
  /** Set only by a leader whose update is waiting. */
  waitsFor?: LiveWait;
  /** The cluster generation of this voter (cluster/members/generation.ts). Absent for the first, and for workers. */
  founding?: string;
  /** Absent for workers, and with external etcd. */
  nextEtcd?: NextEtcd;
  /** The deployment that holds this host. The node's own update waits for it. Absent: none. */
  heldBy?: { service: string; updateId: string };
}

export interface Task {
  /** argv[0] 'claudecluster' is the node's own release. */
  argv: string[];
  cwd?: string;
  env?: Record<string, string>;
  /** Milliseconds until the process group is killed. */
  timeoutMs: number;
  stdin?: Uint8Array;
}

export interface TaskResult {
  /** null when a signal ended it. */
  exitCode: number | null;
  signal: string | null;
  timedOut: boolean;
  stdout: string;
  stderr: string;
}

/** One node's agent. Methods throw ClusterError: 'unavailable' when the node does not answer, 'draining', 'denied', … */
export interface AgentClient {
  executeTask(task: Task, options?: { signal?: AbortSignal }): Promise<TaskResult>;
  healthCheck(timeoutMs: number, detail?: 'with services'): Promise<NodeHealth>;
  drain(draining: boolean, updateId: string, epoch: number): Promise<{ runningTasks: number }>;
}

/** Connections by address (host:port). */
export interface ClientPool {
  /** @param nodeId the node that must respond, so that an altered address cannot lead to another node */
  getConnection(address: string, nodeId: string): AgentClient;
  /** Drops the channel, so that the next call reconnects. */
  closeConnection(address: string): void;
}
