/** Finds what a migration takes away from the databases of a copy, or newly demands. It reads only names and counts. */
import { join } from 'node:path';
import { type Losses, lossesMax } from '../../../ports/rehearsal.ts';
import { applicationName } from '../../../services/postgres.ts';
import { type Client, identifier } from '../../postgres/load/client.ts';
import { manifestPath } from './dump.ts';
import { databaseSizes } from './postgres.ts';
import { regularFile } from './sqlite-copy.ts';
import { withSqlite } from './sqlite-driver.ts';

interface Table {
  name: string;
  columns: string[];
  /** The columns that an INSERT must fill. */
  required: string[];
  rows: number;
}

/** By what precedes the names of a database's tables. null if it cannot be read. */
export type Tables = Map<string, Table[] | null>;

/** Rows may move between partitions, so only their parent counts. */
const postgresTables = `SELECT format('SELECT json_build_object(''name'', %L, ''columns'', %L::text[], ''required'', %L::text[], ''rows'', count(*)) FROM %s',
    concat_ws('.', nullif(nspname, 'public'), relname),
    ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum),
    ARRAY(SELECT attname FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
      WHERE attrelid = c.oid AND attnum > 0 AND (attnotnull OR typnotnull)
        AND NOT atthasdef AND attidentity = '' AND typdefault IS NULL ORDER BY attnum),
    c.oid::regclass)
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE relkind IN ('r', 'p') AND NOT relispartition AND nspname !~ '^(pg_|information_schema$)' ORDER BY 1 \\gexec`;

/** A virtual table needs its module, and reorganises the tables that begin with its name. */
const sqliteTables = `SELECT name FROM sqlite_master t WHERE type = 'table' AND rootpage > 0 AND name NOT GLOB 'sqlite_*'
  AND NOT EXISTS (SELECT 1 FROM sqlite_master v WHERE v.type = 'table' AND v.rootpage = 0 AND t.name GLOB v.name || '_*')
  ORDER BY name`;

const readSqlite = (file: string): Promise<Table[]> =>
  withSqlite(file, 'shared', async ({ query }) => {
    const tables: Table[] = [];
    for (const name of (await query(sqliteTables)).map(String)) {
      const selectColumns = `SELECT name FROM pragma_table_xinfo('${name.replaceAll("'", "''")}')`;
      const columns = await query(selectColumns);
      const required = await query(`${selectColumns} WHERE "notnull" AND dflt_value IS NULL AND NOT pk AND NOT hidden`);
      // An index may need a collation of the application.
      const [rows] = await query(`SELECT count(*) FROM ${identifier(name)} NOT INDEXED`).catch(() => []);
      tables.push({ name, columns: columns.map(String), required: required.map(String), rows: Number(rows) });
    }
    return tables;
  });

/** Throws ClusterError. */
export async function readTables(state: string, sqlite: string[], server: Client | null): Promise<Tables> {
  const tables: Tables = new Map();
  for (const client of server ? Object.keys(await databaseSizes(server)).map(server.on) : []) {
    const lines = (await client.sql(postgresTables)).split('\n').filter(Boolean);
    tables.set(client.database === applicationName ? '' : `${client.database}:`, JSON.parse(`[${lines.join()}]`));
  }
  for (const path of sqlite.filter((one) => regularFile(join(state, one)))) {
    const prefix = server === null && sqlite.length === 1 ? '' : `${manifestPath(path)}:`;
    tables.set(prefix, await readSqlite(join(state, path)).catch(() => null));
  }
  return tables;
}

/** The running release writes to no new table. */
export function findRequiredColumns(before: Tables, after: Tables): string[] {
  const found = [...before].flatMap(([prefix, tables]) => {
    const requiredNow = new Map(after.get(prefix)?.map(({ name, required }) => [name, required]));
    return (tables ?? []).flatMap(({ name, required }) =>
      (requiredNow.get(name) ?? []).filter((one) => !required.includes(one)).map((one) => `${prefix}${name}.${one}`),
    );
  });
  return found.slice(0, lossesMax);
}

export function compareTables(before: Tables, after: Tables): Losses {
  const losses: Losses = { droppedTables: [], droppedColumns: [], lostRows: [] };
  for (const [prefix, tables] of before) {
    if (tables === null || after.get(prefix) === null) continue;
    const left = new Map(after.get(prefix)?.map((one) => [one.name, one]));
    for (const { name, columns, rows } of tables) {
      const [table, now] = [prefix + name, left.get(name)];
      if (now === undefined) losses.droppedTables.push(table);
      else
        losses.droppedColumns.push(...columns.flatMap((one) => (now.columns.includes(one) ? [] : `${table}.${one}`)));
      if (now !== undefined && now.rows < rows) losses.lostRows.push({ table, before: rows, after: now.rows });
    }
  }
  for (const list of Object.values(losses)) list.splice(lossesMax);
  return losses;
}
