import type { VersionInfo } from './releases.ts';

/** The releases on the leader's disk, as preflight needs them. */
export interface LocalReleases {
  /**
   * Verifies the whole tree of a release on this node (P7); by default the one that `dist` points to. For an invalid
   * release it returns the problem and what to do. `inodes` counts files, links and directories.
   */
  inspect(
    buildHash: string | undefined,
  ): Promise<{ version: VersionInfo; sizeBytes: number; inodes?: number } | { invalid: string; next: string }>;
}
