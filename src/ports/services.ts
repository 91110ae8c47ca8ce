/**
 * Services, the applications that a cluster runs: what a release declares, what a node reports about its instance, and
 * what the leader can ask of that node. Names, versions, reasons and log lines come from releases and are untrusted.
 */
import type { RollbackView, TrialView } from './agent.ts';
import type { ReleaseRef, VersionInfo } from './releases.ts';

export type HealthCheckSpec =
  /** The process only has to stay up. */
  | { kind: 'process' }
  | { kind: 'tcp' }
  /** `host` is a loopback address. A `port` of null is the instance's own port. */
  | { kind: 'http'; host: string; port: number | null; path: string }
  | { kind: 'exec'; argv: string[] };

/** A node matches if its name or its role is listed. Two empty lists match every node. */
export interface Placement {
  names: string[];
  roles: ('voter' | 'worker')[];
}

export interface ServiceLimits {
  memoryBytes?: number;
  /** 100 is one core. */
  cpuPercent?: number;
  tasks?: number;
  openFiles?: number;
}

/** A validated manifest with all defaults filled in. It is part of the release, so hosts never parse YAML. */
export interface ServiceSpec {
  v: 1;
  name: string;
  version: string;
  /** The program and its arguments. The host expands `$NAME` and `${NAME}`; `$$` is a dollar sign. */
  run: string[];
  port: number | null;
  health: HealthCheckSpec;
  hosts: Placement;
  env: Record<string, string>;
  requires: string[];
  readyMs: number;
  soakMs: number;
  stopMs: number;
  atOnce: number;
  limits: ServiceLimits;
}

/** 'absent': the empty release is installed, so nothing runs. 'stopped': by `claudecluster stop` or by hand. */
export type InstanceState = 'healthy' | 'starting' | 'unhealthy' | 'stopped' | 'absent';

/** One instance in its node's heartbeat. It has no counter or time, so it changes only when the instance does (P12). */
export interface InstanceSummary {
  /** The buildHash and the version of the installed release. */
  release: string;
  version: string;
  state: InstanceState;
  /** Why it is not healthy, in at most 120 characters. It never quotes the application's output. */
  reason?: string;
  port?: number;
  onTrial?: true;
}

/** A cause of failure that does not count against a release. */
export interface Excuse {
  code: 'daemon-away' | 'leader-away' | 'reboot' | 'disk-full' | 'port-taken' | 'missing-variable' | 'by-hand';
  /** What the host saw, and what to do about it. */
  seen: string;
  next: string;
}

export interface ServiceRollback extends RollbackView {
  /** null: nothing on the host explains the failure. */
  excuse: Excuse | null;
  /** How many times the release was started. */
  starts: number;
  /** The last failed health check, or '' if there was none. */
  lastCheck: string;
}

/** A node's own, current view of its instance of one service. */
export interface InstanceReport {
  state: InstanceState;
  /** Why it is not healthy; '' if it is. */
  reason: string;
  /** Identifies the latest start. It also changes with every stop, and with every switch to the empty release. */
  incarnation: string;
  /** The release of that incarnation, and the one that `dist` points to. */
  release: ReleaseRef;
  installed: string;
  /** How long this incarnation has passed every health check, from the first to the latest one, ms. */
  healthyForMs: number;
  port: number | null;
  trial: TrialView | null;
  /** What would excuse a failure of the open trial. */
  excuse: Excuse | null;
  lastRollback: ServiceRollback | null;
  /** The releases on its disk. It always includes the empty release. */
  staged: string[];
  /** The disruption that holds the host, or null. `service` is 'claudecluster' for the node's own update. */
  heldBy: { service: string; updateId: string } | null;
}

/** A verified release on a node's disk. */
export interface ServiceRelease {
  version: VersionInfo;
  spec: ServiceSpec;
  sizeBytes: number;
  inodes: number;
}

/** What preflight needs to know about a host. */
export interface HostFacts {
  /** The requested variables that the host does not set, and the file that sets them. */
  missing: string[];
  envFile: string;
  /** Why that file cannot be used, without its values; '' if it can. */
  envProblem: string;
  /** True where each instance gets a port of its own, as in `dev up`. */
  assignsPorts: boolean;
  /** Free space above the disk reserve. */
  diskAvailableBytes: number;
}

/** Names the deployment and the leadership that a command belongs to (P6). */
export interface Fenced {
  updateId: string;
  epoch: number;
}

/** The leader's commands for one service on one node, with their results. Repeating a command has no further effect. */
export interface InstanceCommands {
  /** A node that has never seen the service reports it as absent. */
  report: { request: object; result: InstanceReport };
  facts: { request: { requires: string[] }; result: HostFacts };
  /** Verifies a release (P7). Throws 'not-found' or 'verify-failed'. */
  inspect: { request: { release: string }; result: ServiceRelease };
  /** Fetches a release, or verifies the copy on disk. */
  stage: {
    request: { release: string; from: { nodeId: string; address: string }; timeoutMs: number };
    result: { bytesTransferred: number };
  };
  /**
   * Takes or releases the host hold. It throws 'unavailable' while another disruption has it. An unused hold expires.
   * A used one lasts until the trial, rollback or restart has ended.
   */
  hold: { request: Fenced & { held: boolean }; result: null };
  /** Puts a release on trial, and starts a stopped service. Throws 'unavailable' without the host hold. */
  activate: {
    request: Fenced & { release: string; trialMs: number; healthTimeoutMs: number; bootsMax: number };
    result: null;
  };
  /** Throws 'refused' unless this incarnation is healthy now and has been for the release's `soak` (P4). */
  commit: { request: Fenced & { incarnation: string }; result: null };
  rollback: { request: Fenced; result: null };
  /** Runs once for each `updateId`. Throws 'unavailable' without the host hold. */
  operate: { request: Fenced & { action: 'restart' | 'stop' | 'start' }; result: null };
  /** Deletes the releases of an absent instance. Its state directory and environment file stay. */
  remove: { request: { epoch: number }; result: null };
}

export type InstanceCommand = keyof InstanceCommands;

/** The services of one node. Throws ClusterError, with 'unavailable' if the node does not respond. */
export interface ServiceAgent {
  call<C extends InstanceCommand>(
    service: string,
    command: C,
    request: InstanceCommands[C]['request'],
    limits?: { timeoutMs: number; signal?: AbortSignal },
  ): Promise<InstanceCommands[C]['result']>;
}

export type ServiceAgents = (node: { nodeId: string; address: string }) => ServiceAgent;

export interface LogQuery {
  service: string;
  /** Only lines of the release with this buildHash. */
  release?: string;
  /** Only lines of this age or less, ms. */
  sinceMs?: number;
  /** With a cursor, the next `limit` lines are returned; without one, the last `limit` lines. */
  cursor?: string;
  limit: number;
}

export interface LogLine {
  /** ISO 8601, by the host's clock. */
  at: string;
  /** The buildHash and the version of the release that wrote it; '' if unknown. */
  release: string;
  version: string;
  text: string;
}

/** Lines of one host, oldest first. A page has at most a megabyte. */
export interface LogPage {
  lines: LogLine[];
  cursor: string;
  /** More lines follow the cursor already. */
  more: boolean;
  /** Set if the last `limit` lines did not fit. As a cursor, it returns the last lines before this page. */
  earlier?: string;
}
