/**
 * Services, the applications that a cluster runs: what a release declares, what a node reports about its instance, and
 * what the leader can ask of that node. Names, versions, reasons and log lines come from releases and are untrusted.
 */
import type { RollbackView, TrialView } from './agent.ts';
import type { ReleaseRef, VersionInfo } from './release-info.ts';
import type { Progress } from './transfer.ts';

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
}

export interface ServiceLimits {
  memoryBytes?: number;
  /** 100 is one core. */
  cpuPercent?: number;
  tasks?: number;
  openFiles?: number;
}

/** A validated manifest with its defaults. It is part of the release, so hosts never parse YAML. */
export interface ServiceSpec {
  /** The format. Format 2 has more fields and other defaults (release/service-spec.ts). A release keeps its format. */
  v: 1 | 2;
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
}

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

/** What a host answers to load balancers. */
export interface Rotation {
  state: 'in' | 'draining' | 'out';
  /** How long it has had this state, ms. */
  forMs: number;
  /** Whether the host has `services.listen`, and whether anything asked about this service in the last minute. */
  listens: boolean;
  asked: boolean;
}

/** A job is one run of a release's command for the whole cluster. */
export type JobKind = 'releaseCommand' | 'afterCommand';

export interface JobStatus {
  /** 'none': it has not started on this host. 'unknown': it started, and ended without a recorded result. */
  state: 'none' | 'running' | 'succeeded' | 'failed' | 'unknown';
  /** Such as "exit code 1"; '' while it runs and after a success. */
  why: string;
  /** The last lines of its output, with secrets masked, and the number of all lines so far. */
  lines: string[];
  lineCount: number;
}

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

/** The commands that need the host's private key. */
export interface SecretCommands {
  /** Creates the host's key pair if it is missing. */
  hostKey: { request: object; result: { publicKey: string } };
  /** Stores a revision without using it. It is stored only if the host has a key for every secret. */
  storeSecrets: { request: { sealed: SealedSecrets }; result: { missing: string[] } };
  /** Returns, by name, the keys that this host has for these secrets, encrypted for another host. */
  shareSecrets: { request: { sealed: SealedSecrets; publicKey: string }; result: { keys: Record<string, string> } };
}

/** 'absent': the empty release is installed, so nothing runs. 'stopped': by `claudecluster stop` or by hand. */
export type InstanceState = 'healthy' | 'starting' | 'unhealthy' | 'stopped' | 'absent';

/** Crashes count for `windowMs`, up to `max`, so a fast loop stops changing its node's record. `loop` are a crash loop. */
export const crashCounting = { windowMs: 600_000, max: 50, loop: 3 } as const;

/** Begins the lines of a failure's evidence that quote the response to a health check. */
export const checkResponseMark = 'health check: ';

/** One instance in its node's heartbeat. It has no time, so it changes only when the instance does (P12). */
export interface InstanceSummary {
  /** The buildHash and the version of the installed release. */
  release: string;
  version: string;
  state: InstanceState;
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
  /** The host has not hashed the release since the rollback, so it must not be blamed yet. */
  verifying?: true;
  /** How the host's copy differed. It is no `Excuse`, because released leaders refuse a code that they do not know. */
  damage?: string;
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
  /** The releases that are not in `staged` because their files have changed, with the first of those files. */
  changed?: { release: string; why: string }[];
  /** The disruption that holds the host, or null. `service` is 'claudecluster' for the node's own update. */
  heldBy: { service: string; updateId: string } | null;
  rotation?: Rotation;
  /** The revisions of the secrets that the next start gets, that the latest one got, and that a rollback returns to. */
  secrets?: { installed: string; running: string; committed: string };
  adopted?: Adoption;
  /** Present if it is stopped, but not by claudecluster, so that the next boot would start it. */
  startsAtBoot?: true;
  /** Identifies the current series of passed checks. A failed check, a gap and a restart each end a series. */
  passingSince?: number;
  /** As in `InstanceSummary`. */
  outageIn?: string;
  /** The release on trial listens only on loopback, and other machines could connect to the one before it. */
  loopbackOnly?: true;
  /** As in `InstanceSummary`. */
  localRollback?: string;
  /** Present while the node fetches a release of the service. */
  staging?: Progress;
  /** During a soak: a report after this time can show that it has ended. */
  soakLeftMs?: number;
}

/** What a release costs a host that has the release `from`. */
export interface ReleaseChange {
  from: string;
  /** The contents that it must fetch, before compression. */
  missingBytes: number;
  /** The disk space of the directories, and of the files that it cannot link. */
  addedBytes: number;
}

/** One `inspect` compares a release with at most this many others. */
export const maxCompared = 4;

/** A verified release on a node's disk. */
export interface ServiceRelease {
  version: VersionInfo;
  spec: ServiceSpec;
  sizeBytes: number;
  inodes: number;
  /** For those releases in `compareWith` whose list the node has. */
  changes?: ReleaseChange[];
  /** With `compareWith`: the disk space of a copy of its `writable` directories. */
  writableBytes?: number;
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
  /** The paths of the service's `data` directories on this host, of any release. */
  data?: string[];
  /** The committed secrets, as pairs of name and digest of the ciphertext. */
  secrets?: [string, string][];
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
  /** `data` may start a root program, so it can be left out. Default: it is included. */
  facts: { request: { requires: string[]; withData?: boolean }; result: HostFacts };
  /** Describes a release, and compares it with its list. Throws 'not-found' or 'verify-failed'. */
  inspect: { request: { release: string; compareWith?: string[] }; result: ServiceRelease };
  /**
   * Fetches a release, or verifies the copy on disk and repairs it (P7). `builtAt` is from the stamp of a new upload: the
   * copy is then hashed, and one with another stamp takes over the source's file times.
   */
  stage: {
    request: { release: string; from: { nodeId: string; address: string }; timeoutMs: number; builtAt?: string };
    result: { bytesTransferred: number };
  };
  /**
   * Takes or releases the host hold. It throws 'unavailable' while another disruption has it. An unused hold expires.
   * A used one lasts until the trial, rollback or restart has ended.
   * With `drainMs` the instance leaves the rotation, and an unused hold lasts that much longer.
   */
  hold: { request: Fenced & { held: boolean; drainMs?: number }; result: null };
  /** Keeps the instance in rotation whatever its health, or ends that. */
  lastResort: { request: { epoch: number; on: boolean }; result: null };
  /** Starts a job with a staged release and stored secrets, at most once for each `updateId` and kind. */
  startJob: { request: Fenced & { kind: JobKind; release: string; secrets: string }; result: null };
  /** Ends a running job. One that has not started never will. */
  stopJob: { request: Fenced & { kind: JobKind }; result: null };
  job: { request: { updateId: string; kind: JobKind }; result: JobStatus };
  hostKey: SecretCommands['hostKey'];
  storeSecrets: SecretCommands['storeSecrets'] & { request: { epoch: number } };
  shareSecrets: SecretCommands['shareSecrets'] & { request: { epoch: number } };
  /**
   * Puts a release on trial, and starts a stopped service. Throws 'unavailable' without the host hold.
   * `secrets` is a stored revision, by default the committed one. Another revision alone also begins a trial.
   */
  activate: {
    request: Fenced & { release: string; trialMs: number; healthTimeoutMs: number; bootsMax: number; secrets?: string };
    result: null;
  };
  /** Throws 'refused' unless this incarnation is healthy now and has been for the release's `soak` (P4). */
  commit: { request: Fenced & { incarnation: string }; result: null };
  rollback: { request: Fenced; result: null };
  /** Runs once for each `updateId`. Throws 'unavailable' without the host hold. */
  operate: { request: Fenced & { action: 'restart' | 'stop' | 'start' }; result: null };
  /** Deletes the releases, secrets and `data` directories of an absent instance. Its other files stay. */
  remove: { request: { epoch: number; keepData?: boolean }; result: null };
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
