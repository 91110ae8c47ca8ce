/**
 * A service's PostgreSQL as the files of `dumps/postgres/`: `roles.sql`, `settings.conf`, and for each database
 * `NAME.dump` and `NAME.owners.json`. Snapshots of 0.6.0 lack the last.
 */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readOrEmpty } from '../../../base/files.ts';
import { sum } from '../../../base/sum.ts';
import type { Dumps, WantedMajors } from '../../../ports/snapshots.ts';
import { stagingPrefix } from '../../../services/database-import.ts';
import { applicationName, postgresRoot, superuser } from '../../../services/postgres.ts';
import { chooseMajor } from '../../../services/postgres-major.ts';
import { describeEntry, listEntries, restoreEntries } from '../../postgres/load/archive.ts';
import { type Client, createClient } from '../../postgres/load/client.ts';
import { applyOwners, assumeOwners, readOwners } from '../../postgres/load/extensions.ts';
import { type Loader, loadArchive } from '../../postgres/load/load.ts';
import { keepPaths } from '../../postgres/load/relax.ts';
import { withoutPassword } from '../../postgres/login.ts';
import { installedMajors } from '../../postgres/programs.ts';
import { startServer } from '../../postgres/server.ts';
import { leftOutNotes, unrestorable, withoutValues } from './postgres-failures.ts';

type Dumped = NonNullable<Dumps['postgres']>;

/** A connection limit of -2 marks a database that is half dropped. */
const listDatabases = `SELECT json_object_agg(datname, pg_database_size(oid)) FROM pg_database
  WHERE datname NOT IN ('template0', 'template1') AND datconnlimit <> -2 AND datname !~ '^${stagingPrefix}'`;

/** A copy needs no protection from a crash, and has little memory. */
export const temporarySettings = { fsync: 'off', full_page_writes: 'off', autovacuum: 'off', shared_buffers: '16MB' };

/** In bytes, by name. Throws ClusterError. */
export const databaseSizes = async (server: Client): Promise<Record<string, number>> =>
  JSON.parse(await server.sql(listDatabases));

/** Those that accept connections. Throws ClusterError. */
export const databaseNames = async (server: Client): Promise<string[]> =>
  JSON.parse(await server.sql('SELECT json_agg(datname) FROM pg_database WHERE datallowconn AND datconnlimit <> -2'));

/** Dumps the running server into the new directory `dir`. Throws ClusterError. */
export async function dumpPostgres(
  state: string,
  dir: string,
  signal: AbortSignal,
  compresses = false,
): Promise<Dumped> {
  const server = createClient(state, signal);
  // restic compresses, and finds the unchanged parts only in an uncompressed dump.
  const level = compresses ? '-Z1' : '-Z0';
  mkdirSync(dir);
  const sizes = await databaseSizes(server);
  for (const client of Object.keys(sizes).map(server.on)) {
    const stem = `${dir}/${encodeURIComponent(client.database)}`;
    await client.run(['pg_dump', '-Fc', level, '--no-sync', '--lock-wait-timeout=600000', '-f', `${stem}.dump`]);
    writeFileSync(`${stem}.owners.json`, JSON.stringify(await readOwners(client)));
  }
  const roles = await server.run(['pg_dumpall', '--roles-only']);
  writeFileSync(join(dir, 'roles.sql'), withoutPassword(roles));
  writeFileSync(join(dir, 'settings.conf'), readOrEmpty(join(postgresRoot(state), 'postgresql.auto.conf')) ?? '');
  return { major: server.major, bytes: sum(Object.values(sizes)) };
}

/** `stem` is the path of its files without their endings. Returns notes. */
async function loadDatabase(
  client: Client,
  stem: string,
  from: Dumped,
  onFailed: (objects: string[]) => void,
): Promise<string[]> {
  const archive = { client, file: `${stem}.dump` };
  const where = client.database === applicationName ? '' : ` in the database ${client.database}`;
  const onFailures: Loader['onFailures'] = (failures, readsRows) =>
    onFailed(
      failures.map(({ name, error }) =>
        describeEntry({ name: name + where, error: readsRows ? withoutValues(error) : error }),
      ),
    );
  // Only --create restores the settings and the rights of the database itself.
  const entries = await listEntries(archive, '--create');
  const own = entries.filter(({ name }) => /^((ACL|COMMENT|SECURITY LABEL) - )?DATABASE /.test(name));
  const outside = { ...archive, client: client.on('template1') };
  try {
    onFailures(await restoreEntries(outside, own, ['--create', '--clean', '--if-exists']), false);
  } catch (thrown) {
    // pg_restore gives up if it cannot enter the database that it should have created.
    if (where === '' || !/reconnection failed.*does not exist/.test((thrown as Error).message)) throw thrown;
    onFailed([`DATABASE ${client.database} (it cannot be created; the host may lack its locale)`]);
    return [];
  }
  if (own.length === entries.length) return [];
  await loadArchive(archive, { restore: (...chosen) => restoreEntries(archive, ...chosen), onFailures });
  const owners = readOrEmpty(`${stem}.owners.json`);
  await applyOwners(client, owners ? JSON.parse(owners) : await assumeOwners(client, 'creatable'));
  return keepPaths(client, from.major);
}

interface LoadOptions {
  signal: AbortSignal;
  skipFailed: boolean;
  indexWorkers?: number;
  majors?: WantedMajors | undefined;
}

/** Creates the database of `state`, which has none, and returns notes. The caller syncs it. Throws ClusterError. */
export async function loadPostgres(
  state: string,
  dir: string,
  from: Dumped,
  { signal, skipFailed, indexWorkers = 0, majors }: LoadOptions,
): Promise<string[]> {
  const major = chooseMajor(from.major, installedMajors(), majors);
  // A new cluster has two of the roles. Since version 16, a grantor needs rights that older versions did not record.
  const roles = withoutPassword(readFileSync(join(dir, 'roles.sql'), 'utf8'))
    .replace(new RegExp(`^CREATE ROLE (${superuser}|${applicationName});$`, 'gm'), '')
    .replace(/^(GRANT .*) GRANTED BY .*;$/gm, from.major < 16 ? '$1;' : '$&');
  const notes = major > from.major ? [`The database moved from PostgreSQL ${from.major} to ${major}.`] : [];
  // With the settings of a larger host or another version, the server might not start.
  const changed = readOrEmpty(join(dir, 'settings.conf'))?.match(/^[\w.]+(?= = )/gm);
  if (changed) notes.push(`Settings of ALTER SYSTEM are not restored. Set these again: ${changed.join(', ')}.`);
  const leftOut: string[] = [];
  const onFailed = (objects: string[]): void => {
    if (objects.length > 0 && !skipFailed) throw unrestorable(objects);
    leftOut.push(...objects);
  };
  const settings = { ...temporarySettings, max_wal_size: '64MB', max_parallel_maintenance_workers: `${indexWorkers}` };
  const server = await startServer(state, { settings, signal, major });
  try {
    const client = createClient(state, signal);
    onFailed((await client.attempt(roles)).map((error) => `a setting or right of a role (${error})`));
    for (const name of readdirSync(dir).flatMap((file) => /^(.*)\.dump$/.exec(file)?.[1] ?? []))
      notes.push(...(await loadDatabase(client.on(decodeURIComponent(name)), `${dir}/${name}`, from, onFailed)));
  } finally {
    await server.stop();
  }
  return [...leftOutNotes(leftOut), ...notes];
}
