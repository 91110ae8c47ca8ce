/**
 * Changes the catalog of a new database while it loads, so that it accepts what the original had (design/snapshots.md).
 * Each statement here prints the statements that undo it.
 */
import { applicationName } from '../../../services/postgres.ts';
import type { Client } from './client.ts';

/** Lower ids belong to PostgreSQL itself. */
const firstUserOid = 16384;

/** The application's path comes first. Its connections may have set any other, so all schemas follow. */
export const searchPathWith = (ownSchema: string): string => `concat_ws(', ',
  (SELECT string_agg(replace(substr(setting, 13), '"$user"', '${applicationName}'), ', '
      ORDER BY setrole NOT IN (0, '${applicationName}'::regrole), setrole = 0, setdatabase = 0)
    FROM pg_db_role_setting, unnest(setconfig) setting, pg_database d
    WHERE setting ~ '^search_path=.' AND datname = current_database() AND setdatabase IN (0, d.oid)
      AND setrole IN (0, '${applicationName}'::regrole, datdba)),
  '${applicationName}, public', ${ownSchema},
  (SELECT string_agg(oid::regnamespace::text, ', ' ORDER BY oid NOT IN (SELECT extnamespace FROM pg_extension), oid)
    FROM pg_namespace WHERE oid >= ${firstUserOid} AND nspname !~ '^pg_'))`;

const setPaths = `UPDATE pg_proc SET proconfig = proconfig || ('search_path=' || ${searchPathWith('pronamespace::regnamespace')})
  WHERE oid >= ${firstUserOid} AND prolang NOT IN (SELECT oid FROM pg_language WHERE lanname IN ('c', 'internal'))
    AND NOT EXISTS (SELECT FROM unnest(proconfig) setting WHERE setting ~ '^search_path=')`;

const undoable = (update: string, undo: string): string => `WITH changed AS (${update} RETURNING oid)
  SELECT format($$${undo} WHERE oid = ANY (%L);$$, array_agg(oid)) FROM changed HAVING count(*) > 0;`;

/** pg_restore empties the session's search path, so the body of a function would find no name without a schema. */
export const withPaths = undoable(
  setPaths,
  `UPDATE pg_proc SET proconfig = nullif(proconfig[:cardinality(proconfig) - 1], '{}')`,
);

/** An index accepts any SQL function whose inlined body is immutable, but a function with a path is not inlined. */
export const asImmutable = ['s', 'v']
  .map((volatility) =>
    undoable(
      `UPDATE pg_proc SET provolatile = 'i' WHERE oid >= ${firstUserOid} AND provolatile = '${volatility}'
        AND prolang = (SELECT oid FROM pg_language WHERE lanname = 'sql')`,
      `UPDATE pg_proc SET provolatile = '${volatility}'`,
    ),
  )
  .join('\n');

/** A row passed its checks when it was written. One that reads the time or other rows may refuse it now. */
export const withoutChecks = [
  undoable(
    'UPDATE pg_class SET relchecks = 0 WHERE relchecks > 0',
    `UPDATE pg_class c SET relchecks = (SELECT count(*) FROM pg_constraint WHERE conrelid = c.oid AND contype = 'c')`,
  ),
  // A domain ignores constraints of other types.
  undoable(
    `UPDATE pg_constraint SET contype = 't' WHERE contype = 'c' AND contypid >= ${firstUserOid}`,
    `UPDATE pg_constraint SET contype = 'c'`,
  ),
].join('\n');

/** If this throws, the changes stay, and the caller must discard the database. */
export async function whileRelaxed<T>(client: Client, changes: string[], work: () => Promise<T>): Promise<T> {
  const undo = await client.sql(changes.join('\n'));
  const result = await work();
  await client.sql(undo);
  return result;
}

/** Since version 17, ANALYZE, REINDEX and REFRESH ignore the session's path, so their functions need one for good. */
export async function keepPaths(client: Client, fromMajor: number): Promise<string[]> {
  if (fromMajor >= 17 || client.major < 17) return [];
  const names = await client.sql(`WITH RECURSIVE used(class, id) AS (
      SELECT tableoid, oid FROM pg_class WHERE relkind IN ('i', 'I', 'm') AND oid >= ${firstUserOid}
      UNION SELECT refclassid, refobjid FROM used
        LEFT JOIN pg_rewrite r ON class = 'pg_class'::regclass AND ev_class = id
        JOIN pg_depend ON classid = coalesce(r.tableoid, class) AND objid = coalesce(r.oid, id))
    ${setPaths} AND (tableoid, oid) IN (TABLE used) AND prosqlbody IS NULL
      AND (tableoid, oid) NOT IN (SELECT classid, objid FROM pg_depend WHERE deptype = 'e')
      AND (provolatile = 'i' OR oid NOT IN (SELECT refobjid FROM pg_depend WHERE classid = 'pg_class'::regclass))
    RETURNING oid::regproc`);
  const note = `PostgreSQL ${client.major} ignores the session's search_path in indexes and materialized views, so their functions now have their own`;
  return names === '' ? [] : [`${note}: ${names.replaceAll('\n', ', ')}.`];
}
