/** PostgreSQL's log has no rows of unlogged tables, so a replay leaves them empty. */
import { globSync } from 'node:fs';
import { applicationName, postgresRoot } from '../../../services/postgres.ts';
import { unloggedMax } from '../../../services/rounds/unlogged.ts';
import { createClient } from '../../postgres/load/client.ts';
import { databaseNames } from './postgres.ts';

const listTables = `SELECT coalesce(json_agg(oid::regclass::text ORDER BY relname), '[]') FROM pg_class
  WHERE relpersistence = 'u' AND relkind = 'r'`;

/** Returns the names of the first ones, for people. Throws ClusterError. */
export async function findUnloggedTables(state: string, signal: AbortSignal): Promise<string[]> {
  // Only they have such a file, so a round of any other database needs no query.
  if (globSync('base/*/*_init', { cwd: postgresRoot(state) }).length === 0) return [];
  const server = createClient(state, signal);
  const names: string[] = [];
  for (const database of await databaseNames(server)) {
    const where = database === applicationName ? '' : ` of the database ${database}`;
    const tables: string[] = JSON.parse(await server.on(database).sql(listTables));
    names.push(...tables.map((table) => table.replace(/^public\./, '') + where));
  }
  return names.slice(0, unloggedMax).map((name) => name.slice(0, 200).replace(/\p{C}/gu, '?'));
}
