/**
 * A build on a host (design/hosts.md). The client lists the source, the leader chooses a host, and that host's sandbox
 * runs the script and packs an ordinary release. All texts come from a deployer or from the build, and are untrusted.
 */
import type { Platform } from './membership.ts';
import type { ServiceSpec } from './services.ts';

/** The manifest's settings for a build, with their defaults. It has `install`, `script` or both, or else `image`. */
export interface BuildRecipe {
  /** The reference of an image to fetch. `secrets` then has its login, or nothing. */
  image?: string;
  /**
   * Runs before `script`, in the same directory, and sees only its inputs (project/pack/install-inputs.ts). `inputs` has the
   * files and directories that the manifest adds, relative to that directory.
   */
  install?: { script: string; inputs: string[] };
  /** For `sh -e`, in the top directory of the source, or in the spec's `workspace`. */
  script?: string;
  /** The subdirectory that becomes the release. Default: all of it. */
  output?: string;
  /** The Node.js to fetch: a version, a semver range, `lts/*`, `lts/NAME` or `latest`. Default: none. */
  node?: string;
  /** The names of the service's secrets that the script gets. */
  secrets: string[];
  timeoutMs: number;
  /** Default: a share of the host's memory. */
  memoryBytes?: number;
}

/** What a client asks of the leader. */
export interface BuildRequest {
  /** The spec of the release to make, without `built` and `dataDirectories`. */
  spec: ServiceSpec;
  recipe: BuildRecipe;
  /** The hash of the source. It is listed like a release, with this spec and a stamp, but has no links to data. */
  source: string;
  /** Builds even if an earlier release or installation can be reused. Default false. */
  rebuild?: boolean;
  /** The deployment will have this option, so a domain of another service does not refuse the build. Default false. */
  takeDomain?: boolean;
}

/** What a client asks before it builds an image on its own machine. */
export type LocalBuildRequest = Pick<BuildRequest, 'spec' | 'source' | 'takeDomain'>;

/** A build that the leader has admitted. Its id is random, and lets one client run it. */
export interface BuildTicket {
  id: string;
  node: { nodeId: string; address: string };
}

/** The leader has the release of an equal request, with the notes of its build, or names the host that builds it. */
export type BuildAdmission =
  { reuse: { release: string; builtAt: string; notes?: string[] } } | { ticket: BuildTicket };

/** What the leader gives the build host, and its daemon the sandbox. */
export interface BuildOrder extends Pick<BuildRequest, 'recipe' | 'source' | 'rebuild'> {
  id: string;
  /** The request's spec, with `built` unless it has an image. The release must have it, and may add only `dataDirectories`. */
  spec: ServiceSpec;
  /** One host of the service for each distinct platform, for the checks of packing. */
  hosts: (Platform & { nodeId: string })[];
  /** The size limit of the source, and of the release. */
  bytesMax: number;
}

/** A release that the build host has imported. */
export interface BuildResult {
  release: string;
  /** Sentences for the user, as from packing. */
  notes: string[];
}

/** Says which changes of a source pass straight into its release (project/pack/plain-files.ts). Paths are those of a list. */
export interface SourceRules {
  /** These must not change, nor anything below them. */
  fixed: string[];
  /** These must not come, go, or change their kind or mode. */
  lookedUp: string[];
  /** `shapeOf` the source that was built. */
  shape: string;
  /** What the release's entries that are not plain count against its size limit. */
  otherBytes: number;
}

/** What a build without `build` tells its daemon, which can then derive later releases without a sandbox. */
export interface BuildBasis {
  rules: SourceRules;
  /** The places of the programs that `install` may call, and the digest of the system with them. */
  programs: string[];
  system: string;
  /** When a range of Node.js is due to be looked up again. Default: never. */
  lastsMs?: number | undefined;
  /** What a build that reuses this `install` would say. */
  lines: string[];
}
