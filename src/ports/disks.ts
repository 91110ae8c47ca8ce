/** What takes the space on a node's disks. A node measures it only on request. Programs read these names. */

export type UsageKind =
  | 'releases'
  | 'build-caches'
  | 'data'
  | 'overlays'
  | 'replaced-data'
  | 'local-copies'
  | 'journal'
  | 'snapshots'
  | 'store';

export interface UsagePart {
  /** A `UsageKind`, or a kind of a newer release. */
  kind: string;
  /** Absent if the part is the sum of all services. */
  service?: string;
  bytes: number;
  inodes: number;
  /** The time ran out or some files were unreadable, so it may be larger. */
  partial?: true;
}

/** `free` excludes what only root may use. All are 0 for the inodes of a file system without a fixed number. */
export type Capacity = Record<'total' | 'used' | 'free', number>;
export type Space = Record<'bytes' | 'inodes', Capacity>;

export interface DiskUsage extends Space {
  /** Its mount point. */
  path: string;
  parts: UsagePart[];
}

/** A node measures for at most this long. */
export const measureMs = 45_000;
