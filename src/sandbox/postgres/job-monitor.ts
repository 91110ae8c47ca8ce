/**
 * Observes a service's PostgreSQL while a job runs, and checks what the job has left behind. It asks as the superuser,
 * who has reserved connections and whose queries no rehearsal counts. It reads no text of a query.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import type { DatabaseSession, InvalidIndex, JobDatabase, LockWait } from '../../ports/job-database.ts';
import { maxListed } from '../../services/job-database.ts';
import { socketDirectory } from '../../services/postgres.ts';
import type { Launch } from '../launch.ts';
import { copyName, isRebuilding } from './collations/affected.ts';
import { rebuildSessions } from './collations/give-way.ts';
import { createClient } from './load/client.ts';
import { msSince, waitingBehind } from './locks.ts';

export interface JobMonitor {
  /** Ends the monitor with a last check. After a failure, it first waits for the job's statements. Never rejects. */
  finish(options: { hasFailed: boolean }): Promise<void>;
}

/** Returns the rows. Rejects if the database does not answer in time. */
type Select = <Row>(query: string, database?: string) => Promise<Row[]>;

export interface Activity extends DatabaseSession {
  sessionMs: number;
  /** The age of its statement, or null if it runs none. */
  statementMs: number | null;
  /** The kind of lock that it waits for. */
  awaits: string | null;
  blockedBy: number[];
  /** The index that it builds, and the phase. */
  builds: string | null;
}

const pollMs = 1_000;
/** Shorter waits are part of any busy database. */
const noticeableMs = 1_000;
const answerMs = 5_000;
/** The server needs up to `client_connection_check_interval` to notice that a client is gone. */
const statementsEndMs = 8_000;

const activityQuery = `
  SELECT pid, ${msSince('coalesce(xact_start, backend_start)')} AS "ageMs", ${msSince('backend_start')} AS "sessionMs",
    CASE WHEN state = 'active' AND backend_type = 'client backend' THEN ${msSince('query_start')} END AS "statementMs",
    CASE WHEN wait_event_type = 'Lock' THEN wait_event END AS awaits,
    CASE WHEN wait_event_type = 'Lock' THEN pg_blocking_pids(pid) ELSE '{}' END AS "blockedBy",
    index_relid::text || phase AS builds
  FROM pg_stat_activity LEFT JOIN pg_stat_progress_create_index USING (pid)
  WHERE pid <> pg_backend_pid() AND application_name !~ '^${rebuildSessions}' ORDER BY "ageMs" DESC`;

/** No job changes the databases that an import has replaced. */
const databasesQuery = `
  SELECT datname FROM pg_database
  WHERE datallowconn AND datconnlimit <> -2 AND NOT datistemplate AND datname !~ '^(postgres$|app_before_)'
  ORDER BY datname <> 'app', datname LIMIT 20`;

/** The index of a partitioned table is invalid on purpose until all partitions have theirs. */
const indexesQuery = `
  SELECT current_database() AS database, indexrelid::regclass::text AS name
  FROM pg_index JOIN pg_class ON oid = indexrelid WHERE NOT indisvalid AND relkind = 'i'`;
const abandonedIndexesQuery = `${indexesQuery} AND oid NOT IN (SELECT index_relid FROM pg_stat_progress_create_index)`;

function selectIn(state: string): Select {
  const client = createClient(state, AbortSignal.timeout(answerMs));
  // A connection to template1 would hold up a job's CREATE DATABASE.
  return async (query, database = 'postgres') =>
    JSON.parse(await client.on(database).sql(`SELECT coalesce(json_agg(found), '[]') FROM (${query}) found`));
}

/** The newest indexes of each database come first. The host drops the copies of its own rebuild. */
async function listIndexes(state: string, query: string): Promise<InvalidIndex[]> {
  const select = selectIn(state);
  const ofJob = isRebuilding(state) ? `${query} AND relname !~ ${copyName}` : query;
  const found: InvalidIndex[] = [];
  for (const { datname } of await select<{ datname: string }>(databasesQuery))
    found.push(...(await select<InvalidIndex>(`${ofJob} ORDER BY oid DESC LIMIT ${maxListed}`, datname)));
  return found.slice(0, maxListed);
}

/** @param jobMs the age of the job */
export function findLockWait(sessions: Activity[], jobMs: number): LockWait | null {
  // A standby worker waits for an advisory lock for as long as it lives.
  const waiting = sessions.filter(
    ({ awaits, statementMs }) =>
      awaits !== null && statementMs !== null && (awaits !== 'advisory' || statementMs < jobMs),
  );
  if (!waiting.some(({ statementMs }) => (statementMs ?? 0) >= noticeableMs)) return null;
  const [holder] = sessions
    .filter((one) => !waiting.includes(one))
    .map((one) => ({ ...one, behind: waitingBehind(one.pid, waiting).length }))
    .sort((one, other) => other.behind - one.behind || other.ageMs - one.ageMs);
  // Without a holder, the lock was just released, or PostgreSQL is about to resolve a deadlock.
  if (holder === undefined || holder.behind === 0) return null;
  const { pid, ageMs, sessionMs } = holder;
  return { queries: waiting.length, holder: { pid, ageMs, predatesJob: sessionMs > jobMs } };
}

/** A job's sessions have no mark, so this waits for all that have connected and begun a statement while it ran. */
async function awaitStatements(state: string, startedMs: number): Promise<DatabaseSession[]> {
  const endedMs = performance.now();
  for (;;) {
    const sinceEndMs = performance.now() - endedMs;
    const sessions = await selectIn(state)<Activity>(activityQuery);
    const sinceStartMs = performance.now() - startedMs;
    const left = sessions.filter((one) => one.sessionMs < sinceStartMs && (one.statementMs ?? 0) > sinceEndMs);
    if (left.length === 0 || sinceEndMs >= statementsEndMs)
      return left.slice(0, maxListed).map(({ pid, ageMs }) => ({ pid, ageMs }));
    await sleep(pollMs / 2);
  }
}

/**
 * Call it just before the job starts. Returns null if the job does not get a PostgreSQL of the service.
 * @param report receives each change
 */
export function monitorJob(
  { spec, env, image }: Pick<Launch, 'spec' | 'env' | 'image'>,
  report: (found: JobDatabase) => void,
): JobMonitor | null {
  const seenState = env.STATE_DIRECTORY ?? '';
  if (spec.database === undefined && env.PGHOST !== socketDirectory(seenState)) return null;
  const state = image?.state ?? seenState;
  const startedMs = performance.now();
  const ended = new AbortController();
  let found: JobDatabase = { lockWait: null, mostWaiting: 0, invalidIndexes: [], stillRunning: null };
  let knownBuilds = '';

  const note = (change: Partial<JobDatabase>): void => {
    found = { ...found, ...change };
    report(found);
  };
  const observe = async (): Promise<void> => {
    const sessions = await selectIn(state)<Activity>(activityQuery);
    const lockWait = findLockWait(sessions, performance.now() - startedMs);
    if (lockWait !== found.lockWait)
      note({ lockWait, mostWaiting: Math.max(found.mostWaiting, lockWait?.queries ?? 0) });
    // A job that ignores SIGTERM or runs out of memory is killed with this process, before the last check.
    const builds = sessions.flatMap((one) => one.builds ?? []).join();
    if (builds !== knownBuilds) note({ invalidIndexes: await listIndexes(state, indexesQuery) });
    knownBuilds = builds;
  };
  const poll = async (): Promise<void> => {
    while (!ended.signal.aborted) {
      // A database that does not answer is asked again. The job does not depend on it.
      await sleep(pollMs, undefined, { signal: ended.signal })
        .then(observe)
        .catch(() => {});
    }
  };
  const polling = poll();

  return {
    async finish({ hasFailed }) {
      ended.abort();
      await polling;
      try {
        const stillRunning = hasFailed ? await awaitStatements(state, startedMs) : [];
        note({ stillRunning, invalidIndexes: await listIndexes(state, abandonedIndexesQuery) });
      } catch {
        // `stillRunning` stays null, so the report says that the check is missing.
      }
    },
  };
}
