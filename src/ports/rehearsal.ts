/** The rehearsal of a migration on a copy of a service's data (design/snapshots.md). Programs read these names. */

/** Its lines in the service's log have this job. */
export const rehearsalJob = 'rehearsal';

/** From contract 5 on. `release` is staged on the host, and `secrets` is a stored revision. */
export interface RehearsalOrder {
  does: 'rehearse';
  release: string;
  secrets: string;
  domains: string[];
}

export const healthCheck = 'health';

export interface RehearsedCheck {
  release: 'new' | 'running';
  /** `healthCheck`, or the path of a page. */
  check: string;
  /** 'not-judged': the running release failed it on the copy before the migration. */
  state: 'passed' | 'failed' | 'not-judged';
  /** Such as "status 500"; '' if it has passed. It quotes nothing that the application has sent. */
  seen: string;
}

/** Of each list. */
export const lossesMax = 200;

/** A renamed table or column counts as dropped, because the running release loses it too. */
export interface Losses {
  droppedTables: string[];
  droppedColumns: string[];
  lostRows: { table: string; before: number; after: number }[];
}

export interface Findings extends Losses {
  /** `failure` is '' after a success. `networkError` is a known phrase from the output of a failure. */
  migration: { failure: string; durationMs: number; networkError?: string };
  /** Empty if the migration has failed, or if there is no `web`. */
  checks: RehearsedCheck[];
}

export interface RehearsalResult extends Findings {
  /** The buildHashes of the new and of the running release. */
  release: string;
  from: string;
  /** The size of the data. */
  bytes: number;
  /** The last lines of the commands that failed. They may quote rows, so no plan has them. */
  output: string[];
}
