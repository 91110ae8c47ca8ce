/** The parts of the simulated cluster, as they see each other. */

import type { createControl } from '../../src/cluster/control/control.ts';
import type { ControlAction } from '../../src/cluster/control/control-api.ts';
import type { Journal } from '../../src/cluster/journal/journal.ts';
import type { LeadershipHandle } from '../../src/cluster/leadership/leadership.ts';
import type { Attached, Attachment } from '../../src/cluster/members/attached.ts';
import type { RebootsDeps } from '../../src/cluster/reboot/reboots.ts';
import type { UpdateOptions } from '../../src/cluster/update/options.ts';
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import type { RollingUpdater } from '../../src/cluster/updater.ts';
import type { ReleaseVerifier } from '../../src/daemon/release-verifier.ts';
import type { runGuard } from '../../src/guard/trial/guard.ts';
import type { Trial } from '../../src/guard/trial/trial-file.ts';
import type { checkDueInMs, runsOtherRelease } from '../../src/guard/trial/watch.ts';
import type { NodeHealth, Task, TaskResult } from '../../src/ports/agent.ts';
import type { NodeRole } from '../../src/ports/membership.ts';
import type { Lease, Store } from '../../src/ports/store.ts';
import type { Behaviour, Build } from './builds.ts';
import type { SimDisk } from './disk.ts';
import type { Group } from './group.ts';
import type { Network } from './network.ts';
import type { Random } from './random.ts';
import type { Proc, Scheduler } from './scheduler.ts';
import type { SimStore } from './store.ts';
import type { Trace } from './trace.ts';

/** One version of src/: its daemon, node commands and guard. A process runs the side of its release. */
export interface Side {
  /** Version and abbreviated commit, or HEAD. */
  name: string;
  /** The protocol range of its builds. */
  protocol: { min: number; max: number };
  /** Node commands that its command has, each with the flags that it takes. */
  verbs: Record<string, string[]>;
  defaultOptions: UpdateOptions;
  startDaemon(
    world: World,
    host: Host,
    start: { build: Build; told: string | null },
    onExit: (daemon: Daemon) => void,
  ): Daemon;
  stopGracefully(world: World, daemon: Daemon): void;
  reasonsOf(world: World, daemon: Daemon): string[];
  answerHealth(world: World, daemon: Daemon): NodeHealth;
  answerDrain(
    world: World,
    daemon: Daemon,
    draining: boolean,
    updateId: string,
    epoch: number,
  ): Promise<() => { runningTasks: number }>;
  answerTask(world: World, daemon: Daemon, task: Task, answer: (value: () => TaskResult) => void): void;
  runVerb(world: World, host: Host, run: CommandRun): Promise<object>;
  /** Returns the release whose guard the supervisor runs, or null for its own copy. */
  guardOf(host: Host): string | null;
  runGuard: typeof runGuard;
  checkDueInMs: typeof checkDueInMs;
  runsOther: typeof runsOtherRelease;
  noteCommitted(base: string, hash: string, at: string): void;
}

/** A node command that runs, or ran, as a process of its own. */
export interface CommandRun {
  verb: string;
  argv: string[];
  proc: Proc;
  updateId: string;
  epoch: number;
}

/** A worker's stream. */
export interface Stream {
  voter: Daemon;
  attachment: Attachment;
}

/** A voter's end of its worker streams. */
export interface WorkerStreams {
  attached: Attached;
  /** Refreshes the voter's view of the members. */
  look(): void;
}

export interface Daemon {
  proc: Proc;
  host: Host;
  side: Side;
  incarnation: string;
  release: string;
  build: Build;
  startedAtMs: number;
  /** Its server answers. */
  listening: boolean;
  joined: boolean;
  stopping: boolean;
  draining: boolean;
  /** The reason that a bad build gives for being unhealthy, or ''. */
  ill: string;
  tasksUntilMs: number;
  seq: number;
  /** Number of the heartbeat that is due. */
  nextBeat: number;
  lastBeatMs: number | null;
  lease: (Lease & { lose(): void; renewedAtMs: number }) | null;
  leaseListeners: Set<() => void>;
  markerWritten: boolean;
  /** The actual state of P4: since when healthy without a break; heartbeats in the store since it first was. */
  healthySinceMs: number | null;
  wasHealthy: boolean;
  illSinceMs: number;
  store: Store;
  journal: Journal;
  leadership: LeadershipHandle | null;
  updater: RollingUpdater | null;
  control: ReturnType<typeof createControl> | null;
  ending: AbortController;
  verbs: Set<CommandRun>;
  look: ReleaseVerifier;
  /** A voter's worker streams, or null. */
  hearing: WorkerStreams | null;
  /** A worker's stream to its voter, or null. */
  stream: Stream | null;
  /** Callbacks of pending calls, invoked when the process exits. */
  broken: Set<() => void>;
}

export interface Host {
  id: string;
  role: NodeRole;
  address: string;
  base: string;
  disk: SimDisk;
  up: boolean;
  /** The host stays off: it has left permanently or has not joined yet. */
  gone: boolean;
  bootId: string;
  bootedAtMs: number;
  /** The wall clock's error, ms. */
  wallOffsetMs: number;
  supervisor: Proc;
  /** The release whose code the supervisor runs. */
  code: string;
  /** The last probation rollback, with the release that failed. */
  probationRollback: { release: string } | null;
  /** The versions whose daemons have run on it. */
  ran: Set<string>;
  /** The releases committed before the run. The host runs the last one. */
  furnished: string[];
  /** The disk rejected the switch at the last start, so `dist` changes at the next one. */
  switchRefused: boolean;
  /** The release whose daemon joined last. */
  ranLast: string;
  daemon: Daemon | null;
  /** Living and dead processes of this boot. */
  procs: Map<number, Proc>;
  order: 'restart' | null;
  /** Makes the supervisor act on `order` before its next poll. */
  wakeSupervisor(): void;
  backoffMs: number;
  otherSeen: number;
  /** The releases that a fault damaged, with the time of the last damage in ms. */
  rotten: Map<string, number>;
  /** A release was damaged since the node's last verification. */
  lookDue: boolean;
  /** Called after a verification, which may change the daemon's health. */
  onLooked: () => void;
  /** The guard's substitute for a damaged known-good release, or null. */
  fellTo: string | null;
  /**
   * A fault: the process, or the host, dies after this many more disk changes. With `namesOnly`, only directory syncs count,
   * which are the worst moments.
   */
  crashIn: { changes: number; power: boolean; namesOnly: boolean } | null;
}

export interface Violation {
  promise: string;
  text: string;
  atMs: number;
}

/** The events that checkers receive. All handlers are optional, and none may change the world. */
export interface Checker {
  diskChanged?(host: Host, change: string, path: string): void;
  daemonStarts?(daemon: Daemon): void;
  daemonHealthy?(daemon: Daemon): void;
  daemonEnded?(daemon: Daemon): void;
  /** A node command requested a restart, so the node is about to go out of service. */
  restartAsked?(host: Host, run: CommandRun): void;
  verbBegins?(host: Host, run: CommandRun): void;
  verbEnds?(host: Host, run: CommandRun, answer: { ok: boolean; code: string }): void;
  drained?(host: Host, epoch: number, updateId: string): void;
  /** dist points to the release on trial now; `before` is where it led. */
  trialBegins?(host: Host, trial: Trial, before: string | null): void;
  committed?(host: Host, trial: Trial): void;
  /** It ended in another way than by a commit. */
  trialOver?(host: Host, trial: Trial): void;
  booted?(host: Host): void;
  storePut?(key: string, value: string, before: string | null): void;
  /** The voters have changed. */
  votersChanged?(what: 'promoted' | 'removed', id: string): void;
  faultHit?(hostId: string): void;
  tick?(): void;
  atEnd?(): void;
}

export interface World {
  seed: number;
  trace: Trace;
  sched: Scheduler;
  random: Random;
  /** The random source for latencies and durations. */
  timing: Random;
  /** The cluster's current hosts, voters first. sim/members.ts adds and removes them. */
  hosts: Host[];
  /** The current voters. */
  voters: string[];
  /** Machines that belong to no cluster yet. */
  spares: Host[];
  /** The pending membership change, or ''. */
  changing: string;
  builds: Map<string, Build>;
  net: Network;
  group: Group;
  store: SimStore;
  heartbeatMs: number;
  leaseMs: number;
  /** The options that operators give. */
  asked: Partial<UpdateOptions>;
  options: UpdateOptions;
  checkers: Required<Checker>;
  violations: Violation[];
  /** The injected internal error, if any (internal-errors.ts). */
  ownFault: '' | 'look' | 'record' | 'over';
  /** Records that could not be read, as they were when an operator removed them. */
  lostUpdates: { record: UpdateRecord; atMs: number }[];
  /** Every fault has ended by then. */
  faultsEndMs: number;
  violate(promise: string, text: string): void;
  /** Only in sim/reboots/. */
  rebootPorts?(daemon: Daemon): RebootsDeps['reboots'];
  /** Makes an operator request the action if an update is running. */
  ask(action: ControlAction): void;
  /** Returns the version that a build belongs to. */
  sideOf(hash: string): Side;
  /** Creates a build. By default the seed decides its version. */
  newBuild(behaviour: Behaviour, random: Random, side?: Side): Build;
  host(id: string): Host;
  newProc(host: Host, name: string): Proc;
  stats: { events: number; updates: number; outcomes: Record<string, number>; faults: number };
}
