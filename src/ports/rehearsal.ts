/** The rehearsal of a migration on a copy of a service's data (design/snapshots.md). Programs read these names. */

import type { CheckSign } from './services.ts';

/** Its lines in the service's log have this job. */
export const rehearsalJob = 'rehearsal';

/** `release` is staged on the host, and `secrets` is a stored revision. */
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
  /** Absent if it has passed, and from a host of 0.9.0. */
  sign?: CheckSign;
  /** Of a page that has passed with a redirect or a 4xx. Such an answer may have needed no query. */
  status?: number;
}

/** Of each list. */
export const lossesMax = 200;

/** A renamed table or column counts as dropped, because the running release loses it too. */
export interface Losses {
  droppedTables: string[];
  droppedColumns: string[];
  lostRows: { table: string; before: number; after: number }[];
}

/** The time for storing the counters of the queries. */
export const baselineLimitMs = 10_000;
/** Of the errors, and of the warnings. */
export const queryErrorsMax = 20;

/** A later release may add kinds. */
export type WarningKind =
  | 'dropped'
  | 'column-type'
  | 'longer-text'
  | 'column-order'
  | 'generated-column'
  | 'not-null'
  | 'default'
  | 'enum-value'
  | 'new-enum-value'
  | 'new-constraint'
  | 'dropped-constraint'
  | 'trigger'
  | 'definition'
  | 'row-security'
  | 'privilege'
  | 'partition'
  | 'sequence'
  | 'setting';

/** A change that may break queries, although their recorded texts do not fail. */
export interface QueryWarning {
  /** A `WarningKind`. */
  kind: string;
  /** Such as `users.phone`. */
  object: string;
  /** The number of affected queries. */
  queries: number;
}

/** The distinct queries that the role `app` has sent while only the running release was installed. */
export interface RehearsedQueries {
  total: number;
  /** PostgreSQL did not accept them before the migration, so they are not judged. */
  unprepared: number;
  /** It accepted them before the migration. Afterwards it does not, or they fail with any constants. */
  failed: number;
  /** The distinct errors of those. They name objects, and quote no query. */
  errors: string[];
  /** The beginning of the recording in ISO 8601, and its length. */
  since: string;
  periodMs: number;
  /** The number of queries with a warning. Both are absent in records from before 0.9.0. */
  warned?: number;
  warnings?: QueryWarning[];
  /** Only from a host of 0.9.0: the true `unprepared`. See `unmask`. */
  maskedUnprepared?: number;
}

/** Why a database has no recorded queries. A later release may add reasons. */
export type Unrecorded =
  'sqlite' | 'awaits-restart' | 'own-modules' | 'no-module' | 'turned-off' | 'no-baseline' | 'unreadable';

export interface Findings extends Losses {
  /** `failure` is '' after a success. `networkError` is a known phrase from the output of a failure. */
  migration: { failure: string; durationMs: number; networkError?: string };
  /** Empty if the migration has failed, or if there is no `web`. */
  checks: RehearsedCheck[];
  /** The rest is absent if the migration has failed, and in records from before 0.8.0. */
  queries?: RehearsedQueries;
  /** Each is an `Unrecorded`. */
  unrecorded?: string[];
  /** The columns of existing tables that an INSERT must now fill, because they are NOT NULL and have no default. */
  requiredColumns?: string[];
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

const maskedReason = 'the migration may break them; see `claudecluster logs` with `--job rehearsal`';

/** A host of 0.9.0 sends a result with warnings as one that judges no query, with `maskedReason`. This undoes that. */
export function unmask<Result extends Pick<Findings, 'queries' | 'unrecorded'>>(result: Result): Result {
  if (result.queries?.maskedUnprepared === undefined) return result;
  const { maskedUnprepared: unprepared, ...queries } = result.queries;
  const unrecorded = (result.unrecorded ?? []).filter((reason) => reason !== maskedReason);
  return { ...result, queries: { ...queries, unprepared }, unrecorded };
}
