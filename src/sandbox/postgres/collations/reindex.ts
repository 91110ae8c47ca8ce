/**
 * Rebuilds the indexes of a changed collation while the application goes on, and then records the new version.
 *
 *   versions.ts  finds the changed collations
 *   affected.ts  finds their indexes and partitions
 *   give-way.ts  cancels a rebuild that somebody waits for
 *   watch.ts     runs all this beside the server, and reports what it cannot repair
 */
import { asClusterError, ClusterError } from '../../../errors.ts';
import { readDiskSpace, withPeriodicCheck } from '../../../release/disk-space.ts';
import type { ReindexResult } from '../../../services/database-import.ts';
import { postgresRoot } from '../../../services/postgres.ts';
import { type Client, createClient, identifier } from '../load/client.ts';
import { searchPathWith } from '../load/relax.ts';
import { findOutdated, type Index, selectCopies, selectPartitions } from './affected.ts';
import { endOtherRebuild, givingWay, rebuildSessions, whileWatched } from './give-way.ts';
import { changedCollations, changedDatabases } from './versions.ts';

/** Why a database keeps its old version. */
export interface Obstacle {
  error: ClusterError;
  /** 'passing': the next attempt may well succeed. 'transaction': it has kept the rebuild waiting for too long. */
  kind: 'passing' | 'transaction' | 'needs-user';
}

export interface Repair extends ReindexResult {
  obstacles: Obstacle[];
}

export interface RepairOptions {
  signal: AbortSignal;
  /** The time to wait for a transaction. No query waits meanwhile. */
  patienceMs: number;
  /** The user has asked for it. It then replaces a running repair, and queries wait for an exclusion constraint's index. */
  isOrdered: boolean;
}

/** The repair of one database. */
interface Work extends RepairOptions {
  state: string;
  database: string;
}

const connect = ({ state, database, signal }: Work): Client => createClient(state, signal).on(database);

/** One process leaves the other cores to the application. Functions need the application's search path. */
const sessionOf = (lockTimeoutMs: number): string => `SET application_name = '${rebuildSessions}';
  SET client_connection_check_interval = '1s'; SET max_parallel_maintenance_workers = 0; SET lock_timeout = ${lockTimeoutMs};
  SELECT set_config('search_path', ${searchPathWith('NULL')}, false) \\gset
`;
const politely = ({ patienceMs }: Work): string => sessionOf(patienceMs) + givingWay;

/** Sorts an error of PostgreSQL or of the disk. */
function obstacleOf(thrown: unknown, subject: string, { database }: Work, isExclusion = false): Obstacle {
  const { code, message, detail } = asClusterError(thrown);
  const obstacle = (kind: Obstacle['kind'], next: string): Obstacle => ({
    kind,
    error: new ClusterError(code, `${subject} in the database ${database}: ${message}`, { next }),
  });
  if (code === 'disk') return obstacle('needs-user', 'free up disk space on the host');
  if (detail.next !== undefined) return obstacle('needs-user', detail.next);
  if (/could not create (unique|exclusion)|duplicate key/.test(message))
    return obstacle(
      'needs-user',
      "remove the duplicate rows, which the database's log names. To find them, turn off enable_indexscan and enable_bitmapscan",
    );
  if (/lock timeout/.test(message))
    return obstacle(
      isExclusion ? 'passing' : 'transaction',
      'wait until the long query or transaction has ended, or stop the service',
    );
  if (/user request|deadlock/.test(message))
    return obstacle(
      'passing',
      'it gave way to a statement that needs its table. Wait until that has ended, or stop the service',
    );
  return obstacle('passing', 'repair or drop it');
}

async function lackOfSpace({ state }: Work, bytes: number): Promise<ClusterError | null> {
  const { freeBytes, reserveBytes } = await readDiskSpace(postgresRoot(state));
  const missingMb = Math.ceil((bytes + reserveBytes - freeBytes) / 1e6);
  return missingMb > 0
    ? new ClusterError('disk', `its rebuild needs ${missingMb} MB more above the disk's reserve`)
    : null;
}

/** A copy slows every write, and takes space. */
const dropCopies = (work: Work): Promise<string> =>
  connect(work).sql(`${politely(work)}
    SELECT format('DROP INDEX CONCURRENTLY IF EXISTS %s', name) FROM (${selectCopies}) copies \\gexec`);

/** It does nothing if a migration has dropped or rebuilt the index meanwhile. */
async function rebuild(work: Work, { file, isExclusion }: Index): Promise<void> {
  const ofIndex = `FROM pg_class WHERE relfilenode = ${file} AND relkind = 'i'`;
  const bytes = Number(await connect(work).sql(`${politely(work)} SELECT pg_relation_size(oid) ${ofIndex}`));
  // The entries are sorted in temporary files first.
  const lack = await lackOfSpace(work, 2 * bytes);
  if (lack !== null) throw lack;
  // Queries queue behind a plain REINDEX that waits for its lock.
  const plainly = work.isOrdered ? sessionOf(5_000) : sessionOf(100) + givingWay;
  const script = isExclusion
    ? `${plainly} SELECT format('REINDEX INDEX %s', oid::regclass) ${ofIndex} \\gexec`
    : `${politely(work)} SELECT format('REINDEX INDEX CONCURRENTLY %s', oid::regclass) ${ofIndex} \\gexec`;
  await withPeriodicCheck(
    work.signal,
    () => lackOfSpace(work, 0),
    (signal) => connect({ ...work, signal }).sql(script),
  );
}

/** Moving rows would fire the application's triggers, so that is the user's decision. */
async function checkPartitions(work: Work): Promise<void> {
  const found = await connect(work).sql(`${politely(work)} SET constraint_exclusion = off;
    SELECT format('SELECT %L FROM ONLY %s WHERE NOT (%s) LIMIT 1', json_build_object('name', name, 'repair', repair), name, condition)
    FROM (${selectPartitions}) partitions WHERE condition IS NOT NULL ORDER BY name::text \\gexec`);
  if (found === '') return;
  const misplaced: { name: string; repair: string }[] = found.split('\n').map((line) => JSON.parse(line));
  const message = `rows of ${misplaced.map(({ name }) => name).join(', ')} now belong in another one`;
  const next = `move them with \`${misplaced.map(({ repair }) => repair).join('; ')}\``;
  throw new ClusterError('verify-failed', message, { next });
}

/** An index that fails does not keep the others from their repair. */
async function repairDatabase(work: Work): Promise<{ indexes: number; obstacles: Obstacle[] }> {
  const client = connect(work);
  // Another rebuild may have ended while this one waited for it.
  if ((await client.sql(changedCollations)) === '') return { indexes: 0, obstacles: [] };
  const obstacles: Obstacle[] = [];
  const attempt = (subject: string, step: Promise<unknown>, isExclusion = false): Promise<boolean> =>
    step.then(
      () => true,
      (thrown: unknown) => {
        work.signal.throwIfAborted();
        obstacles.push(obstacleOf(thrown, subject, work, isExclusion));
        return false;
      },
    );
  const cleanUp = (): Promise<boolean> => attempt('the copy of an index', dropCopies(work));

  if (!(await cleanUp())) return { indexes: 0, obstacles };
  const { indexes, forget } = await findOutdated(work.state, client);
  for (const index of indexes) {
    if (await attempt(`the index ${index.name}`, rebuild(work, index), index.isExclusion)) continue;
    // Each further index would wait as long for the same transaction.
    if (!(await cleanUp()) || obstacles.at(-1)?.kind === 'transaction') return { indexes: 0, obstacles };
  }
  await attempt('the partitions', checkPartitions(work));
  if (obstacles.length > 0) return { indexes: 0, obstacles };

  forget();
  await client.sql(`ALTER DATABASE ${identifier(work.database)} REFRESH COLLATION VERSION;
    SELECT format('ALTER COLLATION %s REFRESH VERSION', oid::regcollation) FROM (${changedCollations}) changed \\gexec`);
  return { indexes: indexes.length, obstacles };
}

/** Repairs all databases as far as it can. Throws ClusterError if the server does not answer. */
export async function repairCollations(state: string, options: RepairOptions): Promise<Repair> {
  const repair: Repair = { databases: [], obstacles: [] };
  for await (const { database } of changedDatabases(createClient(state, options.signal))) {
    const workWith = (signal: AbortSignal): Work => ({ ...options, state, database, signal });
    if (options.isOrdered) await endOtherRebuild(connect(workWith(options.signal)));
    const { indexes, obstacles } = await whileWatched(
      (signal) => connect(workWith(signal)),
      options.signal,
      (signal) => repairDatabase(workWith(signal)),
    );
    if (obstacles.length === 0) repair.databases.push({ name: database, indexes });
    repair.obstacles.push(...obstacles);
  }
  return repair;
}

/** The host's end of `database reindex`. Throws ClusterError. */
export async function reindex(state: string, signal: AbortSignal): Promise<ReindexResult> {
  const { databases, obstacles } = await repairCollations(state, { signal, patienceMs: 30_000, isOrdered: true });
  const [first, ...others] = obstacles.map(({ error }) => error);
  if (first === undefined) return { databases };
  throw new ClusterError(first.code, first.message, {
    ...(others.length > 0 && {
      seen: `also ${others
        .slice(0, 10)
        .map(({ message }) => message)
        .join('; ')}`,
    }),
    next: `${first.detail.next}. Then run this command again`,
  });
}
