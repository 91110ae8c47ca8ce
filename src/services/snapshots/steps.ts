/**
 * The steps of a snapshot's task. Root runs each in the sandbox of a role, and trusts no result.
 *
 * The program of a step reads one `StepInput` as JSON on standard input. It prints one `StepLine` of JSON for each line,
 * or ends with an `errorLine` on standard error and exit code 1.
 */

import { basename, join } from 'node:path';
import { ClusterError } from '../../errors.ts';
import type { ReplayTarget } from '../../ports/moments.ts';
import type { DataSurvey, MoveResults, Pass } from '../../ports/moves.ts';
import type { Findings, RehearsedCheck } from '../../ports/rehearsal.ts';
import type { Round, RoundLabel } from '../../ports/rounds.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type {
  Dumps,
  ListFilter,
  RepositoryKeys,
  Retention,
  SnapshotInfo,
  TaskProgress,
  TaskResults,
  TestResult,
  WantedMajors,
} from '../../ports/snapshots.ts';
import type { Accesses } from '../database-access.ts';
import type { NetworkPlan } from '../network.ts';
import type { CollectOrder, UploadedRound } from '../rounds/steps.ts';
import type { Thinning } from '../rounds/thinning.ts';
import { copyOf } from '../writable.ts';

/** The directories of a step, by their names in `Steps`. */
export type Dirs<Name extends string = string> = Record<Name, string>;

/**
 * A *copy* is a directory with the parts of a snapshot: `state/`, `dumps/` and `release/`. The fourth part, `meta/`,
 * has these files. Some are secret, so they stay in memory or below /run.
 */
export type MetaFile = 'instance.json' | 'secrets.json' | 'environment' | 'certificates.json' | 'release.list';

interface Repository {
  keys: RepositoryKeys;
  service: string;
}

interface Pruning {
  /** The only host whose snapshots and rounds it may forget. */
  only: Pick<SnapshotInfo, 'cluster' | 'nodeId'> | null;
  thinning: Omit<Thinning, 'nowMs'>;
}

/** The step fails if its sandbox shows another directory than the one with this inode. */
interface OfState {
  inode: string;
}

/** `dir` is its own place on the host, where a rehearsal can only read. */
export interface RehearsedRelease {
  dir: string;
  spec: ServiceSpec;
  env: Record<string, string>;
  network?: NetworkPlan | undefined;
}

/** Every step has TMPDIR on the disk. Those of restic also have RESTIC_CACHE_DIR, and a local repository at its own path. */
export interface Steps {
  open: { order: Repository & { create: boolean }; dirs: never; result: { created: boolean } };
  /** With `moment`, it also returns all rounds. */
  list: {
    order: Repository & ListFilter;
    dirs: never;
    result: Omit<TaskResults['list'], 'moments'> & { rounds?: Round[] };
  };
  /** Returns the files that exist, in base64. */
  read: {
    order: Repository & { snapshot: string; files: MetaFile[] };
    dirs: never;
    result: { snapshot: SnapshotInfo; files: Partial<Record<MetaFile, string>> };
  };
  /** Like 'read' for several rounds or snapshots that a listing has shown. The result has their order. */
  'read-parts': {
    order: Repository & { wanted: { id: string; files: MetaFile[] }[] };
    dirs: never;
    result: { found: Partial<Record<MetaFile, string>>[] };
  };
  /** It can only read its directories. `leaveOut` has literal paths from `state`. */
  upload: {
    order: Repository & { info: Omit<SnapshotInfo, 'id' | 'bytes'>; leaveOut: string[] };
    dirs: 'state' | 'dumps' | 'release' | 'meta';
    result: TaskResults['save'];
  };
  prune: {
    order: Repository & Pruning & { keep: Retention };
    dirs: never;
    result: object;
  };
  /** See `Collections`. */
  collect: { order: CollectOrder; dirs: 'state' | 'out'; result: object };
  /** Like 'upload'. It also has the directories of the round's parts. restic skips the unchanged files of `parent`. */
  'upload-round': {
    order: Repository & { label: RoundLabel; leaveOut: string[]; parent?: string | undefined };
    dirs: 'meta';
    result: UploadedRound;
  };
  /** Forgets expired rounds, and returns the others. */
  thin: {
    order: Repository & Pruning & { onlyLists?: boolean };
    dirs: never;
    result: { rounds: Round[]; wasLocked: boolean };
  };
  /** Fills the empty `copy` with `snapshot`, or with the paths of `pieces`. Its three parts are real directories afterwards. */
  download: {
    order: Repository & ({ snapshot: string } | { pieces: { id: string; paths: string[] }[] });
    dirs: 'copy';
    result: object;
  };
  /** Runs the manifest's command, and copies the databases into the empty `dumps`. It can only read `release`. */
  dump: {
    /** With `copyUpToBytes`, it skips Redis, and copies the other files to `dumps/state` if all fits once loaded. */
    order: {
      spec: ServiceSpec | null;
      env: Record<string, string>;
      network?: NetworkPlan | undefined;
      /** The copy of an image's `writable` directories, where no sandbox mounts them. */
      writable?: string;
      copyUpToBytes?: number;
      /** Links, from `state`, for which that copy gets the files behind them. */
      follow?: string[];
      /** It then also writes the recorded queries. This is the release that has their baseline, if any has. */
      queriesOf?: string;
      redis?: Accesses['redis'];
      /** For a local copy: it skips Redis and the check of SQLite, compresses, and returns the size of the dumps. */
      local?: { hasPostgres: boolean };
    };
    dirs: 'state' | 'dumps' | 'release';
    result: { dumps: Dumps; leaveOut: string[]; notes: string[]; bytes?: number };
  };
  /** Replays the base and the log of the copy, and deletes them. It leaves `dumps/postgres/`, or the database in `state/`. */
  replay: {
    order: { target: ReplayTarget; leaves: 'dump' | 'database'; skipFailed?: boolean };
    dirs: 'copy';
    result: { notes: string[] };
  };
  /** Checks the dumps and puts them into `state/` of the copy, which then is a complete state directory on the disk. */
  unpack: {
    /** With `skipFailed`, an object that PostgreSQL cannot restore is left out, and named in a note. */
    order: {
      service: string;
      dumps: Dumps;
      skipFailed?: boolean;
      /** Default: PostgreSQL keeps the version of its dump if it can. */
      majors?: WantedMajors;
      /** Where each of `dumps.sqlite` goes. Default: to its own path. */
      places?: string[];
      /** A replay has put PostgreSQL there. */
      keepsPostgres?: boolean;
    };
    dirs: 'copy';
    /** `damage` fails a test. It does not stop a restore, which may be all that the user has. */
    result: { notes: string[]; damage?: string };
  };
  /** Starts `web` on an unpacked copy, if this process is not in `hostNetwork`, a link text of /proc/PID/ns/net. */
  start: {
    /** `databases` are those to run on the copy, as `env` names them. */
    order: {
      spec: ServiceSpec;
      env: Record<string, string>;
      network?: NetworkPlan | undefined;
      hostNetwork: string;
      domains: string[];
      databases?: Accesses;
    };
    dirs: 'copy';
    /** `output` has the last lines of a `web` that failed. */
    result: Pick<TestResult, 'started' | 'why'> & { output?: string[] };
  };
  /** Serves one command on an unpacked copy, after `notes`. With `hostPath`, that is a program of the host beside an image. */
  command: {
    order: Omit<Steps['start']['order'], 'domains'> & { liveState: string; notes: string[]; hostPath?: string };
    dirs: 'copy';
    result: object;
  };
  /** Loads the dumps, and migrates between three starts. Its sandbox shows `state/` of the copy at `liveState`. */
  rehearse: {
    order: Record<'running' | 'next' | 'migration', RehearsedRelease> &
      Required<Omit<Steps['start']['order'], 'spec' | 'env' | 'network'>> & { dumps: Dumps; liveState: string };
    dirs: 'copy';
    result: { findings: Findings; logs: { release: RehearsedCheck['release']; failed: boolean; lines: string[] }[] };
  };
  /** `extensions` is null unless the server answers. */
  measure: {
    order: OfState;
    dirs: 'state';
    result: Pick<DataSurvey, 'bytes' | 'files' | 'obstacles'> & {
      postgres?: { major: number; extensions: string[] | null; locales: string[] };
    };
  };
  programs: { order: object; dirs: never; result: Pick<DataSurvey, 'installed'> & { hasRsync: boolean } };
  /** `to` and `from` are nodes. The receiver returns the sender's `logins` unchecked. */
  send: {
    order: OfState & { pass: Pass; to: string; bootId: string; logins: Accesses };
    dirs: 'state';
    result: object;
  };
  /** Here `copy` is a state directory, and `records` has its listings. Both are on the disk afterwards. */
  receive: {
    order: { pass: Pass; from: string };
    dirs: 'copy' | 'records';
    result: MoveResults['receive'] & { logins: unknown };
  };
}

/**
 * These steps accept one connection of the daemon, at `ServiceHost.runSocket` for the id of their task. They get the
 * listening socket as descriptor 3, or else its path in `stepSocketVariable`.
 */
export const hasSocket = (step: StepName): boolean => ['send', 'receive', 'command'].includes(step);
export const stepSocketVariable = 'CLAUDECLUSTER_STEP_SOCKET';

/** The sandbox of a rehearsal lays these fresh copies over the `writable` directories of both releases. */
export const writableMounts = (
  copy: string,
  { running, next }: Steps['rehearse']['order'],
): { from: string; to: string }[] =>
  [running, next].flatMap(({ dir, spec: { writable = [] } }) =>
    writable.map((path) => ({ from: join(copyOf(copy, basename(dir)), path), to: join(dir, path) })),
  );

export const notIsolated = (seen: string): ClusterError =>
  new ClusterError('refused', 'this host cannot isolate the copy', {
    seen,
    next: 'allow namespaces there: a container needs CAP_NET_ADMIN, and `dev up` needs `unshare --map-root-user --net true` to succeed. On Ubuntu, that takes `sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0`',
  });

export type StepName = keyof Steps;

/**
 * 'restic' has the keys and the network. 'service' is the service's own user and sandbox. 'copy' has a third user, a
 * build's limits and no network, and sees only its directory. 'reader' is the service's user without secrets and
 * network, and can only read the state directory.
 */
export const roleOfStep = {
  open: 'restic',
  list: 'restic',
  read: 'restic',
  'read-parts': 'restic',
  upload: 'restic',
  prune: 'restic',
  collect: 'service',
  'upload-round': 'restic',
  thin: 'restic',
  download: 'restic',
  dump: 'service',
  replay: 'copy',
  command: 'copy',
  unpack: 'copy',
  start: 'copy',
  rehearse: 'copy',
  measure: 'reader',
  programs: 'copy',
  send: 'reader',
  receive: 'copy',
} as const satisfies Record<StepName, string>;

export interface StepInput<Name extends StepName = StepName> {
  step: Name;
  order: Steps[Name]['order'];
  /** As the receiver of this value sees them. */
  dirs: Dirs<Steps[Name]['dirs']>;
}

export type StepLine = { progress: TaskProgress } | { result: object };

export interface StepWatch {
  onProgress(progress: TaskProgress): void;
  signal: AbortSignal;
}

/** A step inside its sandbox. Throws ClusterError. */
export type Step<Name extends StepName> = (input: StepInput<Name>, watch: StepWatch) => Promise<Steps[Name]['result']>;

/**
 * Runs a step in its sandbox: a unit on installed hosts, a child process in `dev up`. It gives the role the directories
 * that it writes to, and leaves no process behind. Throws ClusterError.
 * @param ready the step gets its input only after this, and fails with it. Its sandbox may start meanwhile.
 */
export type RunStep = <Name extends StepName>(
  input: StepInput<Name>,
  watch: StepWatch,
  ready?: Promise<void>,
) => Promise<unknown>;
