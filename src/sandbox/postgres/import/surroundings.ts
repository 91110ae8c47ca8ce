/** Gives an imported database what the application expects beside the dump's objects. */
import { applicationName as app } from '../../../services/postgres.ts';
import { type Archive, databaseScript } from '../load/archive.ts';
import type { Client } from '../load/client.ts';

/** A dump of chosen schemas has no extensions, so those of the replaced database carry over. Throws ClusterError. */
export async function copyExtensions(client: Client): Promise<void> {
  const statements = await client.on(app).sql(`SELECT format(
      'BEGIN; CREATE SCHEMA IF NOT EXISTS %s; CREATE EXTENSION %I SCHEMA %1$s; COMMIT;', extnamespace::regnamespace, extname)
    FROM pg_extension ORDER BY oid`);
  // The transaction fails for an extension that the dump has brought.
  await client.attempt(statements);
}

/** These change what queries return or store. So may a name with a dot, which belongs to the application or an extension. */
const meaningful = new Set([
  ...['search_path', 'timezone', 'datestyle', 'intervalstyle', 'bytea_output', 'extra_float_digits'],
  ...['default_text_search_config', 'default_transaction_isolation', 'array_nulls', 'transform_null_equals'],
  ...['xmlbinary', 'xmloption'],
]);
const changesResults = (name: string): boolean =>
  meaningful.has(name) || (name.includes('.') && !/^(pg_stat_statements|auto_explain|pgaudit)\./.test(name));

/**
 * Keeps the settings of the replaced database, and takes those from the dump that change the results of queries. Its
 * other settings may suit only the old server. Returns notes. Throws ClusterError.
 */
export async function copySettings({ client, file }: Archive): Promise<string[]> {
  const { database } = client;
  const oidOf = (name: string): string => `(SELECT oid FROM pg_database WHERE datname = '${name}')`;
  const script = await databaseScript({ client, file });
  const settings = [...script.matchAll(/^ALTER (?:ROLE .*? IN )?DATABASE .*? (SET "?([\w.]+)"? TO .*;)$/gm)];
  const taken = settings.filter(
    ([line, , name = '']) => line.startsWith('ALTER DATABASE') && changesResults(name.toLowerCase()),
  );
  // Heroku and Supabase put the schema of their extensions on the path of a role, which no dump has.
  await client.sql(`INSERT INTO pg_db_role_setting
      SELECT ${oidOf(database)}, setrole, setconfig FROM pg_db_role_setting WHERE setdatabase = ${oidOf(app)};
    ${taken.map(([, clause]) => `ALTER DATABASE ${database} ${clause}`).join('\n')}
    SELECT format('ALTER DATABASE ${database} SET search_path = %s, %s', path, string_agg(DISTINCT schema, ', '))
    FROM (SELECT extnamespace::regnamespace::text AS schema FROM pg_extension) e,
      coalesce((SELECT nullif(substr(setting, 13), '""') FROM pg_db_role_setting, unnest(setconfig) setting
        WHERE setdatabase = ${oidOf(database)} AND setrole = 0 AND setting ~ '^search_path=.'), '"$user", public') path
    WHERE schema <> ALL (string_to_array(path || ', pg_catalog', ', ')) GROUP BY path \\gexec`);
  const others = settings.filter((one) => !taken.includes(one)).map(([, , name]) => name);
  return others.length === 0
    ? []
    : [`These settings are not imported; use ALTER DATABASE if you need them: ${others.join(', ')}.`];
}
