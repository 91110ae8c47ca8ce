/** What clients ask the leader about snapshots. One call carries all requests, and api/service-rights.ts limits it by role. */

import type { Refusal } from '../../base/refusal.ts';
import type { MomentTimes, When } from '../../ports/moments.ts';
import type { DataPart, RoundSettings, RoundsState } from '../../ports/rounds.ts';
import type { SealedSecret } from '../../ports/services.ts';
import type { Coverage, Retention, SnapshotInfo, TaskProgress, TaskStatus, TestResult } from '../../ports/snapshots.ts';
import type { DatabaseKind } from '../../services/databases.ts';
import type { MoveCalls } from './move/api.ts';

/** `repository` is for display. `keys` is sealed for the service's recipients. */
export interface RepositoryAccess {
  repository: string;
  keys: SealedSecret;
}

/** Part of a service's definition while its snapshots are on. */
export type SnapshotSettings = RepositoryAccess & Pick<SnapshotsView, 'at' | 'keep' | 'rounds' | 'since'>;

/** The client chooses the id, so a repeated request starts nothing. */
export interface TaskRef {
  id: string;
  nodeId: string;
}

export interface RestoreChoice {
  /** From a restore file. Default: the service's own repository. */
  access?: RepositoryAccess;
  /** A prefix of its id. Default: the newest one, unless several hosts have snapshots. */
  snapshot?: string;
  /** From 0.10.0 on. A moment of the rounds. `snapshot` then only says whose rounds, and may be the id of one. */
  when?: When;
  /** The host that gets the data. Default: the only one that could. */
  nodeId?: string;
  /** The service whose data it gets. `access` and `snapshot` are then those of that service. */
  copyOf?: string;
  /** From 0.10.0 on. That service is stopped, and this one replaces it: it also gets its Redis, and nothing waits. */
  isRename?: true;
  /** Leaves out the objects that PostgreSQL cannot restore. */
  skipFailed?: true;
  /** From 0.10.0 on. The major version of PostgreSQL that loads the data. Default: see `chooseMajor`. */
  postgresMajor?: number;
  /** Leaves the service stopped, until a user starts it. */
  noStart?: true;
}

export interface RestorePlan {
  service: string;
  /** With `moment`, it has the id of a round. */
  snapshot: SnapshotInfo;
  moment?: MomentTimes;
  /** Says which writes of the moment this host cannot replay. */
  loss?: string;
  /** The major version of PostgreSQL that loads the data, that of the snapshot, and the one that the service has now. */
  postgres?: { major: number; saved: number; current?: number; why: 'asked' | 'current' | 'saved' | 'newest' };
  nodeId: string;
  /** The cluster lacks the service, so it also gets secrets, domains and settings. */
  isNew: boolean;
  /** The release that will run. null if none fits: then only data and secrets are restored. */
  release: { version: string; buildHash: string; from: 'snapshot' | 'cluster' } | null;
  domains: string[];
  /** Those of them that redirect to the first one. */
  redirects?: string[];
  /** The secrets that it gets from the snapshot. */
  secrets: string[];
  /** It takes them from a later snapshot or round, in which these secrets and variables differ. */
  changedSecrets?: string[];
  /** The paths that the snapshot lacks. Absent for a local copy. */
  excluded?: string[];
  coverage?: Coverage;
  copyOf?: string;
  isRename?: true;
  /** Workers and schedules will wait, because the data is another service's. */
  workersWait?: true;
  noStart?: true;
  neededBytes: number;
  spareBytes: number;
  /** The client installs them, and plans again. They are also among the refusals. */
  missingPackages: string[];
  notes: string[];
  refusals: Refusal[];
}

export interface RestoreView extends TaskRef {
  snapshot: SnapshotInfo;
  moment?: MomentTimes;
  /** The last four are final. After 'failed' the service has its old data; after 'unhealthy' the restored data. */
  phase: 'fetching' | 'stopping' | 'swapping' | 'starting' | 'restored' | 'needs-rebuild' | 'unhealthy' | 'failed';
  /** It swaps back to the data that `snapshot` had replaced. */
  isUndo?: true;
  progress?: TaskProgress;
  why: string;
  next: string;
  /** Where the replaced data lies on the host. */
  replaced: string | null;
  /** Of all restores of the service, newest first. */
  replacedData: ReplacedData[];
  copyOf?: string;
  isRename?: true;
  /** It ends as 'restored' after the swap. */
  noStart?: true;
  /** The domains that a new service takes when it starts. */
  domains?: string[];
  coverage?: Coverage;
  notes: string[];
}

/** A set of data that a restore or an undo has replaced. Its id is theirs. null is unknown. */
export interface ReplacedData extends TaskRef {
  path: string | null;
  /** Until when the service had it, ISO 8601, and with which release. */
  at: string | null;
  version: string | null;
  /** No snapshot has its files in these paths. */
  excluded: string[] | null;
  /** A move has left it: the 'old' copy on its source, or the 'partial' one on a target. No undo swaps it back. */
  ofMove?: 'old' | 'partial';
}

/** The files of a database that a removed service may have on a host. */
export interface LeftDatabase extends TaskRef {
  kind: DatabaseKind;
  /** ISO 8601. */
  removedAt: string;
}

export interface UndoPlan {
  service: string;
  data: ReplacedData;
  /** The release that will run. If there is none, `why` has the reason. */
  release: { version: string; buildHash: string } | null;
  why: string;
  noStart?: true;
}

export interface ExpectedCoverage {
  coverage: Coverage;
  /** Rounds save Redis seldom, and never run `snapshots.dump`. */
  hasRedis?: true;
  hasDump?: true;
}

/** Every request also has `action`, `service` and `by`. */
export interface SnapshotCalls extends MoveCalls {
  /** Stores the settings after a host has opened the repository. Without `access`, it keeps the repository. */
  setup: {
    request: {
      access?: RepositoryAccess;
      at?: string;
      keep?: Partial<Retention>;
      rounds?: Partial<RoundSettings>;
      dryRun?: true;
    };
    /** `expiring` has the snapshots that the next scheduled one deletes because of this request, newest first. */
    result: SnapshotsView & { created: boolean; expiring?: SnapshotInfo[] } & Partial<ExpectedCoverage>;
  };
  /** The repository stays as it is, and the next setup has the same settings. */
  off: { request: object; result: { repository: string } };
  list: { request: { access?: RepositoryAccess; nodeId?: string }; result: { snapshots: SnapshotInfo[] } };
  /** Starts the task on one host, or by default on all that have an instance. */
  save: { request: { id: string; nodeId?: string }; result: { tasks: TaskRef[] } };
  test: SnapshotCalls['save'];
  task: { request: TaskRef; result: TaskStatus<'save' | 'test'> };
  /** From 0.10.0 on. Begins a copy for the one-off command with `onCopy: id`. `outside` is that of the command. */
  runAt: { request: TaskRef & { when: When; outside?: true }; result: { snapshot: SnapshotInfo; moment: MomentTimes } };
  planRestore: { request: RestoreChoice; result: RestorePlan };
  /** The leader continues without the client, and so does the next leader. */
  restore: { request: RestoreChoice & TaskRef & { snapshot: string }; result: RestoreView };
  /** `data` is the id of replaced data. Default: that of the latest restore which is not undone. */
  planUndo: { request: { data?: string; noStart?: true }; result: UndoPlan };
  /** Swaps that data back, with the release that ran on it. */
  undo: { request: { id: string; data?: string; noStart?: true }; result: RestoreView };
  restoreStatus: { request: object; result: RestoreView | null };
  /** What restores and moves have left, newest first. This and the next two also serve a removed service. */
  replacedData: { request: object; result: { all: ReplacedData[]; databases?: LeftDatabase[] } };
  /** Deletes the data that restores and moves have left: all, or `only` that with these ids. */
  discard: { request: { only?: string[] }; result: { paths: string[] } };
  /** It is a request of its own, so that no list of ids deletes a database. */
  discardDatabase: { request: { id: string }; result: { paths: string[] } };
  /**
   * After a copy, or a restore on a new cluster: starts workers, the application's schedules and pruning. From 0.10.0 on,
   * it needs `acceptLoss` if another cluster has saved the service since, and that also ends the condition.
   */
  resume: { request: { acceptLoss?: true }; result: { resumed: string[] } };
}

export type SnapshotAction = keyof SnapshotCalls;
export type SnapshotRequest<Action extends SnapshotAction = SnapshotAction> = {
  [One in Action]: { action: One; service: string; by: string } & SnapshotCalls[One]['request'];
}[Action];

/** `ServiceControl.snapshots`. Throws ClusterError. */
export type CallSnapshots = <Action extends SnapshotAction>(
  request: SnapshotRequest<Action> & { action: Action },
) => Promise<SnapshotCalls[Action]['result']>;

/** `ServiceView.snapshots`, for every role. It is absent while snapshots are off. */
export interface SnapshotsView {
  repository: string;
  at: string;
  keep: Retention;
  /** An `everyMs` of 0 turns them off. Absent if the last setup was before 0.10.0. */
  rounds?: RoundSettings;
  /** When they were set up, ISO 8601. */
  since: string;
  hosts: {
    nodeId: string;
    last: SnapshotInfo | null;
    lastTest: (TestResult & { at: string }) | null;
    /** Why the latest attempt failed, or ''. */
    problem: string;
    testProblem: string;
    isLate: boolean;
    isTestLate: boolean;
    /** Only while the service has rounds. */
    rounds?: HostRounds;
  }[];
}

export interface HostRounds extends Pick<RoundsState, 'spans' | 'parts'> {
  /** Only 'on' has `spans`. An 'outdated' host has a part of 0.9.0, and makes no rounds. */
  state: 'on' | 'starting' | 'offline' | 'outdated';
  /** Why the latest round failed, or what an outdated host lacks; otherwise ''. */
  problem: string;
  /** The age of the last restorable moment, or null without one. With `part`, only that part is this old. */
  behind?: { ageMs: number | null; part?: DataPart };
}

export const partNouns: Record<DataPart, string> = {
  log: 'PostgreSQL',
  files: 'files',
  sqlite: 'SQLite',
  redis: 'Redis',
};

/** The limits of `RoundSettings`. */
export const roundLimits = { leastMs: 5_000, mostMs: 86_400_000, mostDays: 90 };
