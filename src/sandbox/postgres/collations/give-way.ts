/**
 * A migration that waits for the lock of a rebuild makes all queries on its table wait too. So a second session watches
 * the rebuild, and cancels it as soon as it is in anybody's way.
 */
import { linkSignals } from '../../../base/signals.ts';
import { asClusterError } from '../../../errors.ts';
import type { Client } from '../load/client.ts';

/** Begins the `application_name` of every session of a rebuild. */
export const rebuildSessions = 'claudecluster-reindex';
const yielding = `${rebuildSessions}-yielding`;
const watcher = `${rebuildSessions}-watch`;

/** Begins a script that is cancelled when a client waits for it. */
export const givingWay = `SET application_name = '${yielding}';`;

/**
 * A concurrent rebuild waits for every older snapshot, so each round commits. The pause is well below the second after
 * which PostgreSQL would end the migration as a deadlock. The session ends with its client, which is no error for the log.
 */
const watch = `SET application_name = '${watcher}'; SET client_connection_check_interval = '1s'; SET log_min_messages = panic;
  DO $$ BEGIN
    WHILE NOT pg_try_advisory_lock(hashtext('${rebuildSessions}'), 0) LOOP COMMIT; PERFORM pg_sleep(0.5); END LOOP;
  END $$;
  \\warn watching
  DO $$ BEGIN LOOP
    PERFORM pg_cancel_backend(pid) FROM pg_stat_activity WHERE application_name = '${yielding}' AND pid IN (
      SELECT unnest(pg_blocking_pids(pid)) FROM pg_stat_activity
      WHERE wait_event_type = 'Lock' AND backend_type = 'client backend' AND application_name !~ '^${rebuildSessions}');
    PERFORM pg_sleep(0.1);
    COMMIT;
  END LOOP; END $$;`;

/** Makes any other rebuild of the database give up its current index. Throws ClusterError. */
export const endOtherRebuild = (client: Client): Promise<string> =>
  client.sql(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity
    WHERE application_name = '${watcher}' AND datname = current_database()`);

/**
 * Runs `work` while the database is watched, after any other rebuild of it has ended. Its signal aborts if the watch
 * fails. Throws ClusterError.
 */
export async function whileWatched<T>(
  connect: (signal: AbortSignal) => Client,
  signal: AbortSignal,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const ended = new AbortController();
  // The abort at the end also unlinks it.
  const watched = linkSignals([signal, ended.signal]).signal;
  const began = Promise.withResolvers<void>();
  const onLine = (line: string): void => (line === 'watching' ? began.resolve() : undefined);
  const psql = ['psql', '--no-psqlrc', '-q', '--set=ON_ERROR_STOP=1'];
  const watching = Promise.try(() => connect(watched).run(psql, { input: watch, onLine })).catch((thrown: unknown) => {
    ended.abort(asClusterError(thrown));
    began.reject(ended.signal.reason);
  });
  try {
    await began.promise;
    return await work(watched);
  } catch (thrown) {
    throw signal.reason ?? ended.signal.reason ?? thrown;
  } finally {
    ended.abort();
    await watching;
  }
}
