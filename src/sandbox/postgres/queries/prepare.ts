/** Lets PostgreSQL resolve and plan recorded texts as the application's role. It executes none of them. */
import { applicationName } from '../../../services/postgres.ts';
import { type Client, literal } from '../load/client.ts';
import { type Dependency, dependenciesOf, type Operation } from './schema.ts';
import { replaceParameters } from './sql-text.ts';

export interface Write {
  relation: string;
  operation: Operation;
  /** Of an INSERT: the expression of each column in the order of their numbers, with the defaults filled in. */
  values?: string[];
  /** It has ON CONFLICT. */
  handlesConflicts?: boolean;
  /** A MERGE counts as each operation. */
  isMerge?: boolean;
}

/** How far PostgreSQL got with a text. `parameters` are types. */
export type Attempt =
  | { reached: 'nothing'; error: string }
  | { reached: 'prepared'; error: string; parameters: string[] }
  | { reached: 'planned'; parameters: string[]; writes: Write[] };

/**
 * Runs `statements` for each text, as `one`. They fill `result`. Each round ends with an exception, which undoes it and
 * frees its locks. Viewers see the errors, and those outside the classes for syntax and names may quote values.
 */
const forEachText = (texts: string[], statements: string): string => `
  SET claudecluster.texts = ${literal(JSON.stringify(texts))};
  DO $$
  DECLARE
    one text;
    arguments text;
    plan jsonb;
    result jsonb;
    results jsonb[] := '{}';
  BEGIN
    FOR one IN SELECT json_array_elements_text(current_setting('claudecluster.texts')::json) LOOP
      result := '{}';
      BEGIN
        ${statements}
        RAISE SQLSTATE 'CC001';
      EXCEPTION WHEN OTHERS THEN
        results := array_append(results, result || jsonb_build_object('error', CASE
          WHEN SQLSTATE = 'CC001' THEN ''
          WHEN SQLSTATE ~ '^(42|3F)' THEN SQLERRM
          ELSE 'SQLSTATE ' || SQLSTATE END));
      END;
    END LOOP;
    PERFORM set_config('claudecluster.results', to_json(results)::text, false);
  END $$;
  SHOW claudecluster.results;`;

/**
 * A generic plan ignores the arguments, so NULLs do. An element of a missing array is a NULL that no domain refuses.
 * Planning finds the index of ON CONFLICT, and EXPLAIN also checks privileges.
 */
const planOne = `EXECUTE 'DEALLOCATE ALL';
  EXECUTE 'PREPARE rehearsed AS ' || one;
  SELECT jsonb_build_object('parameters', coalesce(jsonb_agg(format_type(type, -1) ORDER BY at), '[]')),
      '(' || string_agg(CASE typtype WHEN 'd' THEN format('(NULL::%s[])[1]', type) ELSE 'NULL' END, ', ' ORDER BY at) || ')'
    INTO result, arguments
    FROM pg_prepared_statements, unnest(parameter_types) WITH ORDINALITY given (type, at) JOIN pg_type ON oid = type;
  EXECUTE concat('EXPLAIN (VERBOSE, COSTS OFF, FORMAT JSON) EXECUTE rehearsed ', arguments) INTO plan;
  result := result || jsonb_build_object('modified', ARRAY(
    SELECT node - 'Plans' - 'Output' || jsonb_build_object('Values',
      jsonb_path_query_first(node, '$ ? (@.Operation == "Insert").Plans[*] ? (@."Parent Relationship" == "Outer").Output'))
    FROM jsonb_path_query(plan, 'strict $.** ? (@."Node Type" == "ModifyTable")') node));`;

/** PostgreSQL stores what the body of such a function uses, with every `*` expanded. Nothing calls the function. */
const resolveOne = `EXECUTE E'CREATE FUNCTION pg_temp.rehearsed() RETURNS void BEGIN ATOMIC\\n' || one || E'\\n; END';
  result := jsonb_build_object('dependencies', ${dependenciesOf('pg_proc', "to_regprocedure('pg_temp.rehearsed()')")});`;

/** Only a login gives a session the search path of the role and of its database. */
async function runAsApplication<Result>(database: Client, script: string, readOnly: 'on' | 'off'): Promise<Result[]> {
  const settings = ['statement_timeout=0', 'jit=off', 'plan_cache_mode=force_generic_plan'];
  const options = [...settings, `default_transaction_read_only=${readOnly}`].map((one) => `-c ${one}`).join(' ');
  const login = `user=${applicationName} client_encoding=UTF8 options='${options}'`;
  const psql = ['psql', '--no-psqlrc', '-qAt', '--set=ON_ERROR_STOP=1', login];
  return JSON.parse(await database.run(psql, { input: script }));
}

interface ModifyNode {
  Operation: string;
  Schema: string;
  'Relation Name': string;
  'Conflict Resolution'?: string;
  Values: string[] | null;
}

function writesOf(node: ModifyNode): Write[] {
  const relation = node.Schema === 'public' ? node['Relation Name'] : `${node.Schema}.${node['Relation Name']}`;
  const done = [node.Operation.toLowerCase(), node['Conflict Resolution']?.toLowerCase()];
  return (['insert', 'update', 'delete'] as const)
    .filter((operation) => done.includes(operation) || done.includes('merge'))
    .map((operation) => ({
      relation,
      operation,
      ...(operation === 'insert' && node.Values && { values: node.Values }),
      handlesConflicts: node['Conflict Resolution'] !== undefined,
      isMerge: done.includes('merge'),
    }));
}

/** Returns one attempt for each text. The session is read-only, because a planner may call functions. Throws ClusterError. */
export async function planEach(database: Client, texts: string[]): Promise<Attempt[]> {
  if (texts.length === 0) return [];
  type Result = { error: string; parameters?: string[]; modified?: ModifyNode[] };
  const results = await runAsApplication<Result>(database, forEachText(texts, planOne), 'on');
  return results.map(({ error, parameters, modified }): Attempt => {
    if (parameters === undefined) return { reached: 'nothing', error };
    if (modified === undefined) return { reached: 'prepared', error, parameters };
    return { reached: 'planned', parameters, writes: modified.flatMap(writesOf) };
  });
}

/** Runs each of our own scripts and undoes it. Returns whether a constraint has refused it. Throws ClusterError. */
export async function violatesConstraint(database: Client, scripts: string[]): Promise<boolean[]> {
  if (scripts.length === 0) return [];
  const results = await runAsApplication<{ error: string }>(database, forEachText(scripts, 'EXECUTE one;'), 'off');
  return results.map(({ error }) => error.startsWith('SQLSTATE 23'));
}

/** Returns what each query uses, or null if PostgreSQL does not say. Throws ClusterError. */
export async function resolveEach(
  database: Client,
  queries: { text: string; parameters: string[] }[],
): Promise<(Dependency[] | null)[]> {
  if (queries.length === 0) return [];
  // A function has at most 100 parameters.
  const texts = queries.map(({ text, parameters }) => replaceParameters(text, (at) => `(NULL::${parameters[at - 1]})`));
  const results = await runAsApplication<{ dependencies?: Dependency[] }>(
    database,
    forEachText(texts, resolveOne),
    'off',
  );
  return results.map(({ dependencies }) => dependencies ?? null);
}
