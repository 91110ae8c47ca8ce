/** What the detectors of frameworks and languages contribute to a proposal. */
import type { Steps } from './propose-steps.ts';

export interface Framework {
  name: string;
  /** Its usual port. The proposed command makes it listen on PORT. Absent if it does not seem to listen. */
  port?: number;
  /** No known option makes it listen on PORT. */
  hasFixedPort?: true;
  /** The command, for a project that names none. */
  start?: string;
  /** Matches a command that is meant for development. `start` takes its place. */
  development?: RegExp;
  /** The variable with the address on which it listens. */
  addressVariable?: string;
  /** Two of its processes would overwrite each other's state, or do the same work twice. */
  isSingleProcess?: true;
  /** It replaces the start script of package.json too. */
  isBuildOutput?: boolean;
  /** The commands that add a server to the virtual environment. */
  addServer?: string[];
  /** A directory that only builds need. With `install`, the build host keeps it out of the release. */
  cache?: string;
  /** The commands with which `build` starts. */
  beforeBuild?: string[];
  /** The Node.js that they need, in a project without a package.json at its top. */
  runtime?: string;
  /** The commands that `build` needs after the installation. */
  afterInstall?: string[];
  /** The command that migrates its database. */
  migrate?: string | undefined;
  /** The command of its worker. */
  worker?: string | undefined;
  /** The subdirectory in which they leave the server. `start` then replaces the start script too. */
  buildOutput?: string;
  /** The same server without `buildOutput`, for a project whose other commands need its files. */
  inWholeProject?: Framework;
  /** What a proposal of its Dockerfile knows. Its usual image listens on PORT. */
  inImage?: {
    /** For a CMD that does not suit the hosts. The first match counts. */
    replacements?: { of: RegExp; run: string; note: string }[];
    /** These need no question. */
    extras?: { data?: string; releaseCommand?: string };
  };
  /** Further fields of the manifest. */
  fields?: Record<string, unknown>;
  notes?: string[];
  /** They replace `notes` in the proposal of its Dockerfile. */
  notesInImage?: string[];
}

/** `line` is the project's own command, or ''. With `isSource`, a host builds the project, so its outputs may be missing. */
export type Detect = (dir: string, line: string, isSource: boolean, domain?: string) => Framework | null;

/** The build of a language whose compiler or interpreter comes from Debian. */
export interface Toolchain extends Omit<Steps, 'installFiles'> {
  packages: string[];
  env: Record<string, string>;
  /** Makes a command find a program of this build, which Heroku would have on the PATH. */
  locate(command: string): string;
}

export interface ProposedBuild extends Steps {
  toolchain?: Toolchain;
  packages: string[];
  /** The directories into which it installs programs. */
  bins: string[];
  notes: string[];
}
