/** What the record of a deployment has beyond that of any rollout. Programs read it, so its names never change. */

import type { OpenPorts } from './conditions.ts';
import type { KnownImage } from './images.ts';
import type { JobDatabase, LockWait } from './job-database.ts';
import type { Access } from './proxy.ts';
import type { OneWay } from './quorum.ts';
import type {
  FailureSigns,
  InstanceState,
  JobKind,
  OutOfMemory,
  Placement,
  ProcessSpec,
  ScheduleSpec,
  ServiceSpec,
  WhyCode,
} from './services.ts';
import type { PageChecks, PageResult, ServedSecret, SmokeFailure } from './smoke.ts';
import type { Comparison } from './traffic.ts';

export interface Deployment {
  action: 'deploy' | 'rollback' | 'restart' | 'stop' | 'start' | 'remove' | 'secrets';
  /** No release of the service had been committed before. */
  isFirst: boolean;
  hosts: Placement;
  soakMs: number;
  /** The id of the restore that it stops or starts the service for. A failure blocks no release. */
  restore?: string;
  /** The move or restore of which it is a step. That includes the retirement of a move's source. Not from 0.9.0. */
  partOf?: { kind: 'move' | 'restore'; id: string };
  /** The target was quarantined by this deployment. */
  blocked?: true;
  /** The target was the service's release already. A failure never blocks it. */
  isCurrent?: true;
  /** The target stands for the code that each host had at its adoption. A failure never blocks it either. */
  isOriginal?: true;
  /** The settings of the target, and the longest times of the releases that it replaces. */
  settings?: ReleaseSettings;
  timingBefore?: ReleaseTiming;
  /** Nodes that had the target on disk at the start. */
  sources?: string[];
  /** The contents that the other hosts lacked, added up. */
  sendBytes?: number;
  /** Nodes that were offline at the start. */
  later?: string[];
  /** Nodes whose tasks a revert dropped before they began. */
  untouched?: string[];
  /** A job's host is recorded before it starts, and no other host ever starts it. */
  jobs?: Partial<Record<JobKind, JobRecord>>;
  /** The version whose `releaseCommand` has run. Returning to an older release does not undo it. */
  migratedBy?: string;
  /** Present if it runs a job, or returns across one, and has pages to request. */
  pages?: PageChecks;
  /** What the smoke test got on the first host that has committed. */
  smokeTested?: (PageResult & { page: string })[];
  /** The log lines about start steps that have failed without failing the trial, unless the previous release had them too. */
  failedSteps?: { evidence: string[] };
  /** The names of the complaints of a healthy start, from the host that has failed or has run a job. */
  survivedSteps?: { evidence: string[] };
  /** The jobs that this deployment has to run. */
  jobsDue?: JobKind[];
  /** The hosts that take a snapshot before the `releaseCommand`. Each gets restic's id when its snapshot is complete. */
  snapshots?: HostSnapshot[];
  /** The same after all hosts have changed: before the `afterCommand`, or before a removal deletes their data. */
  snapshotsAfter?: HostSnapshot[];
  /** Both are local copies of the databases, because the service has no snapshots. */
  localCopies?: true;
  /** Of the jobs that this deployment repeats. */
  firstAttempts?: FirstAttempt[];
  /** For 'remove': the repository in which the service's snapshots stay. */
  snapshotsKeptIn?: string;
  /** The nodes without a task that may run an older release, if an `afterCommand` is due. */
  behind?: string[];
  /** Present behind a load balancer. */
  rotation?: RotationTiming;
  /** Behind a load balancer: a few hosts without a task that may serve. They were offline, or healthy in a catch-up. */
  serving?: string[];
  /** The domains of the service after this deployment. Absent if it has none. */
  domains?: string[];
  /** Those of them that redirect to the first one. */
  redirects?: string[];
  /** Those of them that other services have until this deployment has succeeded. */
  moves?: DomainMove[];
  /** Its `Gate` after this deployment. */
  routes?: Record<string, string>;
  access?: Access;
  publicPorts?: number[];
  /** Those of its old and new releases that have `assets`, and the nodes that may get requests for them. */
  assets?: { releases: string[]; hosts: string[] };
  /** `web` starts beside the old process on all hosts, before the first one switches (design/traffic.md). */
  overlap?: true;
  /** Its side-by-side trials may share their hosts with those of other services. */
  sharesHosts?: true;
  /** A rollback in which all hosts that respond switch together. */
  urgent?: true;
  /** Its release could overlap, but obeys the `overlap: false` of a later one. */
  inPlace?: true;
  /** Present once those starts have begun. `healthyAfterMs` is the time until all of them were healthy. */
  beside?: { healthyAfterMs?: number };
  /** A new process lacked these ports of the old one, so the hosts that had not switched yet restart in place. */
  collision?: PortCollision;
  /** The host that committed first in a deployment that overlaps, unless it is urgent. */
  provenBy?: string;
  /** The addresses of the service after this deployment. */
  urls?: string[];
  /** The revision that the hosts get, and the one that a revert restores. Absent if the service never had secrets. */
  secrets?: { revision: string; before: string };
  /** The change of secrets only renews a registry's login, and touches no host. */
  renewsLogin?: true;
  /** The series of passed checks that a few healthy hosts had at the start, by nodeId (`InstanceReport`). */
  passingSince?: [string, number][];
  /** Those of them whose series still lasted when the deployment failed, if nothing suggests that visitors suffered. */
  served?: string[];
  /** For 'restart': only this process restarts. */
  process?: string;
  /** A known release of the service needs an `Assignment` on its hosts. */
  assigns?: true;
  /** If only some hosts have `web`: how many of those change at once. */
  webAtOnce?: number;
  /** It adds `access`, and these names were public before it. */
  publicBefore?: string[];
  /** For 'remove': the `data` directories stay on the hosts. */
  keepData?: true;
  /** For 'start': hosts forget the data that they miss. */
  acceptEmptyData?: true;
  /** For 'deploy': the release starts without the data that the overlays of its hosts have. */
  leavesOverlays?: true;
  /** Failed requests do not count against the release, and it is not watched. */
  ignoreErrors?: true;
  /** Its migration may break the previous release, so its watch only notifies. */
  acceptBreaking?: true;
  /** Failed requests count against it on the hosts where the previous release is healthy. */
  judged?: true;
  /** The previous `web` was healthy during this deployment, although no task's notes say so any more. */
  webWasHealthy?: true;
  /** The percentage of clients that the release gets on every host, before any host switches. */
  canaryShare?: number;
  /** The requests of both releases on all hosts during that share. Present once it has ended. */
  canaryRequests?: Comparison;
  /** For a 'rollback' that `watch` began: the deployment that it undoes, and why. `nodeId` is null for all hosts together. */
  automatic?: {
    updateId: string;
    why: string;
    cause: 'errors' | 'crash-loop';
    nodeId: string | null;
    /** The host that may have caused the failure, and how. The release is then not blocked. */
    excuse?: string;
  };
  /** Members stop only while the others have a quorum. `release` has the commands for hosts whose own release has none. */
  quorum?: {
    members: string[];
    release: string;
    /** The releases that have `quorum`, among the target and those that it replaces, and those with `stepDown`. */
    releases?: string[];
    stepDownIn?: string[];
    acceptDowntime?: true;
  };
  /** It replaces a version below, so it waits for an operator before that moment. */
  oneWay?: OneWay & { approvedBy?: string; passed?: true };
  /** No version below this starts. With `oneWay`, it rises after the approval; `passed` says that the hosts have it. */
  floor?: string;
  /** The local rollbacks that hosts reported at the start. */
  localRollbacks?: { nodeId: string; id: string }[];
}

export interface HostSnapshot {
  nodeId: string;
  begun?: true;
  id?: string;
  /** It has found no database for a local copy. */
  empty?: true;
  /** The first note of its save, such as files that it lacks. */
  note?: string;
  /** Why it has none. Only in `snapshotsAfter`. */
  why?: string;
}

export const snapshotLists = ['snapshots', 'snapshotsAfter'] as const;
export type SnapshotList = (typeof snapshotLists)[number];

/** The first run of a job that failed, or whose release was not committed. `at` is ISO 8601. */
export interface FirstAttempt {
  job: JobKind;
  version: string;
  at: string;
  /** 'local' for local copies. */
  repository: string;
  /** From before it. Empty if the user skipped them. */
  snapshots: { nodeId: string; id: string }[];
}

export type RotationTiming = Required<Pick<ServiceSpec, 'drainMs' | 'settleMs'>>;

/** A job as its host reports it (`JobStatus` in services/messages.ts). */
interface JobState {
  state: 'none' | 'running' | 'succeeded' | 'failed' | 'unknown';
  why: string;
  /** With 'failed', from 0.10.0 on. */
  whyCode?: WhyCode;
  lines: string[];
  lineCount: number;
  database?: JobDatabase | undefined;
}

export interface JobRecord extends JobState {
  nodeId: string;
  /** The size of the output in the deployment's events, in characters. */
  shown?: number;
  /** After a failure: the last lines that read like errors. Under this name, every leader hides them from viewers. */
  evidence?: string[];
}

export type RecordedJob = JobRecord & { kind: JobKind };

export type ReleaseTiming = Pick<ServiceSpec, 'readyMs' | 'soakMs' | 'stopMs'>;

/** The part of a manifest that the leader needs. It has no command and no values of variables. */
export type ReleaseSettings = ReleaseTiming &
  Pick<ServiceSpec, 'port' | 'atOnce' | 'requires' | 'atOncePercent' | 'drainMs' | 'settleMs' | 'unit' | 'domain'> & {
    sizeBytes: number;
    /** Whether it has `data`. Absent if a leader before 0.6.0 recorded it. */
    hasData?: boolean;
    /** Absent without any, and if a leader before 0.7.0 recorded it. */
    data?: string[];
    initialData?: string[];
    quorum?: { stepDown?: true };
    oneWay?: OneWay;
    errors?: NonNullable<ServiceSpec['errors']>;
    smoke?: NonNullable<ServiceSpec['smoke']>;
    rehearse?: NonNullable<ServiceSpec['rehearse']>;
    workspace?: string;
    database?: 'postgres';
    redis?: true;
    /** The SHA-256 of its `snapshots`. */
    snapshots?: string;
    static?: true;
    /** Its URL prefixes. */
    assets?: string[];
    redirect?: string[];
    internal?: true;
    uses?: Record<string, string>;
    routes?: Record<string, string>;
    access?: Access;
    /** Its manifest has `access: public`. */
    isPublic?: true;
    publicPorts?: number[];
    /** It is present, as a digest, if its manifest has `image.readOnly`. */
    imageReadOnly?: string;
    compress?: true;
    requestTimeoutMs?: number;
    watchMs?: number;
    /** Its `web` runs in a slot. */
    overlaps?: true;
    /** As in its manifest. Absent if a leader before 0.6.0 recorded it. */
    overlap?: false;
    /** Its manifest has a domain and names `atOnce`. */
    atOnceGiven?: true;
    jobs?: JobKind[];
    /** Of its service.json. Absent for format 1. */
    format?: 2;
    /** It has neither `port` nor `health`. */
    checksProcessOnly?: true;
    /** It is an image without `health`, so an open port counts as healthy. Records before 0.9.0 lack it. */
    checksPortOnly?: true;
    socket?: true;
    /** The architecture of its image, or of the host that built it. Absent if a client brought a directory. */
    arch?: string;
    /** It asks for this Node.js of the package. Absent for 24. */
    nodeMajor?: 26;
    image?: KnownImage;
    /** The name of the secret in `image.login`. Records before 0.9.0 lack it. */
    imageLogin?: string;
    network?: NonNullable<ServiceSpec['network']>;
    publishedPorts?: NonNullable<ServiceSpec['publishedPorts']>;
    packages?: string[];
    /** All processes by name, with `web` if it has one. Absent if it has only `web`, on all of its hosts. */
    processes?: Record<string, Pick<ProcessSpec, 'count' | 'hosts' | 'singleton'>>;
    schedule?: Record<string, Omit<ScheduleSpec, 'run'>>;
  };

/** What a task remembers about the instance that it changes. */
export interface InstanceNotes {
  /** The state of the instance before this task changed it. */
  stateBefore?: InstanceState;
  /** That of `web` alone, 'absent' on a host without it. Absent if the release had only `web`. */
  webBefore?: InstanceState;
  /** For a service with secrets: the revision that the host had committed. */
  secretsBefore?: string;
  /** The release listens only on loopback, unlike the one before it. */
  loopbackOnly?: true;
  /** Other machines can reach its `web` around the proxy. */
  exposed?: true;
  openPorts?: OpenPorts;
  /** The `furtherPorts` of an image at the plan, and at its commit. */
  portsBefore?: number[];
  furtherPorts?: number[];
  /** Another service that ran the same image in this host's network at the plan, with its `furtherPorts`. */
  twin?: { service: string; ports: number[] };
  /**
   * In a deployment that overlaps: whether `web` starts beside the old process on this host, or the instance changes in
   * place. Absent if the host retires. `revertsBeside` says the same for its revert, and is absent while unknown.
   */
  beside?: boolean;
  revertsBeside?: boolean | undefined;
  /** The old process still ran when the revert began. */
  keptOld?: true;
  /** The requests that the release had on this host until its commit or its failure. Absent if they were not judged. */
  requests?: Comparison;
  /** If they failed it: how long the release had requests. */
  servedMs?: number;
  /** It was the service's leader, and its `stepDown` has ended. `problem` is '' or why that failed. */
  handOver?: { direction: 'forward' | 'back'; successor: string; problem: string; result?: 'moved' | 'stayed' };
}

/** What a deployment knows about a failure beyond its kind. */
export interface FailureNotes {
  /** The code of the row in services/blame/causes.ts that explains it. Absent if none does, and before 0.10.0. */
  cause?: string;
  /** Absent before 0.10.0, and unless a host has reported the failure of a process or a job. */
  signs?: FailureSigns;
  /** That cause does not count against the release. */
  excused?: true;
  /** It is excused because the other members of the service had no quorum. */
  lackedQuorum?: true;
  /** The services whose trials have shared the host. The next deployment of the release runs alone. */
  sharedWith?: string[];
  /** The host went offline before it was changed, and follows when it returns. */
  postponed?: true;
  /** The release failed beside the old process. On this host it had no request, or only a canary share. */
  beside?: true;
  /** The host stays on the release, because the one before it is below the service's minimum version, or a move has brought it. */
  kept?: true;
  /** Too many requests failed, because of the release or probably because of something that it depends on. */
  errors?: 'release' | 'dependency';
  /** The page that failed the smoke test. */
  smoke?: SmokeFailure;
  /** The private file that the release has served to the smoke test. */
  served?: ServedSecret;
  /** A page that worked before the migration, and that the new release fails. With `excused`, the previous one does too. */
  lostPage?: string;
  /** Why the release crashed last, if it was for memory. */
  outOfMemory?: OutOfMemory;
  /** What a database of the service ran out of while the release ran. */
  overload?: 'connections' | 'memory';
}

/** What steps have in addition behind a load balancer or the proxy. */
export interface RotationOrders {
  /** In a 'drain', the instance leaves the rotation. A 'rollback' does only that, and a later step rolls it back. */
  drainMs?: number;
  /** In an 'activate', the instance stays in rotation while it restarts. */
  lastResort?: true;
  /** In an 'activate', the traffic moves to the process of this incarnation. */
  beside?: string;
}

/** Starts or stops the process beside `web`, or gives it a share of the clients. 'failBeside' also has the host record why it failed. */
export type BesideStep = { nodeId: string; address: string } & (
  | { kind: 'startBeside'; fresh?: true /** The open trial of an ended deployment. */; endsTrial?: string }
  | { kind: 'failBeside'; cause: 'boots' | 'healthy-deadline' | 'errors' }
  | { kind: 'share'; incarnation: string; percent: number }
  | { kind: 'stopBeside' }
);

/** Raises the floor everywhere. With `patient`, it is repeated for an online host that does not respond. */
export type FloorStep = { kind: 'floor'; below: string; patient: boolean };

/** Runs `stepDown` on the service's leader, or ends the wait for another one. `leader` is null if none took over. */
export type HandOverStep = { nodeId: string; address: string } & (
  | { kind: 'stepDown'; successor: string }
  | { kind: 'handedOver'; leader: string | null }
);

/** Records these hosts in `list`, by default 'snapshots', and starts the snapshot on those that have `begun`. */
export type SnapshotStep = { kind: 'snapshot'; hosts: HostSnapshot[]; list?: SnapshotList };

export interface PortCollision {
  nodeId: string;
  ports: number[];
}

/** Sets `Deployment.beside`, or `Deployment.collision`. */
export type OverlapStep = { kind: 'overlap'; healthyAfterMs?: number; collision?: PortCollision };

/** Starts or stops a job of a deployment, or records what its host reports. */
export type JobStep = { kind: 'job'; nodeId: string; job: JobKind } & (
  | { does: 'start' | 'stop' }
  | { does: 'record'; status: JobState }
);

/** The progress of a job in an event, with its new lines of output and the number of lines left out before them. */
export type JobProgress = Omit<JobState, 'lineCount' | 'database'> & {
  kind: JobKind;
  omitted: number;
  /** Present if it has changed. Null: the wait is over. */
  lockWait?: LockWait | null;
};

/** The names that a deployment with `--take-domain` takes from one service. */
export interface DomainMove {
  from: string;
  domains: string[];
}
