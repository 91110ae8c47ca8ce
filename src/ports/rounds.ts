/**
 * Rounds: the small saves between two snapshots (design/snapshots.md). A host times them, and each is one of restic's
 * snapshots with `meta/` and some parts. Everything that comes from a repository is untrusted.
 */

/** Where a round has each part. Only a round with `release` has `meta/release.list`. */
export const pathOfPart = {
  /** The output of `pg_basebackup --wal-method=none`, as a directory. */
  base: '/dumps/base',
  /** PostgreSQL's log since the start of its bases: `SEGMENT.gz`, and for the last one `SEGMENT.gz.partial`. */
  log: '/log',
  /** The state directory without its databases. */
  files: '/state',
  /** All SQLite files, as `dumps.sqlite` of this round's `instance.json` lists them. */
  sqlite: '/dumps/sqlite',
  redis: '/dumps/redis.rdb',
  release: '/release',
} as const;

export type RoundPart = keyof typeof pathOfPart;
/** The parts that change while a service runs. */
export const dataParts = ['log', 'files', 'sqlite', 'redis'] as const;
export type DataPart = (typeof dataParts)[number];

/** Times are ISO 8601 in UTC, with milliseconds. Both ends are included. */
export interface Span {
  from: string;
  to: string;
}

export interface RoundBase {
  /** The name by which logs refer to it. */
  name: string;
  /** Only the same major version replays it, on the architecture of its round. */
  major: number;
  systemId: string;
  /** The size of the databases. */
  bytes: number;
}

export interface RoundLog {
  /** The bases from which it replays. Each was complete before the mark. */
  bases: string[];
  /** A value for `recovery_target_lsn`. The log has a whole record at or after it. */
  mark: string;
  /** The log has a commit after this time, so `recovery_target_time` works up to it. */
  markAt: string;
  /** No transaction has ended between the mark and this time. */
  until: string;
  /** The first unlogged tables at the mark, if there are any. */
  unlogged?: string[];
  /** The size of its compressed files. */
  bytes: number;
}

/** What a round's tags say, so one listing suffices to plan a restore. */
export interface RoundLabel {
  /** When its databases were copied, and the upload of its files began. A base is consistent from then on. */
  at: string;
  cluster: string;
  nodeId: string;
  /** The unbroken history of one state directory on one host. Parts of two chains never mix. */
  chain: string;
  /** The chain restores no earlier moment. It never decreases. */
  keptFrom: string;
  /** The chain has ended. This round only says until when the earlier ones were current, so its `needs` are empty. */
  closes?: true;
  arch: string;
  /** The buildHash and the version of the release that ran. */
  release: string;
  version: string;
  /** The revision of the secrets in its `meta/`. */
  secrets: string;
  parts: RoundPart[];
  /** The data that a restore to this time needs. Empty until the chain has all of it. */
  needs: DataPart[];
  base?: RoundBase;
  log?: RoundLog;
  /** With `files`: they did not change during this earlier time. */
  quiet?: Span;
  /** The sizes of its `files`, `sqlite` and `redis`, as far as it has them. */
  bytes: Partial<Record<DataPart, number>>;
}

export interface Round extends RoundLabel {
  /** restic's id, 64 hex digits. */
  id: string;
}

/** A host's knowledge that a chain's data has not changed since its last rounds. An idle service sends none. */
export interface Unchanged {
  chain: string;
  until: string;
}

export interface RoundSettings {
  /** Default: a minute. */
  everyMs: number;
  /** Any moment of this many days stays restorable. */
  days: number;
}
export const defaultRoundSettings: RoundSettings = { everyMs: 60_000, days: 7 };

export interface PartState {
  /** The repository has every change before this time. An idle round advances it. Absent before the first save. */
  savedUntil?: string;
  /** Longer than the plan's for Redis, for many files and for large SQLite files. */
  everyMs: number;
}

export interface RoundsProblem {
  since: string;
  why: string;
  next: string;
}

/** What a host with a `RoundsPlan` reports. */
export interface RoundsState {
  revision: string;
  /** The restorable moments of this host, oldest first. The time between two spans is a gap. */
  spans: Span[];
  /** Only those that the service has. */
  parts: Partial<Record<DataPart, PartState>>;
  unchanged?: Unchanged;
  /** The last failure, until that work succeeds. */
  problem?: RoundsProblem;
}
