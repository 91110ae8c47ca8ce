/**
 * Moves of a service with its data to another host (design/moves.md): what the leader asks of the two hosts, and what
 * they answer. The orders are tasks like those of snapshots.
 */

/** Nothing of the service starts on a sealed host: no process, database, job or run. */
export interface Seal {
  /** The id of the move. */
  move: string;
  /** The node that gets the data. */
  to: string;
}

/** A move that has given `to` all the data that `from` had. `at` is the time of its switch, ISO 8601. */
export interface PastMove {
  from: string;
  to: string;
  at: string;
}

/** Bounds the size of a definition and of a snapshot's settings. */
export const pastMovesMax = 20;

/** The source serves during a 'hot' pass, so that copy is inconsistent. It is sealed during the 'last' one. */
export type Pass = 'hot' | 'last';

/**
 * The directory aside in which the passes of all moves of a service build its copy. No swap accepts it, and 'discard'
 * deletes it.
 */
export const partialCopyId = '0'.repeat(16);

/** The code of the error of a 'send' or 'receive' that has only lost its other side, which may know the reason. */
export const lostPeerCode = 'conflict';

export type MoveOrder =
  /** Describes the service's data and this host. It changes nothing. `salt` is the same for both hosts of one plan. */
  | { does: 'survey'; salt: string }
  /**
   * Serves the state directory once, only to the node `to`. It ends an earlier 'send'. The last pass fails unless this
   * move has sealed the host, and first stops the databases.
   */
  | { does: 'send'; move: string; pass: Pass; to: string }
  /**
   * Makes the partial copy equal to what the task `sender` serves, which may start later. It ends an earlier 'receive'.
   * After the last pass the copy is on the disk, and lies aside as `move`, ready for a 'swap'. If it lies there already,
   * the task changes nothing, and does not connect. It succeeds only if a sender has read everything.
   */
  | { does: 'receive'; move: string; pass: Pass; from: { nodeId: string; address: string }; sender: string }
  /**
   * Puts the data aside as `move`, and leaves an empty state directory. A 'swap' to 'replaced' brings it back. It fails
   * unless this move has sealed the host, or has put the data aside before. A repetition never exchanges again.
   */
  | { does: 'set-aside'; move: string };

/** A major version of PostgreSQL, with the names of extensions. */
export interface PostgresVersion {
  major: number;
  extensions: string[];
}

export interface DataSurvey {
  /** The state directory, for display. */
  directory: string;
  /** What a copy of it needs on a disk. `files` counts everything but directories, so 0 means that there is no data. */
  bytes: number;
  files: number;
  /** The free space above the reserve, and what the partial copy occupies already. */
  spareBytes: number;
  partialBytes: number;
  /** The release of the data has a Python virtual environment. */
  hasVirtualenv?: true;
  /** What the service would leave behind on this host, such as an operator's drop-ins for its unit. */
  notes: string[];
  /** The service's environment file. `digest` covers its variables and the salt, and is '' without any. */
  environment: { file: string; digest: string };
  /** Why this host can neither send nor take the data, such as a mount in it or a link that leads out of it. */
  obstacles: { seen: string; next: string }[];
  /** The databases in the data. The extensions and the locales of libc are those that PostgreSQL uses. */
  data: { postgres?: PostgresVersion; locales?: string[]; redis?: true };
  /** What the host has installed. `redis` is a version such as 8.0.2. `locales` is absent if it cannot list them. */
  installed: { postgres: PostgresVersion[]; locales?: string[]; redis?: string };
}

export interface MoveResults {
  survey: DataSurvey;
  send: object;
  /** `copiedBytes` is the size of what this pass has changed in the copy. `totalBytes` is that of the whole copy. */
  receive: { copiedBytes: number; totalBytes: number };
  /** Where the data lies now. null if the service had none. */
  'set-aside': { path: string | null };
}
