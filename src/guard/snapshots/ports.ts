/**
 * The tasks of snapshots on a host. Root and the service supervisor share this folder, and provide what this file lists.
 * - requests.ts, marks.ts: the request queue starts a task at most once, and the daemon reads its state
 * - conduct.ts: the conductor runs one task outside the queue, with its lock, limits and result
 * - tasks.ts, copy.ts, step.ts: the steps of each task, those of a rehearsal, and how one step runs
 * - repository.ts, download.ts: what a repository has, and the copy of a snapshot or of a moment
 * - fetch.ts, test.ts, run-at.ts: the tasks that use such a copy
 * - move-tasks.ts, survey.ts: the tasks of a move
 * - local-tasks.ts, local-store.ts, other-files.ts: the local copies of databases, and the swap that restores one
 * - meta.ts, import-release.ts: the parts of a snapshot that the conductor itself writes and reads
 * - saved-instance.ts: what every save reads and checks of the instance
 * - excluded.ts, linked-files.ts: the files that a snapshot lacks
 * - aside.ts, known-aside.ts: restored and replaced state directories, and what the host knows of each
 * - discard-database.ts: deletes a database of a removed service
 */

import type { Disk } from '../../base/files.ts';
import type { Clock } from '../../ports/clock.ts';
import type { DatabaseRunners } from '../../services/database-access.ts';
import type { Variables } from '../../services/environment.ts';
import type { MountTables } from '../../services/service-host.ts';
import type { RunStep } from '../../services/snapshots/steps.ts';
import type { ProxyPaths } from '../proxy/files.ts';
import type { DataPlace } from '../service/data/data-survey.ts';
import type { InstanceFiles } from '../service/ports.ts';

/** Runs `conductRounds` (../rounds/). Repeating a call has no effect. The promises reject with ClusterError. */
export interface RoundsRunner {
  start(): Promise<void>;
  /** Returns when it has ended. */
  stop(): Promise<void>;
}

export interface ConductorDeps extends InstanceFiles {
  service: string;
  clock: Clock;
  /** The daemon must be able to read the files that it creates. */
  disk: Disk;
  keyFile: string;
  envFile: string;
  proxy: ProxyPaths;
  /** The real path of the state directory. The conductor creates a missing one. */
  state: string;
  /** See `DataPlace`. */
  mountTable?: string | undefined;
  isRunning?: DataPlace['isRunning'];
  /** Never throws. Default: the host cannot tell whether a running process has other data than its path. */
  mountTables?(): MountTables;
  /**
   * This service's private directory in the same mount as `state`, which outlives the service. The conductor creates it.
   * `work/` has the directories of the steps and is deleted before and after each task but 'list' and 'describe'.
   */
  store: string;
  /** Where the conductor writes `meta/` for the time of an upload. Its parent is private, and best on a tmpfs. */
  metaDir: string;
  /** PATH and `nodeVariables`. */
  variables: Variables;
  /** Default: see `readDiskSpace`. */
  reserveBytes?: number | undefined;
  /** `bytesMax` and `share` of `AssembleOptions`, and the scope of `ensureCopy`. */
  imports: { bytesMax: number; share: boolean; copies: 'writable' | 'release' };
  /** Runs an import, and tells it whether it may make layers. Default: it may not. */
  withLayerGate?(work: (layered: boolean) => Promise<void>): Promise<void>;
  /** See `NetworkPlan.keeper`. */
  keeper(): string[];
  /** The link text of /proc/PID/ns/net for the host's own network. */
  hostNetwork: string;
  /** The `env` of an order has the conductor's paths of `state` and `release`. */
  runStep: RunStep;
  /** Gives an unpacked state directory to the service's user, without following links. Default: it has that owner. */
  handOver?(dir: string): Promise<void>;
  databases: DatabaseRunners;
  /** Default: the host makes no rounds. */
  rounds?: RoundsRunner;
  /** Names what runs as the service's user, apart from steps. Default: the host cannot tell. */
  findRunning?(): Promise<string[]>;
  /** The files with which an operator has changed the service's units. Default: there are none. */
  findOperatorFiles?(): string[];
  /** Whether the service can keep files only in its state directory. Default: it can elsewhere too. */
  isConfined?(): boolean;
  /** Writes to the host's log, for a failure that ends no task. */
  log(line: string): void;
  /** Keeps the output of a step that failed, which viewers must not see. Returns where to read it. */
  keepOutput?(lines: string[]): string;
  /** Adds output of a rehearsal to the service's log. Never throws. */
  logRehearsal?(writer: { release: string; version: string }, lines: string[]): void;
}
