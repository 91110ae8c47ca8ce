/**
 * Takes a sample of a service's PostgreSQL for `top`. It never resets pg_stat_statements, which the user may read too,
 * but subtracts the counters of the previous sample.
 */
import { join } from 'node:path';
import { createDisk, writeJsonAtomic } from '../../../base/files.ts';
import { isCount, readFields } from '../../../base/strict-fields.ts';
import { asClusterError, ClusterError } from '../../../errors.ts';
import { type HeldLock, type QuerySession, rowsMax } from '../../../ports/top.ts';
import type { QuerySample, RecordedQueries } from '../../../services/messages/top.ts';
import { postgresRoot, superuser } from '../../../services/postgres.ts';
import { querySampleMs } from '../../../services/service-host.ts';
import { type Client, createClient, literal } from '../load/client.ts';
import { msSince, waitingBehind } from '../locks.ts';
import { type Obstacle, whyUnrecorded, withStatistics } from './recorded.ts';
import { shownQuery } from './shown-query.ts';

interface Session extends QuerySession {
  statementMs: number;
  blockedBy: number[];
}

interface Statistics {
  resetAtMs: number;
  /** Since the server's own statistics began. */
  activeMs: number;
  counters: unknown[];
  totalMs: number;
  slowest: RecordedQueries['slowest'];
}

const longMs = 1_000;
const crowdedShare = 0.9;
/** Without a previous sample, older counters would all count for this minute. */
const firstSampleMs = 3_600_000;

/** It is in the database's directory, so a restore drops it with the statistics. */
const countersFile = (state: string): string => join(postgresRoot(state), 'claudecluster-sample.json');

/** Our statements stay out of the user's statistics and log. */
const unnoticed = `SET pg_stat_statements.track = none;
  SET log_min_duration_statement = -1;
  SET log_statement = none;\n`;

const sessionsQuery = `SELECT json_build_object(
  'sessions', coalesce(json_agg(found), '[]'),
  'used', count(*) FILTER (WHERE backend_type = 'client backend'),
  'max', current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int
) FROM (
  SELECT pid, coalesce(state, backend_type) AS state, query, backend_type,
    ${msSince('coalesce(xact_start, query_start, backend_start)')} AS "forMs",
    CASE WHEN state = 'active' AND backend_type = 'client backend' THEN ${msSince('query_start')} ELSE 0 END AS "statementMs",
    CASE WHEN wait_event_type = 'Lock' THEN pg_blocking_pids(pid) ELSE '{}' END AS "blockedBy"
  FROM pg_stat_activity WHERE pid <> pg_backend_pid() ORDER BY "forMs" DESC) found`;

/** All calls of an entry are new if it was reset or evicted since: then it has less than before, or all were reset. */
const statisticsQuery = (before: unknown[], resetAtMs: number): string => `
  WITH reset AS (
    SELECT floor(1000 * extract(epoch FROM stats_reset)) AS ms FROM :home.pg_stat_statements_info
  ), now AS (
    SELECT dbid || ' ' || queryid AS id, sum(calls) AS calls, round(sum(total_exec_time)::numeric, 3) AS ms, min(query) AS query
    FROM :home.pg_stat_statements(true)
    WHERE userid <> '${superuser}'::regrole AND toplevel AND queryid IS NOT NULL GROUP BY 1
  ), added AS (
    SELECT left(coalesce(query, ''), 20000) AS query, now.calls - coalesce(before.calls, 0) AS calls,
      now.ms - coalesce(before.ms, 0) AS "totalMs"
    FROM now LEFT JOIN json_to_recordset(${literal(JSON.stringify(before))}) AS before (id text, calls numeric, ms numeric)
      ON before.id = now.id AND before.calls <= now.calls AND before.ms <= now.ms AND (TABLE reset) = ${resetAtMs}
  )
  SELECT json_build_object(
    'resetAtMs', (TABLE reset),
    'activeMs', (SELECT coalesce(round(sum(active_time)), 0) FROM pg_stat_database WHERE datname !~ '^(template1|postgres)$'),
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
function judgeSessions(sessions: Session[]): Pick<QuerySample, 'locks' | 'running'> {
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
  const before = readFields(countersFile(state));
  const nowMs = Date.now();
  const query = statisticsQuery(
    Array.isArray(before.counters) ? before.counters : [],
    isCount(before.resetAtMs) ? before.resetAtMs : 0,
  );
  const { totalMs, slowest, ...now }: Statistics = JSON.parse(await server.sql(unnoticed + withStatistics(query)));
  // If this fails, the next sample has these queries too, so this one must not.
  writeJsonAtomic(countersFile(state), { v: 1, atMs: nowMs, ...now }, createDisk());
  if (!isCount(before.atMs) && nowMs - now.resetAtMs > firstSampleMs) return {};
  return {
    queries: {
      fromMs: isCount(before.atMs) ? before.atMs : now.resetAtMs,
      totalMs,
      activeMs: isCount(before.activeMs) ? Math.max(0, now.activeMs - before.activeMs) : totalMs,
      slowest: slowest.map((one) => ({ ...one, query: shownQuery(one.query) })),
    },
  };
}

/** Throws ClusterError if the database does not answer. Run one at a time. */
export async function sampleQueries(state: string, timeoutMs = querySampleMs): Promise<QuerySample> {
  const signal = AbortSignal.timeout(timeoutMs);
  const server = createClient(state, signal);
  const errorOf = (thrown: unknown): ClusterError =>
    signal.aborted ? new ClusterError('unavailable', `no answer within ${timeoutMs / 1_000}s`) : asClusterError(thrown);
  const [activity, added] = await Promise.all([
    server.sql(unnoticed + sessionsQuery).catch((thrown: unknown) => Promise.reject(errorOf(thrown))),
    // The locks matter most when the statistics cannot be read.
    readAdded(state, server).catch((thrown: unknown) => ({ problem: errorOf(thrown).message })),
  ]);
  const { sessions, used, max }: { sessions: Session[]; used: number; max: number } = JSON.parse(activity);
  return { ...judgeSessions(sessions), ...(used >= crowdedShare * max && { connections: { used, max } }), ...added };
}
