/**
 * pg_stat_statements knows an object by its number, and keeps the first text of a query. After a rename, that text has a
 * name that the running release no longer sends. So the host remembers former names, and a rehearsal updates the text.
 */
import { join } from 'node:path';
import { createDisk, quietly, writeJsonAtomic } from '../../../base/files.ts';
import { isRecord, readFields } from '../../../base/strict-fields.ts';
import { postgresRoot } from '../../../services/postgres.ts';
import { type Client, identifier } from '../load/client.ts';
import { isUserSchema } from './schema.ts';
import { isBlank, namesIn, type Token, tokenize } from './sql-text.ts';

interface Name {
  /** The schema; for a column or a constraint, its table. */
  parent: string;
  name: string;
}

export interface NamedObject extends Name {
  /** As in PostgreSQL's errors. */
  kind: 'relation' | 'column' | 'constraint' | 'function' | 'type';
  former?: Name[];
}

/** By the numbers of the database and the object. */
type Objects = Record<string, NamedObject>;

const namesFile = (state: string): string => join(postgresRoot(state), 'claudecluster-names.json');

const listObjects = `WITH schemas AS (SELECT oid, nspname FROM pg_namespace WHERE ${isUserSchema}),
  relations AS (SELECT c.oid, nspname, relname, relispartition FROM pg_class c JOIN schemas s ON s.oid = relnamespace
    WHERE relkind IN ('r', 'p', 'v', 'm', 'f'))
  SELECT coalesce(json_object_agg(
    concat_ws(' ', (SELECT oid FROM pg_database WHERE datname = current_database()), kind, id),
    json_build_object('kind', kind, 'parent', parent, 'name', name)), '{}')
  FROM (
    SELECT 'relation', oid::text, nspname, relname FROM relations
    UNION ALL SELECT 'column', attrelid || '.' || attnum, relname, attname FROM pg_attribute JOIN relations ON oid = attrelid
      WHERE attnum > 0 AND NOT attisdropped AND NOT relispartition
    UNION ALL SELECT 'constraint', c.oid::text, relname, conname FROM pg_constraint c JOIN relations r ON r.oid = conrelid
      WHERE contype IN ('p', 'u', 'x')
    UNION ALL SELECT 'function', p.oid::text, nspname, proname FROM pg_proc p JOIN schemas s ON s.oid = pronamespace
    UNION ALL SELECT 'type', t.oid::text, nspname, typname FROM pg_type t JOIN schemas s ON s.oid = typnamespace
      WHERE typtype IN ('e', 'd')
  ) objects (kind, id, parent, name)`;

const isInTable = ({ kind }: NamedObject): boolean => kind === 'column' || kind === 'constraint';

function withFormerNames(now: NamedObject, known: NamedObject | undefined): NamedObject {
  if (known === undefined) return now;
  const differs = ({ parent, name }: Name): boolean => name !== now.name || (!isInTable(now) && parent !== now.parent);
  const former = [{ parent: known.parent, name: known.name }, ...(known.former ?? [])].filter(differs);
  return former.length > 0 ? { ...now, former } : now;
}

/** Stores today's names, and returns the objects that have had others, by database. Throws ClusterError. */
export async function noteNames(
  state: string,
  server: Client,
  databases: string[],
): Promise<Record<string, NamedObject[]>> {
  const stored = readFields(namesFile(state)).databases;
  const known = (isRecord(stored) ? stored : {}) as Record<string, Objects>;
  const renamed: Record<string, NamedObject[]> = {};
  for (const database of databases) {
    const found: Objects = JSON.parse(await server.on(database).sql(listObjects));
    for (const [id, now] of Object.entries(found)) found[id] = withFormerNames(now, known[database]?.[id]);
    known[database] = found;
    renamed[database] = Object.values(found).filter(({ former }) => former !== undefined);
  }
  // After a failed write, the next call compares with the names before.
  quietly(() => writeJsonAtomic(namesFile(state), { v: 1, databases: known }, createDisk()));
  return renamed;
}

const precedesTable = /^(from|join|into|update|table|using|only)$/i;

interface Reference {
  /** The name before its dot. */
  qualifier: Token | undefined;
  /** The word or sign before both, and the one after them. */
  previous: string;
  next: string;
}

/** Replaces the references to `name` for which `replace` returns a text, together with their qualifiers. */
function rewrite(sql: string, name: string, replace: (reference: Reference) => string | null): string {
  const all = tokenize(sql);
  const tokens = all.filter((one) => !isBlank(one));
  const texts = new Map<Token | undefined, string>();
  for (const [at, token] of tokens.entries()) {
    if (token.name !== name) continue;
    const qualifier = tokens[at - 1]?.text === '.' ? tokens[at - 2] : undefined;
    const previous = tokens[at - (qualifier ? 3 : 1)]?.text ?? '';
    const text = replace({ qualifier, previous, next: tokens[at + 1]?.text ?? '' });
    if (text === null) continue;
    texts.set(token, text);
    if (qualifier) texts.set(qualifier, '').set(tokens[at - 1], '');
  }
  return all.map((one) => texts.get(one) ?? one.text).join('');
}

/**
 * Another table of the query may have a column of that name, so only references like the one in the error change. The
 * first text spares a table of that name. The second reaches `IS DISTINCT FROM name`.
 */
function renameInTable(sql: string, missing: Missing, object: NamedObject): string[] {
  const replace = ({ qualifier, previous, next }: Reference, sparesTables: boolean): string | null => {
    const isTable = next === '.' || (sparesTables && precedesTable.test(previous));
    if (isTable || qualifier?.name !== missing.qualifier) return null;
    return (qualifier ? `${qualifier.text}.` : '') + identifier(object.name);
  };
  return [true, false].map((sparesTables) => rewrite(sql, missing.name, (one) => replace(one, sparesTables)));
}

/** The first text spares a column that has the name of its table. The second reaches lists of tables, and aliases. */
function renameInSchema(sql: string, missing: Missing, object: NamedObject): string[] {
  const qualified = `${identifier(object.parent)}.${identifier(object.name)}`;
  const replace = ({ qualifier, previous, next }: Reference, otherwise: string | null): string | null => {
    if (object.kind === 'function') return next === '(' ? qualified : null;
    if (object.kind === 'type') return /^(:|as)$/i.test(previous) ? qualified : null;
    if (qualifier) return object.former?.some(({ parent }) => parent === qualifier.name) ? qualified : null;
    if (precedesTable.test(previous)) return qualified;
    return next === '.' ? identifier(object.name) : otherwise;
  };
  return [null, identifier(object.name)].map((otherwise) =>
    rewrite(sql, missing.name, (one) => replace(one, otherwise)),
  );
}

interface Missing {
  kind: string;
  qualifier: string | undefined;
  name: string;
}

/** Reads the object that an error of PostgreSQL misses. */
export function missingIn(error: string): Missing | null {
  const [, kind, quoted, plain] =
    /^(\w+) (?:"(.+?)"|([^\s(]+)).* (?:does not exist|not found in data type)/.exec(error) ?? [];
  const [name, qualifier] = (quoted ?? plain ?? '').replace(/\[\]$/, '').split('.').reverse();
  return kind && name ? { kind, qualifier, name } : null;
}

/** Returns the texts in which the object that `error` misses has its present name, the most likely first. Pure. */
export function followRename(sql: string, error: string, renamed: NamedObject[]): string[] {
  const missing = missingIn(error);
  if (missing === null) return [];
  const names = namesIn(sql);
  const rank = ({ parent }: NamedObject): number => Number(parent === missing.qualifier) + Number(names.has(parent));
  const texts = renamed
    .filter(({ kind }) => kind === missing.kind || (missing.kind === 'schema' && /function|type/.test(kind)))
    .filter((object) => !isInTable(object) || names.has(object.parent))
    .sort((a, b) => rank(b) - rank(a))
    .flatMap((object) =>
      (object.former ?? [])
        .filter(({ parent, name }) => (missing.kind === 'schema' ? parent : name) === missing.name)
        .flatMap(({ name }) => (isInTable(object) ? renameInTable : renameInSchema)(sql, { ...missing, name }, object)),
    );
  return [...new Set(texts)].filter((text) => text !== sql);
}
