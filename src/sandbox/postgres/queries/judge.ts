/**
 * Judges a migration by the running release's queries, on a copy of the database (design/snapshots.md).
 *
 *   recorded.ts  takes the queries from pg_stat_statements
 *   renames.ts   gives their texts today's names
 *   prepare.ts   plans them; a text that no longer plans *fails*
 *   schema.ts    reads the schema before and after
 *   changes.ts   finds the changes that a text cannot show
 *   usage.ts     says which queries such a change affects; they get a *warning*
 *   merged.ts    adds the queries on other tables that PostgreSQL 18 records under the same text
 *   decide.ts    lets an affected query fail if it must with any constants, by proofs.ts and function-code.ts
 */
import type { WarningKind } from '../../../ports/rehearsal.ts';
import { applicationName } from '../../../services/postgres.ts';
import type { Client } from '../load/client.ts';
import { type Change, findChanges } from './changes.ts';
import { decide, missesDropped } from './decide.ts';
import { type ColumnNumbers, createMergedFinder, findLostPrivileges } from './merged.ts';
import { type Attempt, planEach, resolveEach } from './prepare.ts';
import type { Recorded } from './recorded.ts';
import { followRename, missingIn, type NamedObject } from './renames.ts';
import { readSchema, type Schema } from './schema.ts';
import { replaceParameters } from './sql-text.ts';
import { createUsageFinder, type Evidence, type Usage } from './usage.ts';

export interface Judgement {
  total: number;
  unprepared: number;
  failures: { text: string; error: string }[];
  warnings: Warning[];
}

interface Warning {
  kind: WarningKind;
  object: string;
  /** The affected queries that do not fail anyway. */
  texts: string[];
  /** Those of them that are affected only through a query on another table, which may share their record. */
  merged: string[];
}

/** A query before the migration. */
interface Query {
  /** With today's names. */
  text: string;
  /** The form of it that PostgreSQL got. */
  tried: string;
  attempt: Attempt;
}

interface Examined {
  database: Client;
  schema: Schema;
  queries: (Query & { evidence: Evidence; usage: Usage })[];
  findUsage(evidence: Evidence): Usage;
}

const comments = String.raw`(?:\s|--[^\n]*\n|/\*(?:[^*]|\*(?!/))*\*/)*`;
const preparable = new RegExp(`^${comments}(?:\\(|(?:SELECT|INSERT|UPDATE|DELETE|MERGE|WITH|VALUES|TABLE)\\b)`, 'i');
/** The entry of an EXECUTE has the text of its PREPARE. */
const ownPrepare = new RegExp(`^${comments}PREPARE\\b.*?\\bAS\\b`, 'is');
const typedConstant = /\b(interval|date|uuid|jsonb?|time(?:stamp)?(?:tz| with(?:out)? time zone)?)\s+\$\d+/gi;
/** The number of renames that one text can follow, and of its variants in each step. */
const renameLimits = { steps: 50, variants: 8 };

/** The module turns every constant into a parameter, also where SQL allows none or cannot infer its type. */
const withoutParameters = (text: string): string =>
  replaceParameters(
    text.replace(typedConstant, 'NULL::$1').replace(/\bextract\s*\(\s*\$\d+/gi, 'extract(epoch'),
    () => 'NULL',
  );

const isPrepared = ({ attempt }: Query): boolean => attempt.reached !== 'nothing';

async function tryTexts(database: Client, texts: string[]): Promise<Query[]> {
  const plan = async (queries: Omit<Query, 'attempt'>[]): Promise<Query[]> => {
    const attempts = await planEach(
      database,
      queries.map(({ tried }) => tried),
    );
    return queries.map((one, at) => ({ ...one, attempt: attempts[at] as Attempt }));
  };
  const first = await plan(texts.map((text) => ({ text, tried: text })));
  const refused = first.filter((one) => !isPrepared(one));
  const second = await plan(refused.map(({ text }) => ({ text, tried: withoutParameters(text) })));
  const retried = new Map(second.map((one) => [one.text, one]));
  return first.map((one) => retried.get(one.text) ?? one);
}

/** Each error names one missing object, so a text with several former names takes several steps. */
async function followRenames(database: Client, queries: Query[], renamed: NamedObject[]): Promise<Query[]> {
  const variantsOf = ({ text, attempt }: Query): string[] =>
    attempt.reached === 'nothing' ? followRename(text, attempt.error, renamed) : [];
  const result = [...queries];
  let open = queries.map((query, at) => ({ at, texts: variantsOf(query) }));
  for (let step = 0; step < renameLimits.steps && open.length > 0; step += 1) {
    const tried = await tryTexts(
      database,
      open.flatMap(({ texts }) => texts),
    );
    open = open.flatMap(({ at, texts }) => {
      const variants = tried.splice(0, texts.length);
      const prepared = variants.find(isPrepared);
      if (prepared) result[at] = prepared;
      const next = prepared ? [] : [...new Set(variants.flatMap(variantsOf))].slice(0, renameLimits.variants);
      return next.length > 0 ? { at, texts: next } : [];
    });
  }
  return result;
}

async function examine(database: Client, texts: string[], renamed: NamedObject[]): Promise<Examined> {
  const schema = await readSchema(database);
  const queries = await followRenames(database, await tryTexts(database, texts), renamed);
  const prepared = queries.flatMap(({ tried, attempt }) =>
    attempt.reached === 'nothing' ? [] : { text: tried, parameters: attempt.parameters },
  );
  const resolved = await resolveEach(database, prepared);
  const dependenciesOf = new Map(prepared.map(({ text }, at) => [text, resolved[at]]));
  const findUsage = createUsageFinder(schema, renamed);
  const withUsage = (query: Query): Examined['queries'][number] => {
    const { text, tried, attempt } = query;
    const writes = attempt.reached === 'planned' ? attempt.writes : null;
    const evidence = { text, dependencies: dependenciesOf.get(tried) ?? null, writes };
    return { ...query, evidence, usage: findUsage(evidence) };
  };
  return { database, schema, queries: queries.map(withUsage), findUsage };
}

function errorOf(before: Attempt, now: Attempt, isDropped: (error: string) => boolean): string | null {
  if (now.reached === 'planned') return null;
  // A text that already missed an object may be meant for another search path.
  if (before.reached === 'nothing') return missingIn(before.error) === null && isDropped(now.error) ? now.error : null;
  // A text may not plan even before the migration, if ON CONFLICT needs a constant to match a partial index.
  return now.reached === before.reached ? null : now.error;
}

/** Returns the changes that affect each query only through the queries that may share its record, by its text. */
function findMerged(
  examined: Examined,
  after: Schema,
  changes: Change[],
  numbers: ColumnNumbers,
): Map<string, Change[]> {
  const { schema, queries, findUsage } = examined;
  const possible = [...changes, ...findLostPrivileges(schema, after)];
  const findOthers = createMergedFinder(schema, numbers, possible, findUsage);
  return new Map(
    queries.map(({ text, evidence, usage }) => {
      const others = findOthers(evidence);
      return [text, possible.filter(({ affects }) => !affects(usage) && others.some(affects))];
    }),
  );
}

/** `queries` are those that do not fail. */
async function findWarnings(
  database: Client,
  queries: Examined['queries'],
  changes: Change[],
  mergedChanges: Map<string, Change[]>,
): Promise<Warning[]> {
  const prefix = database.database === applicationName ? '' : `${database.database}:`;
  const warnings = new Map<string, Warning>();
  for (const change of new Set([...changes, ...[...mergedChanges.values()].flat()])) {
    const { kind, object, affects, probe } = change;
    const own = queries.filter(({ usage }) => changes.includes(change) && affects(usage)).map(({ text }) => text);
    const merged = queries.map(({ text }) => text).filter((text) => mergedChanges.get(text)?.includes(change));
    // A probe that fails proves nothing.
    if (own.length + merged.length === 0 || (probe && (await database.sql(probe).catch(() => '')) === 'f')) continue;
    const known = warnings.get(`${kind} ${object}`) ?? { texts: [], merged: [] };
    const texts = [...new Set([...known.texts, ...own, ...merged])];
    warnings.set(`${kind} ${object}`, { kind, object: prefix + object, texts, merged: [...known.merged, ...merged] });
  }
  return [...warnings.values()];
}

async function compare(
  examined: Examined,
  numbers: ColumnNumbers | undefined,
): Promise<Pick<Judgement, 'failures' | 'warnings'>> {
  const { database, schema, queries } = examined;
  const after = await readSchema(database);
  const changes = findChanges(schema, after);
  const attempts = await planEach(
    database,
    queries.map(({ tried }) => tried),
  );
  const planned = queries.map((query, at) => {
    const now = attempts[at] as Attempt;
    return { ...query, now, error: errorOf(query.attempt, now, (error) => missesDropped(error, schema, after)) };
  });
  const suspects = planned
    .filter(isPrepared)
    .filter(({ error, usage }) => error === null && changes.some(({ affects }) => affects(usage)))
    .map(({ text, tried, evidence, now }) => ({
      text,
      dependencies: evidence.dependencies ?? [],
      attempt: now,
      hasNulls: tried !== text,
    }));
  const decided = await decide(database, schema, after, suspects);
  const failures = planned.flatMap((query) => {
    const error = query.error ?? decided.get(query.text);
    return error === undefined ? [] : { text: query.text, error };
  });

  const failing = new Set(failures.map(({ text }) => text));
  const others = queries.filter(({ text }) => !failing.has(text));
  const merged = numbers ? findMerged(examined, after, changes, numbers) : new Map();
  return { failures, warnings: await findWarnings(database, others, changes, merged) };
}

const openDatabases = async (server: Client): Promise<string[]> =>
  JSON.parse(
    await server.sql(`SELECT to_json(ARRAY(SELECT datname FROM pg_database
      WHERE datallowconn AND has_database_privilege('${applicationName}', oid, 'CONNECT')))`),
  );

/**
 * Call it before the migration, and the function that it returns afterwards. BEGIN and other utility statements are no
 * queries. Both throw ClusterError.
 */
export async function beginJudging(server: Client, recorded: Recorded): Promise<() => Promise<Judgement>> {
  const lost = recorded.queries.filter(({ text }) => text === null);
  const readable = recorded.queries
    .map(({ database, text }) => ({ database, text: (text ?? '').replace(ownPrepare, '') }))
    .filter(({ text }) => preparable.test(text));
  const examined: Examined[] = [];
  for (const name of await openDatabases(server)) {
    const texts = readable.filter(({ database }) => database === name).map(({ text }) => text);
    if (texts.length > 0) examined.push(await examine(server.on(name), texts, recorded.renamed[name] ?? []));
  }
  const total = readable.length + lost.length;
  const unprepared = total - examined.flatMap(({ queries }) => queries.filter(isPrepared)).length;

  return async () => {
    const open = await openDatabases(server);
    const judgement: Judgement = { total, unprepared, failures: [], warnings: [] };
    for (const one of examined) {
      const name = one.database.database;
      if (open.includes(name)) {
        const { failures, warnings } = await compare(one, recorded.columnNumbers[name]);
        const failing = new Set(failures.map(({ text }) => text));
        judgement.unprepared -= one.queries.filter((query) => !isPrepared(query) && failing.has(query.text)).length;
        judgement.failures.push(...failures);
        judgement.warnings.push(...warnings);
      } else {
        const error = `${applicationName} cannot connect to the database ${name}`;
        judgement.failures.push(...one.queries.filter(isPrepared).map(({ text }) => ({ text, error })));
      }
    }
    return judgement;
  };
}
