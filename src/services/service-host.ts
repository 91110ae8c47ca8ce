/**
 * The boundary between the daemon and the program that runs services: systemd with the package's root programs
 * (systemd/), or the service supervisor of `dev up` (supervisor/). Services run and roll back without the daemon.
 */

import type { FirewallState } from '../ports/conditions.ts';
import type { LocalCopyFacts } from '../ports/local-copies.ts';
import type { Seal } from '../ports/moves.ts';
import type { ProxySettings } from '../ports/proxy.ts';
import type { MemberStatus } from '../ports/quorum.ts';
import type { Adoption, CheckSign, JobKind, SiteSummary, Slot, WhyCode } from '../ports/services.ts';
import type { SmokeState } from '../ports/smoke.ts';
import type { SnapshotTask, TaskStatus } from '../ports/snapshots.ts';
import type { Outcomes, Tally, WaitingStreams } from '../ports/traffic.ts';
import type { DataLayout } from './data-layout.ts';
import type { DatabaseKind } from './databases.ts';
import type { LogSearch } from './log-signs.ts';
import type { QuerySample } from './messages/top.ts';
import type {
  HostFacts,
  InstanceCommands,
  JobStatus,
  LeftData,
  LogPage,
  LogQuery,
  RunStatus,
  SecretCommands,
  SiteCommands,
} from './messages.ts';
import type { SlotStateName } from './slot-transitions.ts';
import type { ListeningSocket } from './sockets.ts';
import type { WrittenFiles } from './written-files.ts';

/** A request with the fields of the leader's command. The daemon runs the smoke test itself. */
type Forwarded<Verb, Command extends keyof InstanceCommands> = { verb: Verb } & Omit<
  InstanceCommands[Command]['request'],
  'smoke' | 'worked' | 'checkPrivate'
>;

/** With `judge`: the 5xx of `usual`, for a guard that knows no other outcomes. Default: there were no requests. */
type Judged = { before?: Tally };

export interface HealthyStart {
  release: string;
  /** The revision, or ''. */
  secrets: string;
  /** Otherwise its replicas are healthy too. */
  onlyWeb: boolean;
  wallMs: number;
}

export type RunRequest =
  | { verb: 'start-run'; id: string; schedule: string; timeoutMs: number }
  /** `outside` is as in `Command`. With `usesNoPassword`, no change of the databases' passwords waits for its end. */
  | { verb: 'start-one-off'; id: string; outside?: true; usesNoPassword?: true }
  | { verb: 'stop-run'; id: string };

export type SnapshotTaskRequest =
  { verb: 'start-snapshot-task'; id: string; task: SnapshotTask } | { verb: 'stop-snapshot-task'; id: string };

export type SealRequest = ({ verb: 'seal' } & Seal) | { verb: 'unseal'; move: string };

export type BuildCommand =
  | {
      verb: 'start-build';
      /** 16 hex digits. */
      id: string;
      /** A stored revision or '', and the names of the secrets in it that the build gets. */
      secrets: string;
      names: string[];
      /** It begins with this request, so it includes both uploads. */
      timeoutMs: number;
      /** Default: a share of the host's memory. */
      memoryBytes?: number;
    }
  /** Kills the build. An unknown or ended one is no error. */
  | { verb: 'stop-build'; id: string }
  /** Fails unless the build cache has a result of `install`. It counts as a use of that cache. */
  | { verb: 'reuse-install' };

/** Why the sandbox of a build has ended. With 'other', its program has exited, or was stopped or killed. */
export type BuildEnd =
  | { cause: 'timeout' | 'disk' | 'host-memory' }
  | { cause: 'memory'; limitBytes: number }
  | { cause: 'other'; why: string };

/**
 * A change of one service's base directory. It has only names, hashes and numbers, because root may read it.
 * host-request.ts validates it.
 */
export type HostRequest =
  /** Imports a release from the service's inbox. The first import creates the base directory. */
  | { verb: 'import'; release: string }
  /** Publishes the assets of a staged release, and deletes old ones: at least `lackBytes`, if it has them. */
  | { verb: 'assets'; release?: string; lackBytes?: number }
  | (Forwarded<'activate', 'activate'> & Judged)
  | (Forwarded<'share', 'share'> & Judged)
  | Forwarded<'commit', 'commit'>
  | Forwarded<'rollback' | 'stop' | 'start', 'rollback'>
  | (Forwarded<'restart', 'rollback'> & { process?: string; beside?: string })
  | Forwarded<'start-beside', 'startBeside'>
  | Forwarded<'stop-beside', 'stopBeside'>
  | Forwarded<'assign', 'assign'>
  | Forwarded<'start-job', 'startJob'>
  | Forwarded<'stop-job', 'stopJob'>
  /** Stores the counters of PostgreSQL's queries, if only this release is in use. */
  | { verb: 'query-baseline'; release: string }
  /** Looks for missing data again, and starts what has waited for it, or else forgets that data. */
  | { verb: 'check-data'; acceptEmpty?: true }
  /** Records that a start has become healthy, or else runs the data check of the overlays. */
  | { verb: 'check-overlays'; healthy?: HealthyStart }
  /** Gives the databases new passwords beside their old ones. Each repetition adds others. */
  | { verb: 'add-passwords' }
  /** Makes the databases refuse their old passwords, unless a program still has them. */
  | { verb: 'withdraw-passwords' }
  | { verb: 'floor'; below: string }
  | RunRequest
  | BuildCommand
  | SnapshotTaskRequest
  | SealRequest
  | { verb: 'remove'; keepData?: boolean };

/** The daemon's latest health check of a release on trial. The guard reads it as untrusted data. */
export interface CheckNote {
  incarnation: string;
  release: string;
  bootId: string;
  /** When the check ended, and since when this daemon has been checking without a gap: CLOCK_MONOTONIC, ms. */
  atMs: number;
  watchingSinceMs: number;
  healthy: boolean;
  /** Why the check failed; '' if it passed. */
  seen: string;
  sign?: CheckSign;
  /** Another program listens on the service's port. */
  portTaken: boolean;
  /** `web` failed this check after the same incarnation had passed one, on trial or beside. */
  turnedUnhealthy?: true;
  /** Parts of the response. They count as lines of the application's log, so the guard masks them. */
  excerpt?: string[];
  /** `web` passed, but the instance did not. `replica` has failed, and is `late` if it never passed within `ready`. */
  webHealthy?: true;
  replica?: string;
  late?: true;
  /** The smoke test of a trial in place. With `mayLeak`, the process has yet to show that it serves no private file. */
  smoke?: { updateId: string; state: SmokeState; mayLeak?: true };
}

export interface ExecResult {
  /** Why the check has failed; '' if it has passed. */
  failure: string;
  whyCode?: WhyCode;
}

/** Except for `state`, these are the texts of files, or '' for one that cannot be read. */
export interface MountTables {
  /** The path of the state directory, without links. */
  state: string;
  /** The mountinfo of the host. */
  host: string;
  /** That of one process each of `web` and the databases. */
  processes: string[];
  fstab: string;
}

/** The latest start of `web`, which stands for the instance, or of a replica. */
export interface ServiceProcess {
  /** As in `InstanceReport`. */
  incarnation: string;
  /** buildHash. */
  release: string;
  /** 'exited': it ended on its own and will be started again. 'stopped': it will not. */
  state: 'running' | 'exited' | 'stopped';
  /** Why it is not running, such as "exit code 1"; '' if it is. */
  why: string;
  /** Default 'other'. */
  whyCode?: WhyCode;
  /** CLOCK_MONOTONIC, ms. */
  startedAtMs: number;
  /** The value of PORT. */
  port: number | null;
  /** The revision of its secrets. Default ''. */
  secrets?: string;
  /** The latest crashes of this release and revision outside a trial, oldest first, and how the last one ended. */
  recentCrashes?: { atMs: number[]; why: string; whyCode?: WhyCode };
  /**
   * Changes with the release, the secrets, a trial, a stop and a start. A replica is up to date while it has the series
   * of `web`. Absent until a release with other processes has started in this boot.
   */
  series?: string;
  /** With `series`, why `web` was not started: the instance runs nothing, or this host has no `web`. */
  idle?: 'instance' | 'web';
  /** The deployment that last restarted this replica before this start, or ''. */
  restartId?: string;
  /** It has exited in order to be started again (guard/service/start/recycling.ts). */
  recycled?: true;
  /** The first start of a worker that has only recycled since. `asOneProcess` adds its latest start. */
  first?: Pick<ServiceProcess, 'incarnation' | 'startedAtMs'>;
  latest?: Pick<ServiceProcess, 'incarnation' | 'startedAtMs'>;
  /** The slot in which `web` runs. Pass it wherever the name of a replica selects a process. */
  slot?: Slot;
  /** With `slot`: the incarnation that was healthy when it got the traffic. */
  checked?: string;
}

/** The process of `web` that gets no new request. Until its first start, it is 'exited' and has no incarnation. */
export interface BesideProcess extends ServiceProcess {
  slot: Slot;
  slotState: SlotStateName;
  /** When it was told to stop: CLOCK_MONOTONIC, ms. */
  stoppingSinceMs?: number;
  /** As in `BesideReport`. */
  updateId: string;
  crashes: number;
  share?: number;
  /** When it was first asked to start: CLOCK_MONOTONIC, ms. */
  askedAtMs: number;
}

/** Names a command in the `quorum` of a release on this host. The daemon never chooses its arguments. */
export type QuorumRequest =
  | { command: 'status'; release: string }
  /** `to` is a member of the host's assignment. */
  | { command: 'stepDown'; release: string; to: string };

/** After this time a command is killed with its children. */
export const quorumLimitsMs = { status: 5_000, stepDown: 30_000 };

export interface QuorumResult {
  /** null for `stepDown`, and with a problem. */
  status: MemberStatus | null;
  /** Why the command failed, or ''. Viewers see it, so it never quotes the output. */
  problem: string;
  /** The last lines that it printed, with secrets masked. */
  output: string[];
}

/** One finished request in the access log of a host. Texts come from clients, and have only printable ASCII. */
export interface RequestEntry {
  /** When it ended, on the wall clock. */
  atMs: number;
  service: string;
  /** null unless `handledBy` is 'instance'. */
  upstream: Upstream | null;
  /**
   * 'peer': it was forwarded, and the other host logs it too. 'unavailable': there was no instance.
   * 'proxy': a redirect, a challenge, or another answer of the proxy that is no failure of the service.
   */
  handledBy: 'instance' | 'peer' | 'unavailable' | 'maintenance' | 'assets' | 'proxy';
  /** Another host has forwarded it. */
  fromPeer: boolean;
  client: string;
  method: string;
  host: string;
  path: string;
  /** Without the question mark. A very long path or query is cut. */
  query: string;
  /** 499 if the client gave up before the response, 101 for a WebSocket, whose duration is its lifetime. */
  status: number;
  /** The application has broken the response off after its status. */
  isCut?: true;
  /** Of the response, with its headers. */
  bytes: number;
  durationMs: number;
  /**
   * 'upload': its body is large, incomplete or of unknown length. 'navigation': a browser loads a page or submits a form.
   * 'form': a script or a program sends form data. 'stream': it asks for server-sent events.
   */
  kind: 'upload' | 'navigation' | 'form' | 'stream' | 'other';
  /**
   * 'quoted': its URL, its headers or its body have the words of a denied write. 'unread': they may have, in a part that
   * the proxy could not read.
   */
  text: 'plain' | 'quoted' | 'unread';
}

/** The daemon's access to the proxy of its host. */
export interface HostProxy {
  settings(): ProxySettings;
  /** It runs in the service's queue. Throws ClusterError. */
  call<C extends keyof SiteCommands>(
    name: string,
    command: C,
    request: SiteCommands[C]['request'],
  ): Promise<SiteCommands[C]['result']>;
  /** Returns null without a site. Reads only a few small files, and never throws. */
  site(name: string): { domains: string[]; summary: SiteSummary } | null;
  facts(name: string): Promise<Pick<HostFacts, 'proxyProblem' | 'memory'>>;
  /**
   * By service. Empty if the proxy does not run. After a reload, the next call has the old worker for the last time.
   * Throws ClusterError 'unavailable'.
   */
  counters(): Promise<Record<string, Counters>>;
  /** It may start a root program. Throws ClusterError. */
  streams(name: string, upstream: Upstream): Promise<WaitingStreams>;
  /**
   * Reports requests until `signal` aborts, also across restarts of the proxy. The first ones may be from before the
   * call. The proxy drops entries rather than wait for a slow reader. Never throws.
   */
  followRequests(onEntry: (entry: RequestEntry) => void, signal: AbortSignal): void;
  /**
   * Changes whenever `followRequests` may have missed a request: the proxy has started again, or has dropped entries. A
   * reload changes nothing. Returns null, the default, if the proxy does not run. Never throws.
   */
  logSeries?(): string | null;
}

/** What the daemon sees of the services' databases of one engine. No method throws, or starts a program. */
export interface HostDatabases {
  /** On loopback. A database that 0.6.0 has started has none. */
  port(name: string): number | undefined;
  processes(name: string): number[];
  /** Grows when the kernel kills a process of any database for memory. Some hosts count all their processes. */
  memoryKills(): number;
  /** The directory in which the running database leaves marks for the daemon. */
  marks(name: string): string;
  /** The file with their output. Default: the journal. */
  log?: string;
}

/** One sample of a service's memory, and of its host's. */
export interface MemoryUse {
  /** By `web`, slot, replica or kind of database. */
  bytes: Map<string, number>;
  /** Including free swap. */
  availableBytes: number;
  /** Default 0. */
  freeSwapBytes?: number;
  /** Grows when the kernel kills any process for memory. */
  kills: number;
}

/** What some processes have used since they started. */
export interface ProcessCounters {
  /** Changes when the counters begin again. */
  id: string;
  /** As in `ProcessLoad`. */
  service?: string;
  process: string;
  cpuMs: number;
  diskWaitMs: number;
  /** Now. */
  memoryBytes: number;
  /** Of a PostgreSQL: the sessions that wait for a lock now. */
  lockWaits?: number;
}

/** After this time a sample of a database's queries has failed. */
export const querySampleMs = 8_000;

/** What `top` needs of a real host. */
export interface MeasuredHost {
  /** Of all services, and of the other programs that the host can tell apart. Never throws. */
  processCounters(): ProcessCounters[];
  /** Asks the service's running PostgreSQL, which starts programs. Only one call at a time. Throws ClusterError. */
  sampleQueries(name: string): Promise<QuerySample>;
}

export interface ProbeResult {
  /** '' if it has passed, or else the step that failed and its error. */
  reason: string;
  /** TCP has bypassed an old pasta. The package of 0.9.0 cannot do that. */
  hasBypass?: true;
}

/** Whether the host can run the image of a service, which it need not have yet. */
export interface ImageSupport {
  /** Enters an empty image in the service's sandbox. Throws if it cannot try. */
  probe(name: string, hasOwnNetwork: boolean): Promise<ProbeResult>;
  /** Changes with the files that set up that sandbox. */
  settings(name: string): string;
  /** Those of them that an operator has added. */
  dropIns(name: string): string[];
  hasOldPasta(): boolean;
}

/** All methods that return a promise throw ClusterError. */
export interface ServiceHost {
  /** A package has just replaced a running database that the service needs. Never throws. Default false. */
  usesReplacedServer?(name: string): boolean;
  /** The services that have a base directory. */
  names(): string[];
  /** The base directory, which the daemon can read. */
  baseOf(name: string): string;
  /** The host records the data of its services, and serves the request 'check-data'. Default: it does not. */
  remembersData?: true;
  /** Never throws. Default: the host cannot tell. */
  mountTables?(name: string): MountTables;
  /** The directory of the guard's files of this boot. Default: `run/` in the base directory. */
  runDirOf?(name: string): string;
  /** Creates and returns the base directory that the daemon fetches releases into. It may equal `baseOf`. */
  inboxOf(name: string): string;
  /** Requests for one service run in order, and never delay those for another service. */
  request(name: string, request: HostRequest): Promise<void>;
  /** Returns null if the service has not started in this boot. Reads only a few small files. */
  process(name: string): ServiceProcess | null;
  /** The replicas that have started and have not been retired, by name. It throws errno errors. Default: none. */
  replicas?(name: string): Map<string, ServiceProcess>;
  /**
   * Whether the service manager is still preparing the start of `web` or of a replica, or has yet to record its exit. Its
   * record then says 'running' although its program does not run. Never throws. Default, and in doubt: false.
   */
  isStartingOrEnding?(name: string, replica?: string): boolean;
  /** Returns null if no process runs beside `web`, or is about to. Reads only a few small files. Default: null. */
  beside?(name: string): BesideProcess | null;
  /** The bytes that `web` and the other processes of each service use. Default: unknown. */
  memory?(): Promise<Map<string, number>>;
  /** Reads only small files, so it may run ten times a second. Never throws. Default: unknown. */
  memoryUse?(name: string): MemoryUse;
  /** Default: this host runs none. */
  databases?: Record<DatabaseKind, HostDatabases>;
  /** The kernel's count of kills for memory, where the service manager reports them only as a SIGKILL. */
  unexplainedKills?: (() => number) | undefined;
  /** Default: this host has no proxy. */
  proxy?: HostProxy;
  /** Default: this host is not probed. */
  images?: ImageSupport;
  /** Reads only small files, and never throws. Default: this host manages no firewall. */
  firewall?(name: string, port: number): FirewallState;
  /** Passes a health check on to the guard. Never throws. */
  note(name: string, note: CheckNote): void;
  /**
   * For a release with `network`: the sockets that listen in the network of `web` or of that slot, apart from those for
   * its databases. Never throws. Default: unknown.
   */
  innerListeners?(name: string, replica?: string): ListeningSocket[];
  /** Who listens on the TCP port, and which ports the service itself listens on. */
  listener(
    name: string,
    port: number,
    replica?: string,
  ): Promise<{ owner: 'service' | 'other' | 'nobody'; ownPorts: number[] }>;
  /**
   * The TCP ports other than PORT on which this process of `web` or its children listen. Those of the other slot, of
   * workers and of databases are not among them. Default: this host cannot tell.
   */
  furtherPorts?(name: string, process: Pick<ServiceProcess, 'slot' | 'port'>): Promise<number[]>;
  /** Runs the `exec` check of `web` or of a replica, with its user and environment. */
  execCheck(name: string, timeoutMs: number, replica?: string): Promise<ExecResult>;
  /** Runs a command of `quorum` like an `exec` check. Default: this host runs none. */
  quorum?(name: string, request: QuorumRequest): Promise<QuorumResult>;
  /** Without `withData`, the result may lack `data`. */
  facts(name: string, requires: string[], withData: boolean): Promise<HostFacts>;
  /** It may start a root program. Default: the host does not search. */
  written?(name: string, release: string): Promise<WrittenFiles>;
  /** Like `written`, but null with the package of 0.9.0. With `withNext`, it also measures the databases. */
  localCopies?(name: string, withNext: boolean): Promise<LocalCopyFacts | null>;
  /** Like `written`, but null with the package of 0.9.0. */
  leftData?(name: string, release: string, next: DataLayout): Promise<LeftData | null>;
  logs(query: LogQuery): Promise<LogPage>;
  /** Default: no log is searched. */
  logSigns?: {
    search(query: LogSearch): Promise<LogPage>;
    /** When the service last logged one of `writeSigns`: on the wall clock, in ms, or 0. It is cheap, and never throws. */
    latestMs(name: string): number;
  };
  job(name: string, updateId: string, kind: JobKind): Promise<JobStatus>;
  run(name: string, id: string): Promise<RunStatus>;
  /** Default: this host has no tasks. */
  snapshotTask?(name: string, id: string): Promise<TaskStatus>;
  /**
   * Where a one-off command that has started waits for its arguments and streams, and a move's step for its peer.
   * Default: this host runs none.
   */
  runSocket?(name: string, id: string): string;
  /** Where a build that has started waits for one connection (build-protocol.ts). Default: this host builds nothing. */
  buildSocket?(name: string, id: string): string;
  /** Returns null until a moment after the build's socket has closed. Reads only a small file, and never throws. */
  buildEnd?(name: string, id: string): BuildEnd | null;
  /** Changes with the host's variables, units and program for builds. Never throws. Default: they never change. */
  buildSettings?(name: string): string;
  secrets<C extends keyof SecretCommands>(
    name: string,
    command: C,
    request: SecretCommands[C]['request'],
  ): Promise<SecretCommands[C]['result']>;
  /** Returns null unless the service runs under a unit of the host. Reads only a few small files, and never throws. */
  adoption?(name: string): Adoption | null;
}

/** A process that can get requests: `web` in place, or a slot. */
export type Upstream = 'web' | Slot;

/**
 * The requests of each upstream, by worker of the proxy. A reload adds a worker that starts at zero, and the old
 * one counts on until it ends. A worker's name is never used again.
 */
export type Counters = Record<string, Partial<Record<Upstream, Outcomes>>>;
