/** A service's PostgreSQL as the files of `dumps/postgres/`: `roles.sql`, `settings.conf`, and `NAME.dump` for each database. */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readOrEmpty } from '../../../base/files.ts';
import { ClusterError } from '../../../errors.ts';
import type { Dumps } from '../../../ports/snapshots.ts';
import { applicationName, clientVariables, postgresRoot, superuser } from '../../../services/postgres.ts';
import { programsFor } from '../../postgres/programs.ts';
import { startServer } from '../../postgres/server.ts';
import { runTool } from './programs.ts';

type Dumped = NonNullable<Dumps['postgres']>;
type Client = (argv: string[], options?: { database?: string; input?: string }) => Promise<string>;

/** They override what the application has set for its database. */
const sessionOptions = '-c statement_timeout=0 -c default_transaction_read_only=off -c role=none';
const psql = ['psql', '--no-psqlrc', '-qAt', '--set=ON_ERROR_STOP=1'];
/** A connection limit of -2 marks a database that is half dropped. */
const listDatabases = `SELECT json_object_agg(datname, pg_database_size(oid)) FROM pg_database
  WHERE datname NOT IN ('template0', 'template1') AND datconnlimit <> -2`;

/** A copy needs no protection from a crash, and has little memory. */
export const temporarySettings = { fsync: 'off', full_page_writes: 'off', autovacuum: 'off', shared_buffers: '16MB' };

const clientOf =
  (state: string, bin: string, signal: AbortSignal): Client =>
  ([program = '', ...args], { database = 'template1', input = '' } = {}) => {
    const env = { ...clientVariables(state, superuser), PGDATABASE: database, PGOPTIONS: sessionOptions };
    return runTool([join(bin, program), '--no-password', ...args], { signal, env, input });
  };

/** Dumps the running server into the new directory `dir`. Throws ClusterError. */
export async function dumpPostgres(state: string, dir: string, signal: AbortSignal): Promise<Dumped> {
  const { major, bin } = programsFor(state);
  const run = clientOf(state, bin, signal);
  mkdirSync(dir);
  const sizes: Record<string, number> = JSON.parse(await run(psql, { input: listDatabases }));
  for (const database of Object.keys(sizes)) {
    const file = join(dir, `${encodeURIComponent(database)}.dump`);
    // restic compresses, and finds the unchanged parts only in an uncompressed dump.
    await run(['pg_dump', '-Fc', '-Z0', '--no-sync', '--lock-wait-timeout=600000', '-f', file], { database });
  }
  await run(['pg_dumpall', '--roles-only', '--no-sync', '-f', join(dir, 'roles.sql')]);
  writeFileSync(join(dir, 'settings.conf'), readOrEmpty(join(postgresRoot(state), 'postgresql.auto.conf')) ?? '');
  return { major, bytes: Object.values(sizes).reduce((sum, bytes) => sum + bytes, 0) };
}

/** Creates the database of `state`, which has none, and returns notes. The caller syncs it. Throws ClusterError. */
export async function loadPostgres(state: string, dir: string, from: Dumped, signal: AbortSignal): Promise<string[]> {
  const { major, bin } = programsFor(state);
  if (major < from.major) {
    const message = `the snapshot is from PostgreSQL ${from.major}, and this host has only PostgreSQL ${major}`;
    const next = `install postgresql-${from.major} or newer on the host, or restore on a newer distribution`;
    throw new ClusterError('operator-needed', message, { next });
  }
  const run = clientOf(state, bin, signal);
  // A new cluster has two of the roles. Since version 16, a grantor needs rights that older versions did not record.
  const roles = readFileSync(join(dir, 'roles.sql'), 'utf8')
    .replace(new RegExp(`^CREATE ROLE (${superuser}|${applicationName});$`, 'gm'), '')
    .replace(/^(GRANT .*) GRANTED BY .*;$/gm, from.major < 16 ? '$1;' : '$&');
  const settings = { ...temporarySettings, max_wal_size: '64MB', max_parallel_maintenance_workers: '0' };
  const server = await startServer(state, { settings, signal });
  try {
    await run(psql, { input: roles });
    // Only --create restores the settings and the rights of the database itself.
    const restore = ['pg_restore', '--create', '--clean', '--if-exists', '--exit-on-error', '--no-tablespaces'];
    for (const name of readdirSync(dir).filter((one) => one.endsWith('.dump')))
      await run([...restore, '--dbname=template1', join(dir, name)]);
    await run(['vacuumdb', '--all', '--analyze-only', '--quiet']);
  } finally {
    await server.stop();
  }
  // With the settings of a larger host or another version, the server might not start.
  const changed = readOrEmpty(join(dir, 'settings.conf'))?.match(/^[\w.]+(?= = )/gm);
  return [
    ...(major > from.major ? [`The database moved from PostgreSQL ${from.major} to ${major}.`] : []),
    ...(changed ? [`Settings of ALTER SYSTEM are not restored. Set these again: ${changed.join(', ')}.`] : []),
  ];
}
