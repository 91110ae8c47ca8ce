/**
 * Snapshots of services (design/snapshots.md): what the leader asks of a host, and what the host answers. Everything
 * that comes from a repository is untrusted.
 */
import type { Platform } from './membership.ts';
import type { MomentListing, MomentQuery, MomentSources } from './moments.ts';
import type { MoveOrder, MoveResults, PastMove } from './moves.ts';
import type { Gate, SealedCertificate } from './proxy.ts';
import type { RehearsalOrder, RehearsalResult } from './rehearsal.ts';
import type { VersionInfo } from './release-info.ts';
import type { RoundSettings } from './rounds.ts';
import type { Placement, SealedSecret, ServiceSpec } from './services.ts';

/** Opens a repository. Only the restore file, root and restic's sandbox have it in clear. */
export interface RepositoryKeys {
  /** `s3:URL`, or an absolute path on the host. It is sealed with the keys, so nobody can send them elsewhere. */
  repository: string;
  password: string;
  s3?: { accessKeyId: string; secretAccessKey: string; region?: string };
}

/**
 * Takes the place of the service's name when the JSON of `RepositoryKeys` is sealed with the name `keys`. No service has
 * such a name, so it never opens as a secret.
 */
export const repositoryContext = (service: string): string => `${service}/snapshots`;

export interface Retention {
  daily: number;
  weekly: number;
  monthly: number;
  /** Every snapshot that was taken by hand or before a migration stays for this many days. */
  days: number;
}
export const defaultRetention: Retention = { daily: 7, weekly: 4, monthly: 6, days: 14 };

export const snapshotReasons = ['schedule', 'manual', 'migration'] as const;
export type SnapshotReason = (typeof snapshotReasons)[number];

/** A complete snapshot. */
export interface SnapshotInfo {
  /** restic's id, 64 hex digits. Texts show the first 8. */
  id: string;
  /** When it began, ISO 8601. */
  at: string;
  /** The cluster's id tells a new server from the old one of the same name. */
  cluster: string;
  nodeId: string;
  reason: SnapshotReason;
  /** Of the committed release; '' before the first one. */
  version: string;
  /** The size of its files. */
  bytes: number;
  /** The removal of the service took it, so it never expires. Its reason is 'manual'. */
  final?: true;
  /** It is a local copy: it lies on its host's disk, and has only the databases. Its id is not restic's. */
  local?: true;
}

export interface ListFilter {
  /** Only the ids that begin with it. */
  prefix?: string;
  /** The last id of the previous page. */
  after?: string;
  /** Also asks for the `RepositoryIdentity`, which takes another call of restic. */
  identify?: boolean;
  /** Also looks for this moment in the rounds. A host of 0.9.0 ignores it. */
  moment?: MomentQuery;
}

/** Tells an outdated copy of a repository from another repository. */
export interface RepositoryIdentity {
  /** restic's id, 64 hex digits. A copy of the repository's files has the same. */
  id: string;
}

/** The cluster's webhooks and pings. Their URLs are secret, and belong to no service. */
export interface ReceiverNames {
  webhooks: string[];
  pings: string[];
}

/** What the leader knows about a service beyond its release. */
export interface ServiceSettings extends Gate {
  hosts: Placement;
  domains: string[];
  /** Those of them that redirect to the first one. */
  redirects?: string[];
  /** The domains whose certificate a user has imported. */
  ownCertificates: string[];
  floor?: string;
  /** The buildHashes of its blocked releases. */
  blocked: string[];
  pausedSchedules: string[];
  /** Oldest first. Not from 0.9.0. */
  moves?: PastMove[];
  /** Not from 0.9.0. */
  receivers?: ReceiverNames;
  /** Five fields of cron, in UTC. */
  at: string;
  keep: Retention;
  /** An `everyMs` of 0 turns them off. Not from 0.9.0. */
  rounds?: RoundSettings;
}

/** The consistent copies in a snapshot. */
export interface Dumps {
  /** The paths of the SQLite files, from the state directory. */
  sqlite: string[];
  /** `bytes` is the size of the running database. */
  postgres?: { major: number; bytes: number };
  /** `bytes` is the size of its RDB file. */
  redis?: { bytes: number };
}

/** `instance.json` of a snapshot. It has no value of a secret. */
export interface SnapshotContents {
  v: 1;
  service: string;
  /** null before the first commit. */
  release: { version: VersionInfo; spec: ServiceSpec; virtualenv?: true } | null;
  platform: Platform;
  settings: ServiceSettings;
  /** The names of the secrets, and those that the environment file sets. */
  secrets: string[];
  variables: string[];
  /** Those of `secrets` that are a registry's login. Snapshots before 0.8.0 lack it. */
  logins?: string[];
  dumps: Dumps;
}

/** A later snapshot or round, whose secrets and certificates a restore takes. From contract 8 on. */
export interface SecretsSource {
  id: string;
  withEnvironment: boolean;
}

/** `keys` has a data key for this host. `snapshot` is a full id. With `sources`, only its `meta/` counts. */
export type SnapshotOrder = {
  keys: SealedSecret;
  cluster: string;
  nodeId: string;
  /** For a copy: the service whose repository 'list', 'describe' and 'fetch' read. */
  of?: string;
} /** Checks that the repository opens, and belongs to no other service. With `create`, it creates a missing one. */ & (
  | { does: 'open'; create: boolean }
  /** After a complete snapshot, `prune` applies `settings.keep` to those of this cluster and node, or to all. */
  | {
      does: 'save';
      reason: SnapshotReason;
      settings: ServiceSettings;
      platform: Platform;
      prune: 'none' | 'own' | 'all';
      /** For a removal, which has retired this release. Jobs and runs end first. */
      final?: { release: string };
    }
  | ({ does: 'list' } & ListFilter)
  | { does: 'describe'; snapshot: string; sources?: MomentSources; postgresMajor?: number }
  /** From contract 8 on. Both are the ids of a snapshot or a round. */
  | { does: 'compare-secrets'; snapshot: string; later: string }
  /** Makes a copy, serves one command on it at `ServiceHost.runSocket`, and deletes it. `outside` is that of `Command`. */
  | { does: 'run-at'; snapshot: string; sources: MomentSources; outside?: boolean }
  /** Restores this node's last round and newest snapshot aside, checks them, and deletes the copies. */
  | { does: 'test' }
  /**
   * Prepares a complete state directory aside, named by this task's id, while the service runs. `release` also imports
   * the release. `secrets` also writes a missing environment file, and seals secrets and certificates for this host.
   * That file lacks the variables in `without`, and `skipFailed` is that of the step 'unpack'.
   * From contract 8 on, `isRename` also loads the Redis of `of`, and `postgresMajor` is the version that the user wants.
   */
  | {
      does: 'fetch';
      snapshot: string;
      sources?: MomentSources;
      release: boolean;
      secrets: boolean;
      secretsFrom?: SecretsSource;
      without?: string[];
      skipFailed?: boolean;
      isRename?: boolean;
      postgresMajor?: number;
    }
);

/** The release of restored data that has not started, and the revision of its secrets. Default: the committed one. */
export interface UnstartedRelease {
  release: string;
  secrets?: string;
  /** It has just served this data elsewhere, so a failed trial does not return to the empty release. */
  stays?: boolean;
}

/** These need no repository. `aside` is the id of a 'fetch'. */
export type AsideOrder =
  /**
   * Ends jobs, runs and the database of the stopped service, and exchanges its state directory with the one aside in one
   * step. It does nothing if the service has that data already. With `asItIs`, its present data
   * counts as the restored data, and the other as the replaced data. One-off commands and saves then
   * use `unstarted` until the next start or swap.
   */
  | { does: 'swap'; aside: string; to: 'restored' | 'replaced'; asItIs?: boolean; unstarted?: UnstartedRelease }
  | { does: 'discard'; aside: string }
  /** Deletes the files of a database from the state directory, unless the host has the service. */
  | { does: 'discard-database'; kind: 'postgres' | 'redis' };

/** See local-copies.ts. */
export type LocalCopyOrder =
  /** Makes a copy, and deletes the expired ones. Those with an id in `keep` do not expire. */
  | { does: 'save-local'; cluster: string; nodeId: string; keep: string[] }
  /** Like 'fetch', but the directory aside has only the databases. Its swaps keep the service's other files. */
  | { does: 'fetch-local'; snapshot: string; skipFailed?: boolean; postgresMajor?: number };

export interface LocalCopyResults {
  /** `snapshot` is null if the service has no database on this host. */
  'save-local': { snapshot: SnapshotInfo | null; notes: string[] };
  'fetch-local': { notes: string[] };
}

/** The host keeps it, and follows it without a leader. `keys` has a data key for this host. */
export interface RoundsPlan extends RoundSettings {
  /** The leader's name for this plan, which the host reports. */
  revision: string;
  keys: SealedSecret;
  cluster: string;
  nodeId: string;
  settings: ServiceSettings;
  platform: Platform;
  /** Whose rounds the host may delete: none, those of this cluster and node, or all. */
  prune: 'none' | 'own' | 'all';
}

/** Tasks, from contract 8 on. They wait for no other task. */
type RoundsOrder =
  /** Stores the plan, and starts a round at once. The host also starts one when its release or its secrets change. */
  | { does: 'start-rounds'; plan: RoundsPlan }
  /** Deletes the plan, the slot and the spool. The rounds in the repository expire like snapshots. */
  | { does: 'end-rounds' };

interface RoundsResults {
  'start-rounds': object;
  'end-rounds': object;
}

export type SnapshotTask = SnapshotOrder | AsideOrder | RehearsalOrder | MoveOrder | LocalCopyOrder | RoundsOrder;

/** For people: the parts of a snapshot, and the signs of a database outside it. */
export interface Coverage {
  holds: string[];
  warning?: string;
}

export interface TestResult {
  snapshot: SnapshotInfo;
  coverage?: Coverage;
  /** `web` passed its health check on the copy. Otherwise `why` says why only the data is verified. */
  started: boolean;
  why: string;
  /** The databases of the rounds were restored up to this time, ISO 8601. */
  roundsUntil?: string;
}

export interface TaskResults extends MoveResults, LocalCopyResults, RoundsResults {
  open: { created: boolean };
  /** `repositoryId` is that of `RepositoryIdentity`. */
  save: { snapshot: SnapshotInfo; notes: string[]; repositoryId?: string };
  /** Of all hosts and clusters, newest first, at most 1,000. */
  list: { snapshots: SnapshotInfo[]; identity?: RepositoryIdentity; moments?: MomentListing };
  /** `spareBytes` is this host's free space above its reserve. */
  describe: { contents: SnapshotContents; neededBytes: number; spareBytes: number } & HostMajors;
  /** The later one's contents, and the names whose values differ. */
  'compare-secrets': { contents: SnapshotContents; secrets: string[]; variables: string[] };
  'run-at': object;
  test: TestResult;
  /** With `secrets`, a damaged release does not fail the task, and `releaseDamage` describes it. */
  fetch: { secrets: SealedSecret[]; certificates: SealedCertificate[]; notes: string[]; releaseDamage?: string };
  /** Where the other data lies now. null if the service had none. */
  swap: { path: string | null };
  discard: object;
  /** The deleted directory. null if the host had none. */
  'discard-database': { path: string | null };
  rehearse: RehearsalResult;
}

export interface TaskProgress {
  /** For people, such as "uploading". */
  step: string;
  bytes?: number;
  totalBytes?: number;
}

/**
 * A task is a run: it starts at most once for each id, and outlives the daemon. The tasks of one service wait for each
 * other, except 'list', 'describe', 'compare-secrets', 'run-at' and 'survey'. 'unknown' follows a power cut.
 */
export type TaskStatus<Does extends SnapshotTask['does'] = SnapshotTask['does']> =
  | { state: 'none' }
  | { state: 'running'; progress?: TaskProgress }
  | { state: 'succeeded'; result: TaskResults[Does] }
  /** A failed 'send' or 'receive' says whether it has only lost its other side, except on a host of 0.9.0. */
  | { state: 'failed' | 'unknown'; why: string; next: string; hasLostPeer?: boolean };

/** The major versions of PostgreSQL on a host. One of 0.9.0 names none. */
export interface HostMajors {
  /** Those that are installed. */
  postgresMajors?: number[];
  /** That of the service's database, if it has one. */
  currentMajor?: number;
}

/** The major versions that take precedence over that of a dump. */
export interface WantedMajors {
  /** The user has named it, so no other will do. */
  asked?: number | undefined;
  current?: number | undefined;
}
