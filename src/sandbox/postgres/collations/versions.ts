/** Compares the versions of collations that PostgreSQL has recorded with those of the host's ICU and C library. */
import { stagingPrefix } from '../../../services/database-import.ts';
import { applicationName } from '../../../services/postgres.ts';
import type { Client } from '../load/client.ts';

/** Older versions record none for a database. */
const firstMajor = 15;

/** Selects the oids of the current database's changed collations. An unused one does no harm. */
export const changedCollations = `
  SELECT oid FROM pg_collation WHERE CASE
    WHEN collprovider = 'd' THEN (SELECT datcollversion <> pg_database_collation_actual_version(oid)
      FROM pg_database WHERE datname = current_database())
    WHEN oid IN (SELECT attcollation FROM pg_attribute WHERE NOT attisdropped
      UNION SELECT refobjid FROM pg_depend WHERE refclassid = 'pg_collation'::regclass)
    THEN collversion <> pg_collation_actual_version(oid) END`;

/** Yields each database that has a changed collation. Throws ClusterError. */
export async function* changedDatabases(server: Client): AsyncGenerator<Client> {
  if (server.major < firstMajor) return;
  // A connection limit of -2 marks a database that is half dropped.
  const names: string[] = JSON.parse(
    await server.sql(`SELECT to_json(ARRAY(SELECT datname FROM pg_database
      WHERE datallowconn AND datconnlimit <> -2 AND datname !~ '^(template1$|${stagingPrefix})'
      ORDER BY datname <> '${applicationName}', datname))`),
  );
  for (const client of names.map(server.on)) if (await client.sql(changedCollations)) yield client;
}
