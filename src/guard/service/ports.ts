/**
 * The guard of a service: the daemon's guard and node commands, applied to the service's base directory. systemd's
 * root programs, the service supervisor and the simulation share it. This file lists what they provide.
 * - files.ts, instance.ts, replicas.ts: the state on disk, and the daemon's view of it
 * - requests/: the daemon's requests (host-request.ts, requests.ts), and the jobs, runs and builds that they start
 * - start/: before each start (start.ts) and after each exit (exit.ts)
 * - slots/: two processes of `web` side by side (slots.ts), and which of them gets the proxy's requests (traffic.ts)
 * - verdict/: a trial's guard (run.ts), its deadlines (watch.ts), its failed requests (counting.ts), and what the
 *   host saw at a failure (failure-facts.ts)
 * - data/: the data without which nothing starts (missing-data.ts), that in overlays (overlay-data.ts), what root
 *   records about the databases, and the change of their passwords (passwords.ts)
 * - releases/: their import (import.ts) and their damage (verify.ts)
 */

import type { Disk } from '../../base/files.ts';
import type { Clock } from '../../ports/clock.ts';
import type { MissingData } from '../../ports/conditions.ts';
import type { ServiceSpec, Slot } from '../../ports/services.ts';
import type { SnapshotTask } from '../../ports/snapshots.ts';
import type { WaitingStreams } from '../../ports/traffic.ts';
import type { DatabaseRunners } from '../../services/database-access.ts';
import type { HostFacts, JobStatus } from '../../services/messages.ts';
import type { Counters, Upstream } from '../../services/service-host.ts';
import type { DataPlace } from './data/data-survey.ts';

export interface UnitFacts extends Pick<HostFacts, 'missing' | 'envFile' | 'envProblem'> {
  diskFull: boolean;
  /** Another program listens on the service's port. Default: as in the daemon's last check. */
  portTaken?: boolean;
  /** From `ServiceUnit.usesReplacedServer`. */
  usesReplacedServer?: true;
  /** From `ServiceUnit.hasLostNetwork`. */
  hasLostNetwork?: true;
  /** The release lacks data that the host has had. */
  missingData?: MissingData;
  volumeProblem?: VolumeProblem;
}

/** A mount or a link in the service's data that explains a failure. */
export interface VolumeProblem {
  seen: string;
  next: string;
  /** No process can start. Otherwise one that writes nothing there may run. */
  preventsStart?: true;
  /** It may be harmless, so it explains only a failure whose output has a denied access. */
  needsDenial?: true;
}

/** What a process has for itself alone: its ports, and the inodes of the files that it has locked exclusively. */
export interface Holdings {
  ports: number[];
  locks: string[];
}

export interface JobPlan {
  /** 16 hex digits. */
  id: string;
  /** For its lines in the log. */
  name: string;
  release: string;
  dir: string;
  spec: ServiceSpec;
  argv: string[];
  /** Plain text, which must not reach a log or a disk. */
  secrets: Record<string, string>;
}

/** Runs one job at a time as the service, and calls `afterJob` when it ends. The promises reject with ClusterError. */
export interface JobRunner {
  start(job: JobPlan): Promise<void>;
  stop(id: string): Promise<void>;
  /** True from `start` until `afterJob`, unless the job is lost. */
  isRunning(id: string): Promise<boolean>;
  /** At least its last 50 lines. The guard masks and shortens them. */
  output(id: string): Pick<JobStatus, 'lines' | 'lineCount' | 'evidence' | 'database'>;
}

export interface RunPlan extends Omit<JobPlan, 'argv'> {
  /** null for a one-off command, which has no timeout and gets its arguments through `ServiceHost.runSocket`. */
  schedule: { argv: string[]; timeoutMs: number } | null;
  /** A one-off command runs a program of the host, even if the release is an image. */
  outside?: true;
}

/** Runs many runs at once as the service, and calls `afterRun` when one ends. The promises reject with ClusterError. */
export interface RunRunner {
  start(run: RunPlan): Promise<void>;
  /** It does not wait for the end. */
  stop(id: string): Promise<void>;
  /** True from `start` until `afterRun`, unless the run is lost. */
  isRunning(id: string): Promise<boolean>;
}

export interface BuildPlan {
  id: string;
  /** Only those that the request names. Plain text, which must not reach a log or a disk. */
  secrets: Record<string, string>;
  timeoutMs: number;
  memoryBytes?: number;
}

/** Runs the builds of a service. The daemon starts one at a time on its host. The promises reject with ClusterError or errno errors. */
export interface BuildRunner {
  /** Returns when `ServiceHost.buildSocket` accepts a connection. The base directory exists. */
  start(build: BuildPlan): Promise<void>;
  stop(id: string): Promise<void>;
  /** The places of the service's build cache, in the order in which it moves between them. */
  caches(): string[];
}

export interface SnapshotPlan {
  id: string;
  /** Its keys are sealed. Only those of a plan of rounds reach a disk. */
  task: SnapshotTask;
}

/** Runs `conductTask` (../snapshots/) outside the queue, many at once. The promises reject with ClusterError or errno errors. */
export interface SnapshotRunner {
  start(plan: SnapshotPlan): Promise<void>;
  /** Aborts the conductor's signal. It does not wait for the end. */
  stop(id: string): Promise<void>;
  /** True from `start` until the conductor has ended. */
  isRunning(id: string): Promise<boolean>;
}

/** What the proxy does for the clients of one release. */
export interface ServedRelease {
  /** Its hash, if it has `assets`. The host looks for a file there first. */
  assets?: string;
  compress?: true;
}

/** The port of a process as that process sees it. In a network of its own, the proxy connects to another one. */
export interface Listener {
  port: number;
  /** The host has assigned it, the manifest's `port` has fixed it, or it exists only in the network of the process. */
  kind: 'assigned' | 'fixed' | 'inner';
}

/** Where the proxy finds a process, and the settings of that process's release. */
interface UpstreamTarget extends Pick<ServiceSpec, 'health' | 'requestTimeoutMs'> {
  port: number;
  listener?: Listener;
}

/** Its release is the one that serves, or that is about to. */
export interface Route extends ServedRelease {
  /** With null, new requests go to other hosts, or wait. */
  serves: Upstream | null;
  /** The process passed a check before it got the traffic. Otherwise the proxy's own check must pass first. */
  isChecked: boolean;
  /** The release and the secrets of `web` in place. After a change, the proxy's earlier checks no longer count. */
  version?: string;
  /** The start that serves. The proxy's checks of an earlier one do not count for it. */
  process?: {
    incarnation: string;
    /** Requests wait for its first passed check for this long. */
    readyMs: number;
    /** It is checked more often, and gets no request while it is unhealthy. */
    isOnTrial: boolean;
    /** Its release keeps crashing, so requests wait only if the previous start became healthy. */
    isCrashing: boolean;
  };
  /** This percentage of the clients, chosen by a hash of their address, goes to another upstream while it is up. */
  share?: { upstream: Upstream; percent: number } & ServedRelease;
  /**
   * The proxy connects to `port` on 127.0.0.1. A change here may reload it, so a release that overlaps always lists both
   * slots. A change of `listener` never does.
   */
  upstreams: Partial<Record<Upstream, UpstreamTarget>>;
}

/** One service in the proxy of its host. The promises reject with ClusterError. */
export interface ServiceProxy {
  /**
   * Records the route for this boot, and returns when no new request follows the previous one. It works on a full disk,
   * without a site, and while the proxy is down, which then starts with this route. Repeating it costs almost nothing.
   */
  route(route: Route): Promise<void>;
  /** The requests and WebSockets that the upstream has not finished. 0 if the proxy does not run. */
  openRequests(upstream: Upstream): Promise<number>;
  /** Whether the start that serves has been healthy, and now fails the proxy's own checks. Default false. */
  hasTakenOut?(incarnation: string): Promise<boolean>;
  /** Empty if the proxy does not run. Cheap enough for four calls a second. */
  counters(): Promise<Counters>;
  /** It lists every connection of the proxy, so it costs far more than `counters`. */
  streams?(upstream: Upstream): Promise<WaitingStreams>;
  /** With a site, a release without `domain` gets a route too. Never throws. Default false. */
  hasSite?(): boolean;
  /** Whether its site holds new requests for a move or a restore. Never throws. Default false. */
  isHeld?(): boolean;
}

/** One service in its service manager. */
export interface ServiceUnit {
  /**
   * Stops the service if it runs, then calls `beforeStart` and follows its plan, which may be to run nothing. Returns
   * when the request is accepted. A request during the stop joins it. Throws ClusterError 'service-manager'.
   * @param isDone a manager that has had to wait asks it last, and restarts nothing if it returns true
   */
  restart(isDone?: () => boolean): Promise<void>;
  /**
   * Like `restart` for each of these replicas, with `beforeReplicaStart`. That runs only when all processes of the
   * replica have ended, also before a restart after a crash. A `Slot` is such a name too, and `followSlot` follows each
   * of its starts. Default: releases have only `web`.
   * @param findDue a manager that has had to wait asks it last, and restarts only the names that it still returns
   */
  restartReplicas?(names: string[], findDue?: () => string[]): Promise<void>;
  /**
   * The next stop of the running `web`, in place or in this slot, gets `spec.stopMs` instead of the time with which it has
   * started. Never throws. Default: it keeps that time.
   */
  shortenStop?(spec: ServiceSpec, slot?: Slot): void;
  /** Ensures that `watchTrial` runs. Throws ClusterError 'service-manager'. */
  watch(): Promise<void>;
  /** For a manager that polls for exits: calls `afterExit` for each process that has ended. */
  refresh?(): Promise<void>;
  /** The last lines that `web` or a replica of this release wrote, oldest first. */
  logTail(release: string, replica?: string): string[];
  /** The daemon's latest `CheckNote` as JSON, or null. */
  readNote(): string | null;
  /** With `slot`, `portTaken` is about the port of that slot. */
  facts(spec: ServiceSpec, slot?: Slot): UnitFacts;
  /** Somebody else has told the service manager to stop `web` or this slot, and it still runs. Never throws. Default false. */
  isBeingStopped?(slot?: Slot): boolean;
  /** Another program would get the proxy's connections to this port of `web` or of a slot. Never throws. Default false. */
  isPortTaken?(port: number, slot?: Slot): boolean;
  /** Of `web` in place, or of a slot. The ports may include those of the service's other processes. Default: none. */
  holdings?(slot?: Slot): Holdings;
  /** A package has just replaced a running database that the service needs. Never throws. Default false. */
  usesReplacedServer?(): boolean;
  /** pasta has just failed for a process of this release. Never throws. Default false. */
  hasLostNetwork?(release: string): boolean;
  /** The paths of the locks that lie in the state directory, or in the writable copy of `release`. Never throws. */
  lockedFiles?(locks: string[], release?: string): string[];
  /** The value of PORT for `web`, or for a slot. It stays the same, and throws if none is free. Default: the manifest's. */
  portOf?(spec: ServiceSpec, slot?: Slot): number | null;
  /** New connections from other machines to this port wait, until a call with null. Never throws. Default: no firewall. */
  withhold?(port: number | null): void;
  /** Default: the host has no proxy. */
  proxy?: ServiceProxy;
  /** Default: jobs are refused. */
  jobs?: JobRunner;
  /** Default: runs are refused. */
  runs?: RunRunner;
  /** Default: builds are refused. */
  builds?: BuildRunner;
  /** Default: snapshots are refused. */
  snapshots?: SnapshotRunner;
  /** Default: their passwords cannot change. */
  databases?: DatabaseRunners;
  /** Has the service's user store the counters of its PostgreSQL's queries. Throws ClusterError or errno errors. */
  takeBaseline?(): Promise<void>;
}

/** The slow operations on a service's releases. All throw ClusterError. */
export interface ServiceReleases {
  /** Checks releases/<hash> before it is used (P7). With `readOnlyReleases` it may compare only what `lstat` shows. */
  verify(hash: string): Promise<unknown>;
  /** Whether releases/<hash> was imported seconds ago, which has verified it. */
  isFresh?(hash: string): boolean;
  /** Hashes every file of releases/<hash>. */
  hash(hash: string): Promise<unknown>;
  /** Ensures that releases/<hash> is an intact copy of the release in the inbox. */
  import(hash: string): Promise<unknown>;
  /** Removes old releases, except those in use and those in `protect`. */
  prune(protect: string[]): Promise<unknown>;
  /** Deletes the base directory, and the `data` directories unless `keepData` is set. */
  removeAll(keepData: boolean): Promise<unknown>;
}

export interface InstanceFiles {
  base: string;
  /** An existing directory for the files of this boot, best on a tmpfs. Default: `<base>/run`. */
  runDir?: string;
  bootId: string;
}

/** Without `state`, the guard remembers no data. */
export interface ServiceGuardDeps extends InstanceFiles, Partial<DataPlace> {
  service: string;
  clock: Clock;
  /** The daemon must be able to read the files that it creates. */
  disk: Disk;
  unit: ServiceUnit;
  releases: ServiceReleases;
  /** The application cannot change its releases, so their damage can excuse a failed trial. Default false. */
  readOnlyReleases?: boolean;
  /** The directory with the views of its units (../../services/overlays/views.ts). Default: none is in use. */
  overlayViews?: string;
  /** The host's private key, outside the base directory. Default: secrets are refused. */
  keyFile?: string;
}
