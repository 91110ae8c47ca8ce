/** The parts of the simulation of services, as they see each other. */

import type { RebootHost } from '../../src/agent/services/commands/reboot.ts';
import type { DatabaseCheck } from '../../src/agent/services/findings/database-probe.ts';
import type { ServiceNode } from '../../src/agent/services/node.ts';
import type { PageResponse } from '../../src/agent/services/pages/page-request.ts';
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import type { Deployments } from '../../src/deploy/deployments.ts';
import type { Definition } from '../../src/deploy/model/definition.ts';
import type { DeployRequest } from '../../src/deploy/service-api.ts';
import type {
  JobPlan,
  Route,
  RunPlan,
  ServiceGuardDeps,
  ServiceProxy,
  ServiceReleases,
  UnitFacts,
} from '../../src/guard/service/ports.ts';
import type { ServiceExit } from '../../src/guard/service/start/exit.ts';
import type { Trial } from '../../src/guard/trial/trial-file.ts';
import type { NodeRole } from '../../src/ports/membership.ts';
import type { Site } from '../../src/ports/proxy.ts';
import type { InstanceSummary, JobKind, Labels, SiteSummary } from '../../src/ports/services.ts';
import type { WaitingStreams } from '../../src/ports/traffic.ts';
import type { InstanceCommand, InstanceCommands, Rotation, SiteCommands } from '../../src/services/messages.ts';
import type {
  CheckNote,
  Counters,
  HostRequest,
  MemoryUse,
  QuorumRequest,
  QuorumResult,
  Upstream,
} from '../../src/services/service-host.ts';
import type { Moves } from '../moves/types.ts';
import type { SimDisk } from '../world/disk.ts';
import type { Network } from '../world/network.ts';
import type { Random } from '../world/random.ts';
import type { Proc, Scheduler } from '../world/scheduler.ts';
import type { SimStore } from '../world/store.ts';
import type { Trace } from '../world/trace.ts';
import type { Violation } from '../world/types.ts';
import type { Flaw, Release } from './applications.ts';
import type { Features } from './features.ts';
import type { Moment } from './moments.ts';

/** For the action 'secrets', `password` is the new plain text. Without it, the user removes the secret. */
export type UserRequest = DeployRequest & { password?: string };

export interface World {
  readonly random: Random;
  readonly trace: Trace;
  readonly sched: Scheduler;
  readonly net: Network;
  readonly store: SimStore;
  readonly features: Features;
  /** 'damaged': a fault hits the files of releases. 'writable': applications can change them, as in `dev up`. */
  readonly copies: 'intact' | 'damaged' | 'writable';
  /** For the durations of hashes and imports. */
  readonly slowWork: Random;
  readonly checker: ClusterChecker;
  readonly rotation: RotationChecker;
  readonly jobs: JobChecker;
  readonly snapshots: Snapshots;
  readonly secrets: SecretChecker;
  readonly processes: ProcessChecker;
  readonly schedules: ScheduleChecker;
  readonly impact: Impact;
  readonly traffic: TrafficChecker;
  readonly overlap: OverlapChecker;
  readonly errors: ErrorChecker;
  readonly smoke: SmokeChecker;
  readonly assets: AssetChecker;
  readonly shared: SharedChecker;
  readonly members: QuorumChecker;
  readonly oneWay: OneWayChecker;
  /** By service. */
  readonly quorums: Map<string, Quorum>;
  readonly services: string[];
  /** Without the nodes that were removed. */
  readonly hosts: Host[];
  readonly releases: Map<string, Release>;
  readonly outcomes: Record<string, number>;
  readonly onMoment: ((moment: Moment, instance: Instance) => void)[];
  /** The services that lack an outside dependency, which no host can check. */
  readonly outages: Set<string>;
  violation: Violation | null;
  leader: Daemon | null;
  epoch: number;
  /** The number of users and faults that have not finished. */
  unfinished: number;
  /** No fault has begun, and no user has aborted or reverted. Some faults only follow others. No checker reads it. */
  hasNoFaults: boolean;
  /** The last time at which a user or a fault had not finished. */
  busyUntilMs: number;
  /** How far a wall clock has been wrong, and when, by a correct one. */
  readonly clockJumps: { byMs: number; fromMs: number; toMs: number }[];
  /** What a correct wall clock shows. */
  wallMs(): number;
  /** Creates the file system `/NAME`. */
  mount(name: string, host: Host, onChange?: (change: string, path: string) => void): SimDisk;
  host(id: string): Host;
  instancesOf(service: string): Instance[];
  release(hash: string): Release;
  /** Names a release in the trace. */
  label(hash: string | null): string;
  definition(service: string): Definition | null;
  after(ms: number, act: () => void): void;
  /** Like `after`, but the run does not end before. */
  finishAfter(ms: number, act?: () => void): void;
  reach(moment: Moment, instance: Instance): void;
  count(outcome: string): void;
  /** With an exemption, it only counts that. */
  violate(promise: string, text: string, exemption?: string | false): void;
  /** For a promise about a whole deployment, which `Impact.whyDisturbed` may excuse. A service means its running one. */
  violateIfCalm(of: string | { service: string; id: string }, promise: string, text: string): void;
  exempt(promise: string, reason: string): void;
  /** Runs once a second. */
  tick(): void;
  /** By default, any voter may win. */
  elect(candidates?: Host[]): void;
  /** Only in sim/moves/. */
  moves?: Moves<Instance, Daemon>;
  /** Only in sim/reboots/. */
  rebootHostOf?(host: Host, proc: Proc): RebootHost;
}

export interface Host {
  readonly world: World;
  readonly id: string;
  readonly role: NodeRole;
  readonly disks: SimDisk[];
  readonly instances: Instance[];
  readonly procs: Map<number, Proc>;
  wallOffsetMs: number;
  isUp: boolean;
  /** It is off for good. */
  isGone: boolean;
  bootId: string;
  bootedAtMs: number;
  daemon: Daemon | null;
  /** The daemon whose heartbeat is in the store. It may have died since. */
  announced: Daemon | null;
  /** The phase of claudecluster's own update on this host. */
  ownUpdate: 'drain' | 'trial' | null;
  /** The power fails before the Nth disk write from now; 0 for never. */
  cutInWrites: number;
  /** The certificate of its proxy. */
  peer: SiteSummary['peer'];
  instance(service: string): Instance;
  /** What `hosts` in a manifest can select. */
  asMember(): { nodeId: string; role: NodeRole; labels: Labels };
  spawn(name: string): Proc;
  boot(): void;
  startDaemon(): void;
  stopDaemon(): void;
  beforeWrite(change: string, path: string): void;
  /** `offMs` defaults to a few seconds. */
  reboot(how: 'orderly' | 'power cut', offMs?: number): void;
}

export interface Daemon {
  readonly host: Host;
  readonly proc: Proc;
  readonly startedAtMs: number;
  readonly node: ServiceNode;
  readonly deployments: Deployments;
  /** By service: the time of a push that waits for its deployment. Heartbeats omit the service while it is absent. */
  readonly uploads: Map<string, number>;
  readonly heartbeat: {
    atMs: number;
    draining: boolean;
    wallOffsetMs: number;
    services: Record<string, InstanceSummary>;
  };
  /** The calls that it is serving. */
  readonly calls: Set<{ refuse(): void; hang(): void }>;
  hasLease(): boolean;
  isConnected(): boolean;
  beat(): void;
  /** The loop only sleeps on other nodes, so it starts with the first leadership. */
  lead(): void;
  freeze(ms: number): void;
}

/** One process of an application. */
export interface App {
  unit: Upstream;
  release: Release;
  flaw: Flaw | null;
  /** The flaw is one of this host's copy. */
  isDamaged: boolean;
  password: string | undefined;
  launchedAtMs: number;
  /** How long it takes to open its port. */
  startMs: number;
  listensAtMs: number;
  /** When its inner server first asks for a port. */
  innerAtMs: number;
  /** It has passed a check on trial; a slow request keeps it from answering the daemon until then. */
  hasPassed?: true;
  silentUntilMs?: number;
  failsAtMs: number;
  /** Why it is stopping, or null. */
  stopping: ServiceExit['how'] | null;
}

export interface Web {
  readonly apps: ReadonlyMap<Upstream, App>;
  /** The unit that the guard chose at the latest start. The process of another one runs beside. */
  readonly current: Upstream;
  crash(): void;
}

export interface Load {
  boot(): void;
  /** Counts the requests since the last call. */
  advance(): void;
  counters(): Counters;
  streams(upstream: Upstream): WaitingStreams;
  /** Starts a worker of the proxy. The old ones end after `lingersMs`, and their counts with them. */
  reload(lingersMs: number): void;
}

export interface InstanceProxy {
  hasHadSite: boolean;
  site: Site | null;
  readonly route: Route | null;
  /** Forgets the route, and returns the guard's port for this boot. */
  boot(proc: Proc): ServiceProxy;
  /** Passes a request to the process of this host. Returns null if it has none that counts as healthy. */
  deliver(lastsMs: number): App | null;
  /** The processes that get requests now, each with its part of them. */
  receivers(): [App, number][];
  openRequests(app: App): number;
  summary(): SiteSummary | null;
  call<C extends keyof SiteCommands>(
    guard: ServiceGuardDeps,
    command: C,
    request: SiteCommands[C]['request'],
  ): SiteCommands[C]['result'];
}

/** One process of a replica. */
export interface ReplicaApp extends Pick<App, 'release' | 'flaw' | 'password' | 'failsAtMs'> {
  process: string;
  /** That of the first process, if it has only recycled since. */
  startedAtMs: number;
  stopMs: number;
  isSingleton: boolean;
  isStopping: boolean;
}

export interface Replicas {
  /** By name, such as worker.1. */
  readonly running: ReadonlyMap<string, ReplicaApp>;
  /** Those that have exited with 0 after their work, until their next start. */
  readonly recycling: ReadonlyMap<string, ReplicaApp>;
  /** Those whose start the guard has recorded, until their program runs. */
  readonly launching: ReadonlySet<string>;
  crash(name: string): void;
  /** Returns why its check would fail now, or ''. */
  illness(name: string): string;
}

/** A run of a schedule that has really started. */
export interface Run extends Pick<JobRun, 'release' | 'result'> {
  schedule: string;
  hostId: string;
}

export interface FileDamage {
  /** The file has its size and its time, so only a hash shows the damage. */
  isHidden: boolean;
  /** The application crashes at its start. */
  isFatal: boolean;
  sinceMs: number;
}

export interface Copies {
  readonly damage: ReadonlyMap<string, FileDamage>;
  readonly everDamaged: Set<string>;
  all(): string[];
  damageOf(hash: string): FileDamage[];
  isIntact(hash: string): boolean;
  /** `file` is the hash of a release, or 'shared'. */
  spoil(file: string, damage: Omit<FileDamage, 'sinceMs'>): void;
  add(hash: string): void;
  port(proc: Proc): ServiceReleases;
}

/** A service's own database on one host, and that host's memory. */
export interface Surroundings {
  /** Both begin a fault, and return what ends it. With limited memory, only one process of `web` fits. */
  stopDatabase(): () => void;
  limitMemory(): () => void;
  isDatabaseDown(): boolean;
  /** The database is down, or a release has used up its connections. */
  refusesQueries(): boolean;
  fitsBeside(): boolean;
  countKill(): void;
  createCheck(): () => Promise<DatabaseCheck>;
  memoryUse(): MemoryUse;
  /** Why the daemon may not know of such a fault. */
  whyUnseen(): string | false;
}

export interface Instance {
  readonly world: World;
  readonly host: Host;
  readonly service: string;
  readonly name: string;
  readonly base: string;
  readonly runDir: string;
  readonly disk: SimDisk;
  readonly checker: InstanceChecker;
  readonly copies: Copies;
  /** The current process of `web`. */
  readonly app: App | null;
  readonly web: Web;
  readonly proxy: InstanceProxy;
  readonly load: Load;
  readonly surroundings: Surroundings;
  /** The last lines of each release. */
  readonly output: Map<string, string[]>;
  readonly replicas: Replicas;
  /** By id. */
  readonly runs: { readonly running: ReadonlyMap<string, Run> };
  note: CheckNote | null;
  /** Another program takes the port as soon as it is free. */
  portWanted: boolean;
  lacksVariable: boolean;
  stoppedManually: boolean;
  exists(): boolean;
  has(hash: string): boolean;
  /** Prepares the state after deployments of these releases. */
  provision(previous: Release, current: Release): void;
  boot(): void;
  shutDown(isOrderly: boolean): void;
  /** Carries out a request even if its caller dies. */
  request(caller: Proc, request: HostRequest): Promise<void>;
  /** Runs `work` in the same queue. */
  enqueue<T>(caller: Proc, work: (guard: ServiceGuardDeps) => Promise<T>): Promise<T>;
  /** Runs `work` outside that queue. */
  inBackground(work: (guard: ServiceGuardDeps) => Promise<unknown>): void;
  /** `systemctl stop`, `start` or `restart`. */
  manually(action: 'stop' | 'start' | 'restart'): void;
  /** The guard's watcher dies, and the service manager starts it again. */
  restartWatcher(): void;
  portOwner(unit?: Upstream): 'service' | 'other' | 'nobody';
  /** Returns why a request would fail now, or ''. */
  illness(unit?: Upstream): string;
  facts(): UnitFacts;
}

/** With 'objects', its status says `mayStop: false`. */
export type Trouble = 'lags' | 'status hangs' | 'status fails' | 'objects';

export interface Member {
  readonly instance: Instance;
  readonly troubles: Trouble[];
  /** Its process at the last update of the model. */
  app: App | null;
  /** From when on it has the data. It keeps them through an election. */
  syncedAtMs: number;
  /** When its process was first caught up. */
  caughtUpAtMs: number;
  /** When it last counted and had a status. */
  fitAtMs: number;
  /** When it last had a status without an objection. */
  willingAtMs: number;
}

export interface Quorum {
  /** Sorted by name. */
  readonly members: Member[];
  readonly majority: number;
  readonly stepDown: 'works' | 'absent' | 'fails' | 'does nothing';
  readonly leader: Member | null;
  /** How often a member has lost or handed over the leadership. */
  readonly changes: number;
  /** Follows the processes and the network. Call it before you read the state. */
  update(): void;
  memberOf(instance: Instance): Member | undefined;
  /** It votes, and has the data. */
  counts(member: Member): boolean;
  /** A majority counts. An election may be under way. */
  exists(): boolean;
  /** Returns why the health check of a running member fails, or ''. */
  illness(instance: Instance): string;
  /** The member's daemon has seen a health check fail. */
  failedCheck(instance: Instance): void;
  run(instance: Instance, caller: Proc, request: QuorumRequest): Promise<QuorumResult>;
  /** Returns the function that ends the trouble. */
  afflict(instance: Instance, trouble: Trouble): () => void;
  /** No member leads for `ms`. */
  holdElection(ms: number): void;
}

export interface InstanceChecker {
  committed: string;
  /** The committed revision of the secrets. */
  revision: string;
  /** The trial whose release `dist` points to. */
  trial: Trial | null;
  /** The request that the guard is carrying out. */
  request: HostRequest | null;
  readonly everInstalled: Set<string>;
  /** When the installed release or its secrets last changed. */
  changedAtMs: number;
  begins(request: HostRequest): void;
  diskChanged(change: string, path: string): void;
  booted(): void;
  touchedManually(): void;
  restartAsked(): void;
  started(release: string): void;
  slotStarted(app: App): void;
  probed(passed: boolean): void;
  /** A check of a busy process, which began at `sinceMs`, has timed out. */
  timedOut(sinceMs: number): void;
  tick(): void;
  isDisrupted(): boolean;
}

export interface ClusterChecker {
  /** The releases that gave a host a reason to blame them. */
  readonly suspects: Set<string>;
  /** The releases that a host cannot tell from bad ones, with the reason. */
  readonly mistaken: Map<string, string>;
  /** The releases that a user has deployed with `--again`. */
  readonly forgiven: Set<string>;
  readonly ended: UpdateRecord[];
  readonly running: Map<string, Omit<UpdateRecord, 'tasks'>>;
  /** By `by`, which is unique. */
  readonly requests: Map<string, UserRequest>;
  /** Returns undefined for a deployment that the leader began on its own. */
  requestOf(id: string): UserRequest | undefined;
  isRunning(service: string, id: string): boolean;
  /** A node has accepted a command that arrived after the end of its deployment. */
  acceptedLate(instance: Instance, command: InstanceCommand): void;
  failed(what: string, thrown: unknown): void;
  trialBegins(instance: Instance, trial: Trial): void;
  rolledBack(instance: Instance, trial: Trial): void;
}

export interface RotationChecker {
  heard(instance: Instance, state: Rotation['state']): void;
  /**
   * For how long it has been out of rotation, and has served in it. `staysMs` spans a moment's failure. `illMs` is the
   * time since it last was in rotation without being healthy.
   */
  timesOf(instance: Instance): { outMs: number; servesMs: number; staysMs: number; illMs: number };
  /** The leader has the process stopped. */
  plannedStop(instance: Instance): void;
  /** Returns how the rotation differs from the health of the instances, or ''. */
  findPending(service: string): string;
}

export interface JobRun {
  updateId: string;
  kind: JobKind;
  release: string;
  /** 'unknown' while it runs, and after its host went down. */
  result: 'succeeded' | 'failed' | 'unknown';
}

interface DeploymentListener {
  begins?(record: UpdateRecord): void;
  ends(record: UpdateRecord): void;
}

export interface JobChecker extends DeploymentListener {
  readonly runs: JobRun[];
  /** The releases that the database is ready for. */
  readonly migrated: Set<string>;
  started(instance: Instance, plan: JobPlan): JobRun;
  trialBegins(instance: Instance, trial: Trial): void;
}

export interface Snapshots {
  setUp(service: string): Promise<void>;
  /** Whether `serve` must answer this command. */
  serves(instance: Instance, command: string, request: object): boolean;
  /** Answers a command about snapshots in place of the host's daemon. */
  serve(instance: Instance, command: string, request: object): unknown;
  migrates(instance: Instance, updateId: string): void;
  /** Sees every command before the host's daemon does. */
  receives(instance: Instance, command: string, request: object): void;
}

export interface ProcessChecker {
  started(instance: Instance, name: string, app: ReplicaApp): void;
  crashes(instance: Instance, name: string): void;
  commits(instance: Instance, trial: Trial, password: string | undefined): void;
  /** `sinceMs` have passed since `dist` was switched to `installed`. */
  tick(instance: Instance, installed: string | null, sinceMs: number): void;
  /** Returns how the processes of a committed instance differ from its release and its labels, or ''. */
  findDrift(instance: Instance, mayLackSome: boolean): string;
}

export interface ScheduleChecker {
  started(instance: Instance, plan: RunPlan): Run;
  /** The host may delete all other releases. */
  keepsOnly(instance: Instance, releases: string[]): void;
  /** `value` is null for a deleted key. */
  stored(key: string, value: string | null): void;
  /** Returns the function that takes the checker back to this moment, together with the store. */
  backUp(): (restoreStore: () => void) => void;
  /** Returns what the schedules still have to do, or ''. */
  findPending(service: string): string;
}

/** A fault affects a host while it lasts, and until the host has had time to recover. */
export interface Impact {
  /** The deployments that a user has aborted or reverted. */
  readonly aborted: Set<string>;
  /** A fault begins on the host. It needs `forMs` (default 0) only if `observe` cannot see how long it lasts. */
  hit(host: Host, fault: string, forMs?: number): void;
  /** Notes the hosts that are hindered or out of reach now. */
  observe(): void;
  begins(id: string): void;
  /** Returns an exemption if a fault affects the host now, or has done so since the deployment `sinceId` began. */
  whyAffected(instance: Instance, sinceId?: string): string | false;
  /**
   * Returns an exemption if a fault other than `except` has affected a host of the deployment, the leader or the store
   * since it began. The default is the running deployment.
   */
  whyFaulty(service: string, id?: string, except?: string): string | false;
  /** Whether this fault has affected a host of the deployment since it began. */
  hadFault(fault: string, service: string, id: string): boolean;
  /** Like `whyFaulty`, but an abort or a revert of this deployment counts too. */
  whyDisturbed(service: string, id?: string): string | false;
  /** Returns the suffix for a count, such as ' on one server after a fault'. */
  describe(deployment: { service: string; id: string }): string;
}

export interface TrafficChecker {
  /** Sends requests until the run ends. */
  start(): void;
  /** The process has passed a check of the daemon or of the proxy. */
  passed(instance: Instance, app: App): void;
  hasPassed(app: App): boolean;
  routed(instance: Instance): void;
  shared(instance: Instance, upstream: Upstream): void;
  /** Returns what still runs beside, or how a site or a route differs from the definition, or ''. */
  findPending(service: string): string;
}

export interface OverlapChecker extends DeploymentListener {
  tick(): void;
  requested(instance: Instance, request: HostRequest): void;
  /** The process has passed a check of the daemon. */
  passed(instance: Instance, app: App): void;
  trialBegins(instance: Instance, trial: Trial): void;
  commits(instance: Instance, trial: Trial): void;
  rolledBack(instance: Instance, trial: Trial): void;
  /** The guard has the process stopped. */
  stops(instance: Instance, app: App): void;
  afterCommandStarts(instance: Instance, release: string): void;
}

export interface SharedChecker {
  /** A daemon has answered a `hold`. */
  asked(instance: Instance, request: InstanceCommands['hold']['request'], isGranted: boolean): void;
  trialBegins(instance: Instance, trial: Trial): void;
  /** Whether both have a trial that may share the host. */
  mayRunTogether(one: Instance, other: Instance): boolean;
  rolledBack(instance: Instance): void;
  ends(record: UpdateRecord): void;
  /** Whether the deployment has failed in a trial that had the hold together with another one. */
  spares(record: UpdateRecord): boolean;
}

export interface AssetChecker {
  tick(): void;
  /** The host has carried out a command of the leader. */
  served(instance: Instance, command: string, request: object): void;
}

export interface SmokeChecker extends DeploymentListener {
  /** The migration of this deployment has broken a page for both releases. */
  brokeBoth(id: string): boolean;
  answer(instance: Instance, unit: Upstream): PageResponse;
  /** The process gets a visitor's request. */
  serves(instance: Instance, app: App): void;
  /** The release has failed a page by its own fault. */
  mayFail(hash: string): boolean;
}

export interface ErrorChecker extends DeploymentListener {
  /** The requests to each host. */
  readonly perSecond: number;
  /** The share of requests that every release fails. */
  readonly usualShare: number;
  /** 'cancel': they cancel many further requests to some releases. 'give up': a committed release fails by hanging. */
  readonly visitors: 'wait' | 'cancel' | 'give up';
  /** Returns how many of the requests fail. */
  serve(instance: Instance, app: App, requests: number): number;
  /** A worker of the proxy may end before the guard has read its last counts. */
  countsLost(instance: Instance): void;
  /** All requests fail, but the health checks pass. Returns the function that ends this. */
  dependencyDown(service: string): () => void;
  tick(instance: Instance): void;
  requested(instance: Instance, request: HostRequest): void;
  commits(instance: Instance, trial: Trial): void;
  /** The release has failed more requests than usual. */
  mayFail(release: string): boolean;
  /** Returns what `watch` or the leader still has to do, or ''. */
  findPending(service: string): string;
}

export interface QuorumChecker extends DeploymentListener {
  sent(by: Daemon, instance: Instance, command: InstanceCommand, updateId: string): void;
  started(instance: Instance, app: App): void;
  /** The guard has the process stopped. */
  stops(instance: Instance, app: App): void;
  commits(instance: Instance, trial: Trial): void;
  /** Its process must keep running, even if it has the wrong release. */
  isAllowedToStay(instance: Instance): boolean;
}

export interface OneWayChecker extends DeploymentListener {
  approved(service: string): void;
  /** The host has carried out the request `floor`. */
  confirmed(instance: Instance): void;
  removed(instance: Instance): void;
  tick(): void;
  /** `what` names a process, a job or a schedule. */
  starts(instance: Instance, release: Release, what: string): void;
  /** The floor on the host's disk forbids the release. */
  isBarred(instance: Instance, hash: string): boolean;
  /** The committed release is below the floor, so only an operator can help. */
  isStranded(service: string): boolean;
  /** The release before the committed one is below the floor. */
  forbidsRollback(service: string): boolean;
  /** Returns which host still lacks the floor, or ''. */
  findPending(service: string): string;
}

export interface SecretChecker extends DeploymentListener {
  passwordOf(revision: string): string | undefined;
  /** The password of the last change that a user saw committed. */
  committed(service: string): string | undefined;
  scan(where: string, value: unknown): void;
}

export function required<T>(value: T | undefined, what: string): T {
  if (value === undefined) throw new Error(`the simulation has no ${what}`);
  return value;
}
