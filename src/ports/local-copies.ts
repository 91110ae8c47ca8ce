/**
 * While a service has no snapshots, its hosts copy its PostgreSQL and SQLite databases before each job, and keep these
 * *local copies* on their own disks (design/snapshots.md). From protocol 9 and contract 8 on.
 */
import type { HostMajors, SnapshotInfo } from './snapshots.ts';

export interface LocalCopy {
  /** It has `local`. `bytes` is the size of its dumps. */
  snapshot: SnapshotInfo;
  /** The buildHash of the release that ran on these databases. */
  release: string;
  sqliteFiles: number;
  /** The size of the running PostgreSQL. Absent without one. */
  postgresBytes?: number;
  postgresMajor?: number;
}

/** What a host tells about the local copies of one service. */
export interface LocalCopyFacts extends HostMajors {
  /** Newest first. */
  kept: LocalCopy[];
  /** The free space above the reserve, on the disk of the copies. */
  spareBytes: number;
  /** On request: the estimated size of the next copy. Absent if the service has no database on this host. */
  nextBytes?: number;
}
