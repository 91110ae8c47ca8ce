/** Reads what a database's schema demands of queries. Names of the schema `public` are unqualified. */
import { applicationName } from '../../../services/postgres.ts';
import { type Client, identifier } from '../load/client.ts';

export type Operation = 'insert' | 'update' | 'delete';

/** What PostgreSQL has resolved in a query or a view. A column is `RELATION.COLUMN`. */
export interface Dependency {
  kind: 'relation' | 'column' | 'function' | 'type';
  name: string;
}

export interface Column {
  name: string;
  /** From 1. A dropped column leaves a gap. */
  number: number;
  /** With its length and collation. */
  declaration: string;
  /** The name of its type, or of an array's elements. */
  type: string;
  notNull: boolean;
  /** An expression, or 'identity'. */
  default: string | null;
  isGenerated: boolean;
}

export interface Constraint {
  kind: 'check' | 'foreign-key' | 'unique' | 'exclusion';
  name: string;
  /** Without its name, so a constraint that is created again is the same. */
  definition: string;
  columns: string[];
  isValidated: boolean;
  /** The other end of a foreign key. */
  references: { relation: string; columns: string[] } | null;
  /** A query that says whether a check refuses a row of NULLs, or whether a foreign key has rows. */
  probe: string | null;
}

export interface Relation {
  name: string;
  bareName: string;
  /** Its kind, and the query of a view. */
  definition: string;
  dependencies: Dependency[];
  columns: Column[];
  /** Both include those of its partitions. Rules count as triggers. */
  constraints: Constraint[];
  triggers: { name: string; definition: string }[];
  /** '' without row security. */
  policies: string;
  /** What row security allows the application for no row at all. */
  withoutPolicy: (Operation | 'select')[];
  privileges: (Operation | 'select')[];
  isPopulated: boolean;
  isPartitioned: boolean;
  /** The bounds of partitions, and the names of other children. */
  children: string[];
}

export interface Type {
  name: string;
  bareName: string;
  /** The types that it is made of. */
  parts: string[];
  labels: string[];
  /** The base type and the constraints of a domain, or the attributes of a composite type. */
  rules: string[];
}

/** All functions of one name. */
export interface Routine {
  name: string;
  bareName: string;
  signature: string;
  body: string;
  /** It is one function, in SQL or PL/pgSQL. */
  isReadable: boolean;
  argumentNames: string[];
  runsAsOther: boolean;
}

export interface Sequence {
  name: string;
  sqlName: string;
  /** The column that it belongs to. */
  owner: string | null;
  /** The columns that it fills. */
  columns: string[];
  isUsable: boolean;
  /** null before its first use. */
  last: number | null;
  max: number;
}

export interface Schema {
  relations: Relation[];
  types: Type[];
  functions: Routine[];
  sequences: Sequence[];
  /** `NAME=VALUE`, for the application's new sessions. */
  settings: string[];
}

export const find = <Item extends { name: string }>(items: Item[], name: string): Item | undefined =>
  items.find((one) => one.name === name);
export const lacking = <Item extends { definition: string }>(items: Item[], others: Item[]): Item[] =>
  items.filter(({ definition }) => !others.some((other) => other.definition === definition));
export const sqlNameOf = ({ name, bareName }: Relation): string =>
  `${identifier(name.slice(0, -bareName.length - 1) || 'public')}.${identifier(bareName)}`;

export const isUserSchema = "nspname !~ '^(pg_|information_schema$)'";

// These functions take and return SQL expressions. Their aliases differ from those of their callers.
const qualified = (schema: string, name: string): string =>
  `concat_ws('.', (SELECT nullif(nspname, 'public') FROM pg_namespace _n WHERE _n.oid = ${schema}), ${name})`;
const relationName = (oid: string): string =>
  `(SELECT ${qualified('_c.relnamespace', '_c.relname')} FROM pg_class _c WHERE _c.oid = ${oid})`;
const columnName = (oid: string, number: string): string =>
  `(SELECT ${relationName(oid)} || '.' || attname FROM pg_attribute _a WHERE _a.attrelid = ${oid} AND _a.attnum = ${number})`;
const columnNames = (oid: string, numbers: string): string =>
  `ARRAY(SELECT attname FROM pg_attribute _a WHERE _a.attrelid = ${oid} AND _a.attnum = ANY (${numbers}) ORDER BY attnum)`;
const typeName = (oid: string): string => `(SELECT ${qualified('_e.typnamespace', '_e.typname')}
  FROM pg_type _t JOIN pg_type _e ON _e.oid = coalesce(nullif(_t.typelem, 0), _t.oid) WHERE _t.oid = ${oid})`;
const isOwn = (catalog: string, oid: string, schema: string): string =>
  `${schema} IN (SELECT oid FROM pg_namespace WHERE ${isUserSchema})
    AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = '${catalog}'::regclass AND objid = ${oid} AND deptype = 'e')`;
const list = (select: string): string => `(SELECT coalesce(json_agg(_row), '[]') FROM (${select}) _row)`;

/** The SQL expression for the `Dependency[]` of an object in a catalog. */
export const dependenciesOf = (catalog: string, oid: string): string =>
  list(`SELECT DISTINCT kind, name FROM pg_depend _d, LATERAL (
      SELECT 'relation', ${relationName('_d.refobjid')} WHERE refclassid = 'pg_class'::regclass
      UNION ALL SELECT 'column', ${columnName('_d.refobjid', '_d.refobjsubid')} WHERE refclassid = 'pg_class'::regclass
      UNION ALL SELECT 'type', ${typeName('_d.refobjid')} WHERE refclassid = 'pg_type'::regclass
      UNION ALL SELECT 'function', ${qualified('pronamespace', 'proname')} FROM pg_proc _p
        WHERE refclassid = 'pg_proc'::regclass AND _p.oid = refobjid
    ) _found (kind, name)
    WHERE classid = '${catalog}'::regclass AND objid = ${oid} AND name IS NOT NULL`);

const family = 'ARRAY(SELECT c.oid UNION SELECT relid FROM pg_partition_tree(c.oid))';

const columns = `SELECT attname AS name, attnum AS number, ${typeName('atttypid')} AS type,
    concat_ws(' COLLATE ', format_type(atttypid, atttypmod), nullif(attcollation, typcollation)::regcollation) AS declaration,
    attnotnull OR typnotnull AS "notNull", attgenerated <> '' AS "isGenerated",
    CASE WHEN attidentity <> '' THEN 'identity' ELSE coalesce(pg_get_expr(adbin, adrelid), typdefault) END AS default
  FROM pg_attribute JOIN pg_type t ON t.oid = atttypid LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
  WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum`;

const constraints = `SELECT CASE contype WHEN 'c' THEN 'check' WHEN 'f' THEN 'foreign-key' ELSE 'exclusion' END AS kind,
    conname AS name, regexp_replace(pg_get_constraintdef(k.oid), ' NOT VALID$', '') AS definition,
    ${columnNames('conrelid', 'conkey')} AS columns, convalidated AS "isValidated",
    CASE contype WHEN 'f' THEN
      json_build_object('relation', ${relationName('confrelid')}, 'columns', ${columnNames('confrelid', 'confkey')}) END AS references,
    CASE contype
      WHEN 'c' THEN format('SELECT (%s) IS FALSE FROM (SELECT (NULL::%s).*) blank', pg_get_expr(conbin, conrelid), conrelid::regclass)
      WHEN 'f' THEN format('SELECT EXISTS (SELECT FROM %s WHERE ROW(%s) IS NOT NULL)', conrelid::regclass,
        (SELECT string_agg(quote_ident(name), ', ') FROM unnest(${columnNames('conrelid', 'conkey')}) name)) END AS probe
  FROM pg_constraint k WHERE conrelid = ANY (${family}) AND contype IN ('c', 'f', 'x') AND conparentid = 0
  UNION ALL SELECT 'unique', relname,
    substring(pg_get_indexdef(indexrelid) FROM ' USING .*') || CASE WHEN indimmediate THEN '' ELSE ' DEFERRABLE' END,
    ${columnNames(
      'indrelid',
      `indkey[0:indnkeyatts - 1] || ARRAY(SELECT refobjsubid::int2 FROM pg_depend
        WHERE classid = 'pg_class'::regclass AND objid = indexrelid AND refobjid = indrelid)`,
    )}, true, NULL, NULL
  FROM pg_index JOIN pg_class i ON i.oid = indexrelid WHERE indrelid = ANY (${family}) AND indisunique`;

const triggers = `SELECT tgname AS name, substring(pg_get_triggerdef(oid) FROM ' (?:BEFORE|AFTER|INSTEAD OF) .*') AS definition
  FROM pg_trigger WHERE tgrelid = ANY (${family}) AND NOT tgisinternal AND tgparentid = 0 AND tgenabled IN ('O', 'A')
  UNION ALL SELECT rulename, substring(pg_get_ruledef(oid) FROM ' ON .*') FROM pg_rewrite
  WHERE ev_class = c.oid AND ev_type <> '1' AND ev_enabled IN ('O', 'A')`;

const commands = `(VALUES ('select', 'r'), ('insert', 'a'), ('update', 'w'), ('delete', 'd')) commands (command, letter)`;
const hasRole = (oid: string): string => `pg_has_role('${applicationName}', ${oid}, 'USAGE')`;
const withoutPolicy = `SELECT command FROM ${commands}, pg_roles
  WHERE relrowsecurity AND (relforcerowsecurity OR NOT ${hasRole('relowner')})
    AND rolname = '${applicationName}' AND NOT rolbypassrls AND NOT rolsuper
    AND NOT EXISTS (SELECT FROM pg_policy, unnest(polroles) role WHERE polrelid = c.oid AND polpermissive
      AND polcmd::text IN ('*', letter) AND (role = 0 OR ${hasRole('role')}))`;
const privileges = `SELECT command FROM ${commands} WHERE has_table_privilege('${applicationName}', c.oid, command)`;

const relations = `SELECT ${relationName('c.oid')} AS name, relname AS "bareName",
    concat_ws(' ', relkind, relispopulated, pg_get_partkeydef(c.oid),
      CASE WHEN relkind IN ('v', 'm') THEN concat(pg_get_viewdef(c.oid), reloptions) END) AS definition,
    ${dependenciesOf('pg_rewrite', "(SELECT oid FROM pg_rewrite WHERE ev_class = c.oid AND ev_type = '1')")} AS dependencies,
    ${list(columns)} AS columns, ${list(constraints)} AS constraints, ${list(triggers)} AS triggers,
    CASE WHEN relrowsecurity THEN concat(relforcerowsecurity, relowner::regrole, ARRAY(
      SELECT concat_ws(' ', polcmd, polpermissive, polroles, pg_get_expr(polqual, polrelid), pg_get_expr(polwithcheck, polrelid))
      FROM pg_policy WHERE polrelid = c.oid ORDER BY 1)) ELSE '' END AS policies,
    ARRAY(${withoutPolicy}) AS "withoutPolicy", ARRAY(${privileges}) AS privileges,
    relispopulated AS "isPopulated", relkind = 'p' AS "isPartitioned",
    ARRAY(SELECT coalesce(pg_get_expr(relpartbound, child.oid), child.oid::regclass::text)
      FROM pg_inherits JOIN pg_class child ON child.oid = inhrelid WHERE inhparent = ANY (${family})) AS children
  FROM pg_class c WHERE relkind IN ('r', 'p', 'v', 'm', 'f') AND ${isOwn('pg_class', 'c.oid', 'relnamespace')}`;

const attributes = 'FROM pg_attribute WHERE attrelid = t.typrelid AND attnum > 0 AND NOT attisdropped';
const types = `SELECT ${typeName('t.oid')} AS name, typname AS "bareName",
    ARRAY(SELECT ${typeName('t.typbasetype')} WHERE typtype = 'd' UNION SELECT ${typeName('atttypid')} ${attributes}) AS parts,
    ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder) AS labels,
    ARRAY(SELECT format_type(typbasetype, typtypmod) WHERE typtype = 'd'
      UNION SELECT regexp_replace(pg_get_constraintdef(oid), ' NOT VALID$', '') FROM pg_constraint WHERE contypid = t.oid
      UNION SELECT string_agg(attname || ' ' || format_type(atttypid, atttypmod), ', ' ORDER BY attnum) ${attributes}
        HAVING count(*) > 0) AS rules
  FROM pg_type t WHERE (typtype IN ('e', 'd') OR (SELECT relkind FROM pg_class WHERE oid = typrelid) = 'c')
    AND ${isOwn('pg_type', 't.oid', 'typnamespace')}`;

const functions = `SELECT ${qualified('pronamespace', 'proname')} AS name, proname AS "bareName",
    string_agg(concat_ws(' ', arguments, pg_get_function_result(p.oid), proisstrict, prosecdef, provolatile, proconfig),
      ';' ORDER BY arguments) AS signature,
    string_agg(coalesce(pg_get_function_sqlbody(p.oid), prosrc), E'\\n' ORDER BY arguments) AS body,
    count(*) = 1 AND bool_and(prolang IN (SELECT oid FROM pg_language WHERE lanname IN ('sql', 'plpgsql'))) AS "isReadable",
    coalesce(max(proargnames), '{}') AS "argumentNames",
    bool_or(prosecdef AND proowner <> '${applicationName}'::regrole) AS "runsAsOther"
  FROM pg_proc p, pg_get_function_arguments(p.oid) arguments
  WHERE ${isOwn('pg_proc', 'p.oid', 'pronamespace')} GROUP BY pronamespace, proname`;

const owner = `SELECT ${columnName('refobjid', 'refobjsubid')} FROM pg_depend
  WHERE classid = 'pg_class'::regclass AND objid = seqrelid AND refclassid = classid AND deptype IN ('a', 'i')`;
const sequences = `SELECT ${relationName('seqrelid')} AS name, seqrelid::regclass AS "sqlName", (${owner}) AS owner,
    ARRAY(${owner} UNION SELECT ${columnName('adrelid', 'adnum')} FROM pg_depend JOIN pg_attrdef d ON d.oid = objid
      WHERE classid = 'pg_attrdef'::regclass AND refclassid = 'pg_class'::regclass AND refobjid = seqrelid) AS columns,
    has_sequence_privilege('${applicationName}', seqrelid, 'USAGE, UPDATE') AS "isUsable",
    pg_sequence_last_value(seqrelid) AS last, seqmax AS max
  FROM pg_sequence JOIN pg_class c ON c.oid = seqrelid WHERE relpersistence <> 't'`;

const settings = `SELECT unnest(setconfig) FROM pg_db_role_setting WHERE setrole IN (0, '${applicationName}'::regrole)
  AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))`;

/** Returns the number of each column, by relation and name. Throws ClusterError. */
export const readColumnNumbers = async (database: Client): Promise<Record<string, Record<string, number>>> =>
  JSON.parse(
    await database.sql(`SELECT coalesce(json_object_agg(${relationName('c.oid')}, (SELECT json_object_agg(attname, attnum)
        FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped)), '{}')
      FROM pg_class c WHERE relkind IN ('r', 'p', 'v', 'm', 'f') AND ${isOwn('pg_class', 'c.oid', 'relnamespace')}`),
  );

/** Throws ClusterError. */
export const readSchema = async (database: Client): Promise<Schema> =>
  JSON.parse(
    await database.sql(`SET jit = off; SELECT json_build_object('relations', ${list(relations)}, 'types', ${list(types)},
      'functions', ${list(functions)}, 'sequences', ${list(sequences)}, 'settings', ARRAY(${settings}))`),
  );
