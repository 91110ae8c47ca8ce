/**
 * Moments: the states of a service that its rounds can restore (design/snapshots.md). A host reads the rounds, and
 * the leader chooses among the hosts that wrote them. Times are ISO 8601 in UTC, with milliseconds.
 */
import type { Span, Unchanged } from './rounds.ts';

/** The moment that a user asks for. An age counts from the clock of the host that reads the rounds. */
export type When = { kind: 'time'; at: string } | { kind: 'age'; ageMs: number } | { kind: 'latest' };

/** The round or snapshot that has a part, and the time of that part. */
export interface PartSource {
  id: string;
  at: string;
}

/** PostgreSQL refuses a time after the last commit, so a round's mark stands for those. */
export type ReplayTarget = { kind: 'time'; at: string } | { kind: 'mark'; lsn: string };

export interface ReplaySource {
  kind: 'replay';
  at: string;
  /** The ids of two rounds. */
  base: string;
  log: string;
  target: ReplayTarget;
  /** Only this version on this architecture can replay it. */
  major: number;
  arch: string;
  /** The sizes of the databases, and of the compressed log. */
  bytes: number;
  logBytes: number;
  /** The unlogged tables that the rounds around the moment name, if any. */
  unlogged?: string[];
}

/** Where each part of a moment comes from. The `meta/` of one more round or snapshot has its secrets and settings. */
export interface MomentSources {
  at: string;
  /** Here `at` is when the release was first saved. */
  release?: PartSource;
  postgres?: ReplaySource | (PartSource & { kind: 'dump' });
  files?: PartSource;
  sqlite?: PartSource;
  redis?: PartSource;
  /** The size of the last three. */
  bytes: number;
}

export interface FoundMoment {
  /** It stands for the moment wherever a `SnapshotInfo` would. Its id is that of the round with the `meta/`. */
  snapshot: PartSource & { cluster: string; nodeId: string; reason: 'schedule'; version: string; bytes: number };
  sources: MomentSources;
}

/** The rounds that one host of one cluster has written. */
export interface History {
  cluster: string;
  nodeId: string;
  /** Its latest covered times, oldest first. */
  spans: Span[];
  lastRound: PartSource;
  /** Absent unless it covers the moment. */
  moment?: FoundMoment;
  /** It has a round with the id that the user has named. */
  isNamed?: true;
}

/** `named` is the prefix of a round's id. */
export interface MomentQuery {
  when: When;
  named?: string;
  /**
   * What the hosts of the service have reported. The reader adds its own. Absent for another repository than that of
   * their rounds, which may lack the last ones.
   */
  unchanged?: Unchanged[];
}

export interface MomentListing {
  now: string;
  /** The time that the query means. null for 'latest', which differs for each history. */
  at: string | null;
  histories: History[];
}

/** For people and programs: the time to which each part returns. */
export interface MomentTimes {
  at: string;
  /** When the release was first saved. */
  release?: string;
  postgres?: string;
  files?: string;
  sqlite?: string;
  redis?: string;
}
