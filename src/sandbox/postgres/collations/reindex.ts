/** The host's end of `database reindex`. It records a collation's new version only after all its indexes are rebuilt. */
import { asClusterError, ClusterError } from '../../../errors.ts';
import type { ReindexResult } from '../../../services/database-import.ts';
import { type Client, createClient, identifier } from '../load/client.ts';
import { searchPathWith } from '../load/relax.ts';
import { changedCollations, changedDatabases } from './versions.ts';

/** Expressions and predicates may compare texts too, and so do types such as jsonb, ranges and records. */
const listIndexes = `SELECT to_json(ARRAY(
  SELECT indexrelid::regclass::text FROM pg_index JOIN pg_class c ON c.oid = indexrelid
  WHERE relkind = 'i' AND relpersistence <> 't' AND indisvalid AND relnamespace <> 'pg_catalog'::regnamespace
    AND (indcollation::oid[] && ARRAY(${changedCollations}) OR indexprs IS NOT NULL OR indpred IS NOT NULL
      OR EXISTS (SELECT FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
        WHERE attrelid = indrelid AND attnum = ANY (indkey) AND typcategory IN ('A', 'C', 'R', 'U') AND typlen < 0))
  ORDER BY 1))`;

/** Visitors would queue behind a REINDEX that waits for its lock. Functions need the application's search path. */
const session = `SET lock_timeout = '5s'; SET client_connection_check_interval = '1s';
  SELECT set_config('search_path', ${searchPathWith('NULL')}, false);`;

function adviceFor(message: string): string {
  if (/lock timeout/.test(message)) return 'wait until the long query on its table has ended, or stop the service';
  if (/could not create (unique|exclusion)/.test(message))
    return "remove the duplicate rows, which the database's log names. To find them, turn off enable_indexscan and enable_bitmapscan";
  return 'repair or drop that index';
}

/** Returns the number of indexes. */
async function reindexDatabase(client: Client): Promise<number> {
  const indexes: string[] = JSON.parse(await client.sql(listIndexes));
  for (const index of indexes) {
    await client.sql(`${session} REINDEX INDEX ${index}`).catch((thrown: unknown) => {
      const { code, message, detail } = asClusterError(thrown);
      const next = detail.next ?? `${adviceFor(message)}. Then run this command again`;
      throw new ClusterError(code, `the index ${index} in the database ${client.database}: ${message}`, { next });
    });
  }
  await client.sql(`ALTER DATABASE ${identifier(client.database)} REFRESH COLLATION VERSION;
    SELECT format('ALTER COLLATION %s REFRESH VERSION', oid::regcollation) FROM (${changedCollations}) changed \\gexec`);
  return indexes.length;
}

/** Throws ClusterError. */
export async function reindex(state: string, signal: AbortSignal): Promise<ReindexResult> {
  const databases: ReindexResult['databases'] = [];
  for await (const client of changedDatabases(createClient(state, signal)))
    databases.push({ name: client.database, indexes: await reindexDatabase(client) });
  return { databases };
}
