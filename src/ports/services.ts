/**
 * Services, the applications that a cluster runs: what a release declares, and what a node's heartbeat says about its
 * instance. Names, versions and reasons come from releases and are untrusted. services/messages.ts has what the leader
 * can ask of a node.
 */

import type { InstanceFindings } from './conditions.ts';
import type { Seal } from './moves.ts';
import type { MemberAddress, MemberSummary, OneWay, QuorumSpec } from './quorum.ts';
import type { RoundsState } from './rounds.ts';
import type { ErrorLimits } from './traffic.ts';

export type HealthCheckSpec =
  /** The process only has to stay up. */
  | { kind: 'process' }
  | { kind: 'tcp' }
  /**
   * `host` is a loopback address. A `port` of null is the instance's own port. `headers` (format 2) replace those that a
   * check sends by default, including Host. An empty value removes one.
   */
  | { kind: 'http'; host: string; port: number | null; path: string; headers?: Record<string, string> }
  | { kind: 'exec'; argv: string[] };

export type Labels = Record<string, string>;

/** A node matches if its name or its role is listed, or if it has all labels of an entry. Empty lists match every node. */
export interface Placement {
  names: string[];
  roles: ('voter' | 'worker')[];
  labels?: Labels[];
  /** The manifest has no `hosts`, and the leader chose `names` because they have the data. Never in a release. */
  byData?: true;
}

export interface ServiceLimits {
  memoryBytes?: number;
  /** 100 is one core. */
  cpuPercent?: number;
  tasks?: number;
  openFiles?: number;
}

/** The process that has the service's port. Its settings are at the top level of `ServiceSpec`. */
export const webProcess = 'web';

/** A process other than `web`, with its defaults. It shares the release, the user, the secrets and the data. */
export interface ProcessSpec {
  run: string[];
  /** Its replicas on each host. 1 for a singleton. */
  count: number;
  /** Selects among the service's hosts. Default: all of them. */
  hosts?: Placement;
  /** It runs only on the host whose `Assignment` names it. */
  singleton?: true;
  /** Both are laid over the service's variables. */
  env: Record<string, string>;
  expand?: Record<string, string>;
  /** It has no port of its own, so an HTTP check names one. */
  health: HealthCheckSpec;
  /** Of each replica. */
  limits: ServiceLimits;
  stopMs: number;
  stopSignal?: StopSignal;
}

export interface ScheduleSpec {
  /** A cron expression with five fields, or a nickname such as @daily. */
  at: string;
  /** An IANA name. Default: UTC. */
  timeZone?: string;
  run: string[];
  timeoutMs: number;
  /** A run may begin while the previous one runs. */
  overlap?: true;
}

/**
 * What a host must know to select the processes of any release of a service. The leader writes it, the host stores it,
 * and a rollback leaves it alone. A host without one runs no singleton and has no labels.
 */
export interface Assignment {
  /** A host ignores an assignment that is older than its own, by `epoch` and then by `sequence`. */
  epoch: number;
  sequence: number;
  node: { nodeId: string; role: Placement['roles'][number]; labels: Labels };
  /** The singletons that this host, and no other, may run. */
  singletons: string[];
  /** All members of a service with `quorum`, sorted by name. */
  members?: MemberAddress[];
  /** The other processes wait, because the service was restored and its old server may be alive. */
  onlyWeb?: true;
}

/** The settings that an image can supply in place of the manifest. */
export const imageDefaults = ['user', 'port', 'health', 'ready'] as const;
export type ImageDefault = (typeof imageDefaults)[number];

/** What the manifest says about running its image. */
export interface ImageSpec {
  /** Replaces the image's ENTRYPOINT. */
  entrypoint?: string[];
  /** The name of the secret with the registry's login. The application does not get that secret. */
  login?: string;
}

/** A public port of the host, and the port of an image to which it leads. */
export interface PortPair {
  host: number;
  image: number;
}

/** The manifest's `image.port` and `image.hostPorts`. */
export interface NetworkSpec {
  /** `web` listens on it in its own network, and gets it as PORT. The host's port leads there. */
  port: number;
  /** Further ports of the host's loopback, which each process reaches at the same address. Ascending, and never empty. */
  hostPorts?: number[];
}

/** A validated manifest with its defaults. It is part of the release, so hosts never parse YAML. */
export interface ServiceSpec {
  /** The format. Format 2 has more fields and other defaults (release/service-spec.ts). A release keeps its format. */
  v: 1 | 2;
  name: string;
  version: string;
  /**
   * The program of `web` and its arguments. The host expands `$NAME` and `${NAME}`; `$$` is a dollar sign. If it is
   * empty and there is no `unit`, the service has only other processes or schedules.
   */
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
  /** Replaces `atOnce` with a share of the hosts, rounded down, and at least 1. */
  atOncePercent?: number;
  /** Their defaults depend on whether a load balancer asks for readiness. */
  drainMs?: number;
  settleMs?: number;
  /** The service manager holds the port, and passes it as descriptor 3. */
  socket?: true;
  /** Relative paths of directories that survive releases. */
  data?: string[];
  releaseCommand?: string[];
  afterCommand?: string[];
  /** Whether `releaseCommand` first runs on a copy of the data; with paths, only if those have changed. */
  rehearse?: boolean | string[];
  /** The adopted systemd unit that runs the release. `run` is then empty. */
  unit?: string;
  /** Format 2. Variables whose values the host expands like an argument of `run`. No name is in `env` too. */
  expand?: Record<string, string>;
  /** Format 2. The first signal for the main process. Default: SIGTERM. */
  stopSignal?: StopSignal;
  /** Format 2. Relative paths of directories that the application may change. The changes end with the release. */
  writable?: string[];
  /** Format 2. Relative paths of directories inside `data` that the host creates, such as storage/logs. */
  dataDirectories?: string[];
  /** Relative paths in `data` with which a new data directory starts. Never empty. */
  initialData?: string[];
  /** Format 2. The processes other than `web`, by name. Never empty. */
  processes?: Record<string, ProcessSpec>;
  /** Format 2. What `processes.web` has for itself alone. Its other fields are at the top level. */
  web?: Partial<Pick<ProcessSpec, 'hosts' | 'env' | 'expand'>>;
  /** Format 2. By name, which no process has too. Never empty. */
  schedule?: Record<string, ScheduleSpec>;
  /** Format 2. Lower-case ASCII names, never empty. Like `hosts`, those of the latest deployment count. */
  domain?: string[];
  /** Format 2, only with `domain`. `web` restarts in place even without `port`. */
  overlap?: false;
  /** Format 2, only with `domain`. The manifest names `atOnce`, so it also limits the hosts that switch together. */
  atOnceGiven?: true;
  /** Format 2, only with `domain`. What differs from `defaultErrorLimits`. With false, failed requests never fail it. */
  errors?: Partial<ErrorLimits> | false;
  /** Only with `domain`. The pages that a new release must answer below 400. False turns off the request of `/`. */
  smoke?: string[] | false;
  /** Format 2. For this long after its deployment, failed requests and crash loops still roll the service back. */
  watchMs?: number;
  /** Format 2. Its instances form a quorum. `hosts` then has only names, and `web` restarts in place. */
  quorum?: QuorumSpec;
  /** Format 2. `version` is semantic, and not below. */
  oneWay?: OneWay;
  /** The Debian packages that its hosts need. */
  packages?: string[];
  /**
   * A host built the release. `arch` is that of `Platform`, and `output` that of the recipe. With `node`, the release has
   * its own Node.js.
   */
  built?: { arch: string; output?: string; node?: true };
  /**
   * The source was a workspace, and this is the path of the service's package in it. The build runs there, and without
   * `built.output` so do all commands. `built.output` starts at the top of the source, and `writable` at that of the release.
   */
  workspace?: string;
  database?: 'postgres';
  redis?: true;
  /** Has no effect. Clients up to 0.9.0 set it if the manifest names one of the `connectionVariables` of a database. */
  connectionVariables?: true;
  /** `dump` runs before each snapshot. A path of `exclude` lies in a `data` directory, or else in the state directory. */
  snapshots?: { dump?: string[]; exclude?: string[] };
  /**
   * `run` is then `[staticCommand]`. `dir` starts where the commands do, and may be '.'. `fallback` is a file
   * in it, for the pages of a single-page application.
   */
  static?: { dir: string; fallback?: string };
  /** Only with `domain`. By URL prefix, such as /assets: a directory that starts where the commands do. */
  assets?: Record<string, string>;
  /** Further names, which redirect to the first of `domain`. Together they are at most `domainsMax`. */
  redirect?: string[];
  /** Its `domain` is only `internalName`. */
  internal?: true;
  /** The services that it calls, by the variable that has their URL. */
  uses?: Record<string, string>;
  /** See `Gate`. */
  routes?: Record<string, string>;
  access?: { password?: string; allow?: string[]; except?: string[] };
  /** Protocol 9. Its manifest has `access: public`. */
  isPublic?: true;
  /** Protocol 9, only with `domain`. See `Gate`. Absent if the manifest does not have the field. */
  publicPorts?: number[];
  /** Only with `domain`. The proxy compresses the responses of `web`. */
  compress?: true;
  /** Protocol 9, only with `domain`. How long `web` may send nothing for a request. Default: 5 minutes. */
  requestTimeoutMs?: number;
  /** The release is an image, and its commands run inside it. */
  image?: ImageSpec;
  /** Only with `image`. Each process has a network of its own. */
  network?: NetworkSpec;
  /** Protocol 9, only with `network`. What `publicPorts` leads to `web`, apart from `port`. Never empty. */
  publishedPorts?: PortPair[];
  /** Only with `image`. The manifest's `image.user`, which replaces the image's USER. */
  imageUser?: string;
  /** Only with `image`. Packing gives such a release no `imageOverlayFile`. */
  imageReadOnly?: true;
  /**
   * Only with `image`. The service takes defaults from its image, and the manifest leaves these settings open. Packing
   * the image has written their values into `network`, `health` and `readyMs`.
   */
  imageDefaults?: ImageDefault[];
}

/** Stands for the host's own file server in `run`. */
export const staticCommand = 'claudecluster-static';

/**
 * The two places in which a release that overlaps runs `web` (design/traffic.md). Each has the files and the unit of a
 * replica.
 */
export const slots = ['web.1', 'web.2'] as const;
export type Slot = (typeof slots)[number];

export type StopSignal = 'SIGTERM' | 'SIGINT' | 'SIGQUIT' | 'SIGHUP' | 'SIGUSR1' | 'SIGUSR2' | 'SIGWINCH';

/** How a host runs a service under a unit of its own. */
export interface Adoption {
  unit: string;
  /** The path at which the unit finds its code. */
  code: string;
  user: string;
  /** Code of a release runs as root, so only operators deploy. */
  asRoot: boolean;
  /** The buildHash of the release that was made from the code on the host. */
  original: string;
  /** Why the unit runs without the guard or not from its release, with the remedy. */
  bypassed?: string;
}

/** The programs that get the passwords of the databases at their start. */
export const passwordHolders = ['processes', 'commands', 'snapshots'] as const;
export type PasswordHolder = (typeof passwordHolders)[number];

/** A job is one run of a release's command for the whole cluster. */
export const jobKinds = ['releaseCommand', 'afterCommand'] as const;
export type JobKind = (typeof jobKinds)[number];

/** One secret, encrypted with a key of its own. */
export interface SealedSecret {
  name: string;
  box: string;
  /** That key, encrypted for hosts, by their public keys. */
  keys: Record<string, string>;
}

/** All secrets of a service at one time. The revision is random hex, or '' for a service that never had secrets. */
export interface SealedSecrets {
  revision: string;
  secrets: SealedSecret[];
}

/** 'absent': the empty release is installed, so nothing runs. 'stopped': by `claudecluster stop`, or manually. */
export const instanceStates = ['healthy', 'starting', 'unhealthy', 'stopped', 'absent'] as const;
export type InstanceState = (typeof instanceStates)[number];

/** Crashes count for `windowMs`, up to `max`, so a fast loop stops changing its node's record. `loop` are a crash loop. */
export const crashCounting = { windowMs: 600_000, max: 50, loop: 3 } as const;

/** One slow request or a burst can keep a healthy process from answering its checks for this long. */
export const checkSilenceMs = 15_000;

/** The longest time between two checks of a healthy process outside a trial. */
export const idleCheckMaxMs = 30_000;

/** Begins the lines of a failure's evidence that quote the response to a health check. */
export const checkResponseMark = 'health check: ';

/** The replicas of one process on one host. */
export interface ProcessSummary {
  name: string;
  /** 'healthy' only if all replicas are. */
  state: InstanceState;
  count: number;
  healthy: number;
  singleton?: true;
  /** As in `InstanceSummary`. */
  reason?: string;
  restarts?: number;
  lastCrash?: string;
}

/** A site in its node's heartbeat. It changes only with the site. */
export interface SiteSummary {
  digest: string;
  /** The domains whose certificate the host lacks, or has in a damaged file. */
  missing?: string[];
  /** The earliest end of its domains' certificates, ISO 8601. */
  expiresAt?: string;
  /** The end of its `PeerCertificate`, ISO 8601, and the first 16 hex digits of the SHA-256 of that CA's PEM. */
  peer?: { until: string; ca: string };
  /** Why the proxy does not serve the site, with the remedy. */
  problem?: string;
  /** The two parts of `problem`, if the host has them apart. */
  fault?: { seen: string; next: string };
}

/** One instance in its node's heartbeat. It has no time, so that only a change of the instance writes to the store. */
export interface InstanceSummary extends InstanceFindings {
  /** The buildHash and the version of the installed release. */
  release: string;
  version: string;
  /** Of all its processes together. An instance that has none to run is healthy unless it is stopped. */
  state: InstanceState;
  /** The processes that the host should run, with `web`. Absent if the release has `web` and no other process. */
  processes?: ProcessSummary[];
  /** The `epoch` and the `sequence` of the host's `Assignment`. */
  assigned?: [number, number];
  /** Why it is not healthy, in at most 120 characters. It never quotes the application's output. */
  reason?: string;
  port?: number;
  onTrial?: true;
  /** The revision of the installed secrets. */
  secrets?: string;
  /** It stays in rotation whatever its health. */
  lastResort?: true;
  adopted?: Adoption;
  /** How often the committed release has crashed recently (`crashCounting`), and how it last ended. */
  restarts?: number;
  lastCrash?: string;
  /** The deployment whose trial failed here while a dependency was probably down. */
  outageIn?: string;
  /** The id of the `rollback --local` that chose the installed release. */
  localRollback?: string;
  /** The buildHashes of the damaged releases that need a repair, and how the first of them differs. */
  damaged?: string[];
  damage?: string;
  /** The process of `web` that runs beside the one that serves. */
  beside?: { release: string; state: InstanceState };
  /** Its assigned port can be reached from other machines, around the proxy. */
  exposed?: true;
  site?: SiteSummary;
  /** With `quorum`, once `status` has run for this process. */
  member?: MemberSummary;
  /** The host starts no release below this version. */
  floor?: string;
  /** The host starts nothing of the service, because its data is moving or has moved. */
  sealed?: Seal;
  /** The port that an installed host holds for the service's database. */
  databasePort?: number;
  /** What must restart before all processes have the URL with that port. */
  urlAwaits?: 'database' | 'processes';
  /** The same two for its Redis. */
  redisPort?: number;
  redisUrlAwaits?: 'database' | 'processes';
  /** Present while its databases accept old passwords too. */
  oldPasswordHolders?: PasswordHolder[];
  /** Present while the host has a plan of rounds. */
  rounds?: RoundsState;
}

/** Why a process was killed for its memory: it reached its limit, the host had none left, or the host cannot tell. */
export type OutOfMemory = { cause: 'limit'; limitBytes: number } | { cause: 'host' | 'unknown' };

/** What a host can lack, so that its guard refuses a start. */
export const obstacleCodes = ['missing-data', 'volume', 'missing-variable', 'port-taken'] as const;
export type ObstacleCode = (typeof obstacleCodes)[number];

/** Why a process, a job, a run or an `exec` check has ended or has not started. Programs read this, and people `why`. */
export const whyCodes = [
  'exit', // on its own, with an exit code that is not among the next two
  'no-program', // exit code 127
  'sigkill', // also exit code 137, by which a shell passes it on
  'signal', // any other
  'out-of-memory',
  'timeout', // only a check
  'restarting', // on request
  'not-started',
  ...obstacleCodes,
  'other',
] as const;
export type WhyCode = (typeof whyCodes)[number];

export const isWhyCode = (value: unknown): value is WhyCode => whyCodes.some((code) => code === value);

/** Nothing listens on the checked port. The process listens on `others` instead. */
export interface SilentPort {
  port: number;
  others: number[];
}

/** How a health check has failed, apart from its text. */
export interface CheckSign {
  /** The failures that have rules of their own: no answer in time, a closed port, exit code 127, or this HTTP status. */
  cause?: 'timeout' | 'refused' | 'no-program' | number | undefined;
  silentPort?: SilentPort | undefined;
}

/** What the advice about a failure needs to know of its `seen`. */
export interface FailureSigns {
  /** How its process, job or check has ended. */
  whyCode?: WhyCode;
  silentPort?: SilentPort;
}

/** A leader of 0.9.0 rejects a report with another code. It gets every other cause as 'by-hand'. */
export const excuseCodes = [
  'daemon-away',
  'leader-away',
  'reboot',
  'disk-full',
  'port-taken',
  'missing-variable',
  'by-hand',
  'network',
] as const;

/** A heartbeat has only this many of the latest spans of a host's rounds. */
export const reportedSpansMax = 10;
