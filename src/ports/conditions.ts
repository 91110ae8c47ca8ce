/** A condition is something wrong with a service or a host, as every view shows it. Programs read these names. */
import type { Tally } from './traffic.ts';

/** The worst first. 'info' is expected to pass, or is what the operator has chosen. The others need action. */
export const severities = ['critical', 'warning', 'info'] as const;
export type Severity = (typeof severities)[number];

export type ConditionCode =
  | 'cluster.no-leader'
  | 'cluster.store-full'
  | 'cluster.voter-hold'
  | 'quorum.lost'
  | 'quorum.margin-lost'
  | 'update.action-required'
  | 'update.unreadable'
  | 'backup.failed'
  | 'certificate.ends-soon'
  | `node.${'away' | 'pending' | 'unhealthy' | 'clock' | 'disk-low' | 'overloaded' | 'reboot-needed' | 'old-release'}`
  | `service.${'unhealthy' | 'missing' | 'crash-loop' | 'guard-bypassed' | 'damaged' | 'unplaced' | 'proxy'}`
  | `service.${'errors' | 'database-down' | 'redis-down' | 'out-of-memory' | 'old-release' | 'target-missing'}`
  | `service.${'quorum-lost' | 'member-missing' | 'singleton-unknown' | 'singleton-down'}`
  | 'service.collation-changed'
  | 'service.data-missing'
  | 'service.data-in-overlay'
  | `service.data-${DataFault['kind']}`
  | 'service.database-outdated'
  | 'service.exposed'
  | 'service.stop-failed'
  | 'service.write-denied'
  | `job.${'failed' | 'stalled'}`
  | `snapshot.${'failed' | 'late' | 'test-failed' | 'test-late' | 'other-cluster' | 'behind'}`
  | 'domain.failing';

/** Viewers and chat rooms read it, so it quotes no output of an application. */
export interface Condition {
  code: ConditionCode;
  severity: Severity;
  /** Absent for the cluster and its nodes. */
  service?: string;
  /** The hosts that have it. With several, `detail` and `values` are those of the first. */
  nodeIds: string[];
  /** A few words, such as "crash loop on 2 hosts". */
  summary: string;
  /** The reason, or ''. */
  detail: string;
  values: Record<string, string | number | null>;
  next: string;
}

export const needsAction = ({ severity }: Condition): boolean => severity !== 'info';

export const describeCondition = ({ service, summary, detail }: Condition): string =>
  `${service === undefined ? '' : `${service}: `}${summary}${detail && ` (${detail})`}`;

/**
 * What a host concludes about its instance. Heartbeats carry it, so its figures do not follow each request. The host has
 * a margin against flapping, also across a restart of its daemon.
 */
export interface InstanceFindings {
  /** Requests keep failing. */
  errors?: FailedRequests;
  /** Why its database does not accept connections. */
  databaseDown?: string;
  redisDown?: string;
  /** With either, on a host without systemd: the file with the database's output. */
  databaseLog?: string;
  /** A collation of its PostgreSQL has a new version, and the host cannot rebuild the indexes. */
  collationChanged?: true;
  databaseOutdated?: OutdatedDatabase;
  missingData?: MissingData;
  dataFault?: DataFault;
  /** Some directories in which its overlays have data, as a manifest names them. */
  overlayData?: string[];
  /** Its log shows a denied write to the release. The path stays on the host, for readers of the log. */
  writeDenied?: true;
  openPorts?: OpenPorts;
  /** The ports other than PORT that the `web` of an image has in the host's network. */
  furtherPorts?: number[];
  oldProcess?: OldProcess;
  /** The latest process that was killed for memory, until ten minutes have passed without another. */
  memoryKill?: { process: string; why: string };
}

/**
 * A process beside `web` that has been told to stop. It is 'stopping' until it exits, was 'killed' if that took longer
 * than `stop`, and is 'stuck' if it still runs after `stopLimitMs`.
 */
export interface OldProcess {
  state: 'stopping' | 'killed' | 'stuck';
  /** The `stop` of its release. */
  stopMs: number;
}

/** The longest time that the end of a process can take: `stop` for its requests, `stop` for its signal, and a margin. */
export const stopLimitMs = (stopMs: number): number => 2 * stopMs + 10_000;

/**
 * What our nftables table does for a port of a service. 'public': `publicPorts` lists it. 'no-rule': the table works, but
 * the service was last deployed with 0.9.0, or the package is that old. 'failed': it is on, but does not close the port.
 */
export type FirewallState = 'closed' | 'public' | 'no-rule' | 'off' | 'failed';

/**
 * Why our table does not close a port: it is 'off' or has 'failed', a node without the package has 'no-firewall', or it
 * has no rule for the service's 'own' ports. A host of 0.9.0 calls that 'fixed' for the manifest's `port`.
 */
export const openPortCauses = ['off', 'failed', 'no-firewall', 'fixed', 'own'] as const;
export const openPortsMax = 8;

/** An instance behind the proxy listens beyond loopback on these ports. `cause` is that of the first. */
export interface OpenPorts {
  ports: number[];
  cause: (typeof openPortCauses)[number];
}

export const missingPathsMax = 3;

/** Databases or `data` directories that the host has had, and that the release uses. Nothing starts without them. */
export interface MissingData {
  /** Absolute. At most `missingPathsMax`. */
  paths: string[];
  /** The mount point of the volume that would hold them. */
  mount?: string;
  /** A new, empty mount on a directory that had files. */
  cover?: string;
  /** The volume was 'unmounted' under the running service, or a 'blank' disk has replaced it. */
  cause?: 'unmounted' | 'blank';
}

/**
 * The data of a running instance is on the 'read-only' mount `path`, or a mount or a rename has 'replaced' the directory
 * `path` since its processes started.
 */
export interface DataFault {
  kind: 'read-only' | 'replaced';
  path: string;
}

/** A package has replaced the code of a running database, and its restart has been due for ten minutes. */
export interface OutdatedDatabase {
  kind: 'postgres' | 'redis';
  obstacle: string;
  /** What to do on its host. */
  next: string;
}

/** A file system with our data or a service's. The same rules hold as for `InstanceFindings`. */
export interface LowDisk {
  /** Its mount point. */
  path: string;
  lacks: 'bytes' | 'inodes';
  /** Of what it lacks. */
  free: number;
  total: number;
  /** It is at or below the reserve, so deployments are refused. */
  critical: boolean;
}

export const pressureResources = ['cpu', 'memory', 'disk'] as const;
export type PressureResource = (typeof pressureResources)[number];

/** A host's processes have long been waiting for a resource. The same rules hold as for `InstanceFindings`. */
export interface Pressure {
  resource: PressureResource;
  /** Of the time. */
  percent: number;
  /** Its largest user, as in `ProcessLoad`. */
  service?: string;
  process: string;
}

export interface FailedRequests extends Tally {
  /** Part of `failures`: a page that used to be quick hung until its visitor gave up. Absent if none did. */
  hung?: number;
}
