/** The metadata of a release, and access to the releases on the leader's disk. */

/** The content of a release's `version.json`. */
export interface VersionInfo {
  /** SHA-256 (64 lower-case hex) over every entry of the tree but version.json; the release's name. */
  buildHash: string;
  /** ISO 8601. */
  builtAt: string;
  gitCommit: string;
  /** Package version. */
  version: string;
  /** Versions of the cluster protocol that the build speaks, both ends included. */
  protocol: { min: number; max: number };
  /** semver range of Node.js that the build needs. */
  node: string;
  /** The contract that it needs from an installed host's package. Absent: it cannot run on installed hosts. */
  host?: number;
  /** Absent if it has no requirements. */
  needs?: ReleaseNeeds;
}

/** What a release requires of the cluster. A newer release may add fields. */
export interface ReleaseNeeds {
  /** Protocol that every node must speak. */
  protocol?: number;
  /** semver range of the versions that can be updated to it directly. */
  from?: string;
  /** The version that older nodes must be updated to first. It lies in `from`. */
  through?: string;
}

/** The short form that records and statuses carry. */
export interface ReleaseRef {
  buildHash: string;
  version: string;
  gitCommit: string;
}

/** The releases on the leader's disk, as preflight needs them. */
export interface LocalReleases {
  /**
   * Verifies the whole tree of a release on this node; by default the one that `dist` points to. For an invalid
   * release it returns the problem and what to do. `inodes` counts files, links and directories.
   */
  inspect(
    buildHash: string | undefined,
  ): Promise<{ version: VersionInfo; sizeBytes: number; inodes?: number } | { invalid: string; next: string }>;
}
