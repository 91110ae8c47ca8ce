/**
 * Finds the queries that the running release has sent (design/snapshots.md). pg_stat_statements counts the calls of all
 * releases, so a *baseline* stores its counters after each deployment. The statistics are the user's, and stay as they are.
 */
import { join } from 'node:path';
import { createDisk, quietly, writeJsonAtomic } from '../../../base/files.ts';
import { isCount, readFields } from '../../../base/strict-fields.ts';
import type { Unrecorded } from '../../../ports/rehearsal.ts';
import { applicationName, postgresRoot } from '../../../services/postgres.ts';
import { addMissingDefaults, canRecordQueries } from '../defaults.ts';
import { type Client, createClient } from '../load/client.ts';
import { programsFor } from '../programs.ts';
import { type ColumnNumbers, firstMergingMajor } from './merged.ts';
import { type NamedObject, noteNames } from './renames.ts';
import { readColumnNumbers } from './schema.ts';

export interface RecordedQuery {
  database: string;
  /** null if PostgreSQL has lost it, or if it exceeds `textBytesMax`. */
  text: string | null;
}

export interface Recorded {
  queries: RecordedQuery[];
  /** By database. */
  renamed: Record<string, NamedObject[]>;
  /** By database. Empty unless PostgreSQL merges the queries of several tables. */
  columnNumbers: Record<string, ColumnNumbers>;
  /** On the wall clock. */
  sinceMs: number;
  untilMs: number;
}

export type Recording = Recorded | { unrecorded: Unrecorded };

interface Entry extends RecordedQuery {
  id: string;
  /** With the total time, so that it differs also if an entry was reset and has reached the same count again. */
  calls: string;
}

interface Statistics {
  entries: Entry[];
  resetAtMs: number;
}

/** Of all texts together. The longest are left out. */
const textBytesMax = 16 * 2 ** 20;
/** Both files are in the database's directory, so a restore drops them with the statistics. */
const baselineFile = (state: string): string => join(postgresRoot(state), 'claudecluster-baseline.json');
const rehearsedFile = (state: string): string => join(postgresRoot(state), 'claudecluster-rehearsed.json');

/**
 * Returns a script in which `query` finds the extension in the schema :home. It exists only within this transaction, and
 * in no database of the application.
 */
export const withStatistics = (query: string): string => `BEGIN;
  SET LOCAL lock_timeout = '5s';
  CREATE SCHEMA IF NOT EXISTS claudecluster;
  CREATE EXTENSION IF NOT EXISTS pg_stat_statements SCHEMA claudecluster;
  SELECT extnamespace::regnamespace AS home FROM pg_extension WHERE extname = 'pg_stat_statements' \\gset
  ${query};
  ROLLBACK;`;

const statisticsQuery = (withTexts: boolean): string => `
  SELECT json_build_object(
    'resetAtMs', (SELECT floor(1000 * extract(epoch FROM stats_reset)) FROM :home.pg_stat_statements_info),
    'entries', coalesce(json_agg(entry), '[]'))
  FROM (
    SELECT dbid || ' ' || queryid AS id, calls || ' ' || total_exec_time AS calls, datname AS database,
      CASE WHEN sum(octet_length(query)) OVER (ORDER BY octet_length(query)) <= ${textBytesMax} THEN query END AS text
    FROM :home.pg_stat_statements(${withTexts}) JOIN pg_database ON oid = dbid
    WHERE userid = '${applicationName}'::regrole AND toplevel AND calls > 0 AND datname !~ '^${applicationName}_before_'
  ) entry`;

const isLoaded = async (server: Client): Promise<boolean> =>
  server.major >= 14 && (await server.sql("SELECT 1 FROM pg_settings WHERE name = 'pg_stat_statements.max'")) !== '';

const readStatistics = async (server: Client, withTexts: boolean): Promise<Statistics> =>
  JSON.parse(await server.sql(withStatistics(statisticsQuery(withTexts))));

/** The user may have dropped or closed a database. */
async function noteNamesFor(state: string, server: Client, { entries }: Statistics): Promise<Recorded['renamed']> {
  const open: string[] = JSON.parse(
    await server.sql('SELECT json_agg(datname) FROM pg_database WHERE datallowconn AND datconnlimit <> -2'),
  );
  const used = new Set([applicationName, ...entries.map(({ database }) => database)]);
  return noteNames(
    state,
    server,
    open.filter((name) => used.has(name)),
  );
}

/** From now on, only further calls count. Throws ClusterError or errno errors. */
export async function takeBaseline(state: string, signal: AbortSignal): Promise<void> {
  const server = createClient(state, signal);
  const atMs = Date.now();
  const statistics = (await isLoaded(server)) ? await readStatistics(server, false) : null;
  const counters = statistics?.entries.map(({ id, calls }) => `${id} ${calls}`) ?? null;
  writeJsonAtomic(baselineFile(state), { v: 1, atMs, counters }, createDisk());
  if (statistics !== null) await noteNamesFor(state, server, statistics);
  if (addMissingDefaults(state)) await server.sql('SELECT pg_reload_conf()');
}

export type Obstacle = Extract<Unrecorded, 'no-module' | 'own-modules' | 'awaits-restart' | 'turned-off'>;

/** It has no row if the module is not loaded. */
const isTurnedOff = `SELECT current_setting('pg_stat_statements.track') = 'none' OR current_setting('compute_query_id') = 'off'
  FROM pg_settings WHERE name = 'pg_stat_statements.max'`;

/** Returns null if the server records its queries. Throws ClusterError. */
export async function whyUnrecorded(state: string, server: Client): Promise<Obstacle | null> {
  const isOff = server.major >= 14 ? await server.sql(isTurnedOff) : '';
  if (isOff !== '') return isOff === 't' ? 'turned-off' : null;
  if (!canRecordQueries(programsFor(state))) return 'no-module';
  const isListed = await server.sql(`SELECT setting ~ 'pg_stat_statements' FROM pg_file_settings
    WHERE name = 'shared_preload_libraries' ORDER BY seqno DESC LIMIT 1`);
  return isListed === 'f' ? 'own-modules' : 'awaits-restart';
}

const setOf = (stored: unknown): Set<unknown> => new Set(Array.isArray(stored) ? stored : []);

/**
 * Returns the queries that were called since the baseline, and those that an earlier call has found for this release.
 * A failed deployment brings a new baseline, and its retry would otherwise know no query. Throws ClusterError.
 * @param release the buildHash for which the baseline was taken; null if it is outdated
 */
export async function readRecording(state: string, release: string | null, signal: AbortSignal): Promise<Recording> {
  const server = createClient(state, signal);
  const unrecorded = await whyUnrecorded(state, server);
  if (unrecorded !== null) return { unrecorded };

  const statistics = await readStatistics(server, true);
  const renamed = await noteNamesFor(state, server, statistics);
  const baseline = readFields(baselineFile(state));
  const baselineMs = isCount(baseline.atMs) ? baseline.atMs : 0;
  // A module that was not loaded at the baseline has since read the counters of earlier releases from its file.
  const hasOlderCounters = baseline.counters === null && statistics.resetAtMs < baselineMs;
  if (release === null || hasOlderCounters) return { unrecorded: 'no-baseline' };

  const stored = readFields(rehearsedFile(state));
  const earlier = stored.release === release ? stored : {};
  const unchanged = setOf(baseline.counters);
  const known = setOf(earlier.ids);
  const used = statistics.entries.filter(({ id, calls }) => known.has(id) || !unchanged.has(`${id} ${calls}`));
  const sinceMs = Math.max(statistics.resetAtMs, isCount(earlier.sinceMs) ? earlier.sinceMs : baselineMs);
  quietly(() => writeJsonAtomic(rehearsedFile(state), { v: 1, release, sinceMs, ids: used.map(({ id }) => id) }));
  const columnNumbers: Recorded['columnNumbers'] = {};
  if (server.major >= firstMergingMajor)
    for (const name of Object.keys(renamed)) columnNumbers[name] = await readColumnNumbers(server.on(name));
  const queries = used.map(({ database, text }) => ({ database, text }));
  return { queries, renamed, columnNumbers, sinceMs, untilMs: Date.now() };
}
