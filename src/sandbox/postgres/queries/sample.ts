/**
 * Takes a sample of a service's PostgreSQL for `top`. It never resets pg_stat_statements, which the user may read too,
 * but subtracts the counters of the previous sample.
 */
import { join } from 'node:path';
import { createDisk, writeJsonAtomic } from '../../../base/files.ts';
import { isCount, readFields } from '../../../base/strict-fields.ts';
import { asClusterError } from '../../../errors.ts';
import { type HeldLock, type QuerySession, rowsMax } from '../../../ports/top.ts';
import type { QuerySample, RecordedQueries } from '../../../services/messages/top.ts';
import { postgresRoot, superuser } from '../../../services/postgres.ts';
import { querySampleMs } from '../../../services/service-host.ts';
import { type Client, createClient, literal } from '../load/client.ts';
import { msSince, waitingBehind } from '../locks.ts';
import { type Obstacle, whyUnrecorded, withStatistics } from './recorded.ts';
import { shownQuery } from './shown-query.ts';

export interface Session extends QuerySession {
  statementMs: number;
  blockedBy: number[];
}

interface Statistics {
  resetAtMs: number;
  counters: unknown[];
  totalMs: number;
  slowest: RecordedQueries['slowest'];
}

const longMs = 1_000;
/** Without a previous sample, older counters would all count for this minute. */
const firstSampleMs = 3_600_000;

/** It is in the database's directory, so a restore drops it with the statistics. */
const countersFile = (state: string): string => join(postgresRoot(state), 'claudecluster-sample.json');

/** Our statements stay out of the user's statistics and log. */
const unnoticed = `SET pg_stat_statements.track = none;
  SET log_min_duration_statement = -1;
  SET log_statement = none;\n`;

const sessionsQuery = `SELECT coalesce(json_agg(found), '[]') FROM (
  SELECT pid, coalesce(state, backend_type) AS state, query,
    ${msSince('coalesce(xact_start, query_start, backend_start)')} AS "forMs",
    CASE WHEN state = 'active' AND backend_type = 'client backend' THEN ${msSince('query_start')} ELSE 0 END AS "statementMs",
    CASE WHEN wait_event_type = 'Lock' THEN pg_blocking_pids(pid) ELSE '{}' END AS "blockedBy"
  FROM pg_stat_activity WHERE pid <> pg_backend_pid() ORDER BY "forMs" DESC) found`;

/** An entry with fewer calls than before was reset or evicted since, so all of them are new. */
const statisticsQuery = (before: unknown[]): string => `
  WITH now AS (
    SELECT dbid || ' ' || queryid AS id, sum(calls) AS calls, round(sum(total_exec_time)::numeric, 3) AS ms, min(query) AS query
    FROM :home.pg_stat_statements(true)
    WHERE userid <> '${superuser}'::regrole AND toplevel AND queryid IS NOT NULL GROUP BY 1
  ), added AS (
    SELECT left(coalesce(query, ''), 20000) AS query, now.calls - coalesce(before.calls, 0) AS calls,
      greatest(0, now.ms - coalesce(before.ms, 0)) AS "totalMs"
    FROM now LEFT JOIN json_to_recordset(${literal(JSON.stringify(before))}) AS before (id text, calls numeric, ms numeric)
      ON before.id = now.id AND before.calls <= now.calls
  )
  SELECT json_build_object(
    'resetAtMs', (SELECT floor(1000 * extract(epoch FROM stats_reset)) FROM :home.pg_stat_statements_info),
    'counters', (SELECT coalesce(json_agg(json_build_object('id', id, 'calls', calls, 'ms', ms)), '[]') FROM now),
    'totalMs', (SELECT coalesce(sum("totalMs"), 0) FROM added),
    'slowest', (SELECT coalesce(json_agg(one), '[]') FROM (
      SELECT * FROM added WHERE calls > 0 ORDER BY "totalMs" DESC LIMIT ${rowsMax.queries}) one))`;

const problems: Record<Obstacle, string> = {
  'no-module': 'the host lacks pg_stat_statements of PostgreSQL 14 or newer',
  'own-modules': 'your shared_preload_libraries lacks pg_stat_statements. Add it, and restart the database',
  'awaits-restart': 'the database records them after its next restart',
  'turned-off': 'your pg_stat_statements.track or compute_query_id turns their recording off',
};

const describe = ({ pid, state, forMs, query }: Session): QuerySession => ({
  pid,
  state,
  forMs,
  query: shownQuery(query),
});

/** Pure. @param sessions the oldest first */
export function judgeSessions(sessions: Session[]): Pick<QuerySample, 'locks' | 'running'> {
  const waiting = sessions.filter(({ blockedBy }) => blockedBy.length > 0);
  const free = sessions.filter(({ blockedBy }) => blockedBy.length === 0);
  // pg_blocking_pids gives a prepared transaction the pid 0.
  const prepared = { pid: 0, state: 'prepared transaction', forMs: 0, query: '', statementMs: 0, blockedBy: [] };
  const lockOf = (holder: Session): HeldLock | [] => {
    const behind = Map.groupBy(waitingBehind(holder.pid, waiting), ({ query }) => shownQuery(query));
    const rows = [...behind].map(([query, same]) => ({
      query,
      sessions: same.length,
      longestMs: Math.max(...same.map(({ statementMs }) => statementMs)),
    }));
    return rows.length === 0 ? [] : { blocker: describe(holder), waiting: rows.slice(0, rowsMax.sessions) };
  };
  const running = free.filter(({ statementMs }) => statementMs >= longMs).slice(0, rowsMax.sessions);
  return {
    locks: [...free, prepared].flatMap(lockOf).slice(0, rowsMax.sessions),
    running: running.map((one) => ({ ...describe(one), forMs: one.statementMs })),
  };
}

async function readAdded(state: string, server: Client): Promise<Pick<QuerySample, 'queries' | 'problem'>> {
  const unrecorded = await whyUnrecorded(state, server);
  if (unrecorded !== null) return { problem: problems[unrecorded] };
  const { atMs, counters: before } = readFields(countersFile(state));
  const nowMs = Date.now();
  const script = unnoticed + withStatistics(statisticsQuery(Array.isArray(before) ? before : []));
  const { resetAtMs, counters, totalMs, slowest }: Statistics = JSON.parse(await server.sql(script));
  // If this fails, the next sample has these queries too, so this one must not.
  writeJsonAtomic(countersFile(state), { v: 1, atMs: nowMs, counters }, createDisk());
  if (!isCount(atMs) && nowMs - resetAtMs > firstSampleMs) return {};
  const fromMs = isCount(atMs) ? atMs : resetAtMs;
  return { queries: { fromMs, totalMs, slowest: slowest.map((one) => ({ ...one, query: shownQuery(one.query) })) } };
}

/** Throws ClusterError if the database does not answer. Run one at a time. */
export async function sampleQueries(state: string): Promise<QuerySample> {
  const server = createClient(state, AbortSignal.timeout(querySampleMs));
  const [sessions, added] = await Promise.all([
    server.sql(unnoticed + sessionsQuery),
    // The locks matter most when the statistics cannot be read.
    readAdded(state, server).catch((thrown: unknown) => ({ problem: asClusterError(thrown).message })),
  ]);
  return { ...judgeSessions(JSON.parse(sessions)), ...added };
}
