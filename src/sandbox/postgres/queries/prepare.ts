/** Finds the recorded queries that a migration breaks. PREPARE resolves their names and types, and executes nothing. */
import { applicationName } from '../../../services/postgres.ts';
import { type Client, literal } from '../load/client.ts';
import type { RecordedQuery } from './recorded.ts';

export interface Query {
  database: string;
  text: string;
}

export type FailedQuery = Query & { error: string };

const comments = String.raw`(?:\s|--[^\n]*\n|/\*(?:[^*]|\*(?!/))*\*/)*`;
const preparable = new RegExp(`^${comments}(?:\\(|(?:SELECT|INSERT|UPDATE|DELETE|MERGE|WITH|VALUES|TABLE)\\b)`, 'i');
/** The entry of an EXECUTE has the text of its PREPARE. */
const ownPrepare = new RegExp(`^${comments}PREPARE\\b.*?\\bAS\\b`, 'is');
const typedConstant = /\b(interval|date|uuid|jsonb?|time(?:stamp)?(?:tz| with(?:out)? time zone)?)\s+\$\d+/gi;

/** The module turns every constant into a parameter, also where SQL allows none or cannot infer its type. */
const withoutParameters = (text: string): string =>
  text
    .replace(typedConstant, 'NULL::$1')
    .replace(/\bextract\s*\(\s*\$\d+/gi, 'extract(epoch')
    .replace(/(?<![\w$])\$\d+/g, 'NULL');

/**
 * Each attempt ends with an exception, which frees its locks. Viewers see the errors, and those outside the classes
 * for syntax and names may quote values.
 */
const prepareScript = (texts: string[]): string => `SET claudecluster.texts = ${literal(JSON.stringify(texts))};
  DO $$
  DECLARE
    one text;
    errors text[] := '{}';
  BEGIN
    FOR one IN SELECT json_array_elements_text(current_setting('claudecluster.texts')::json) LOOP
      BEGIN
        EXECUTE 'PREPARE rehearsed AS ' || one;
        DEALLOCATE rehearsed;
        RAISE SQLSTATE 'CC001';
      EXCEPTION WHEN OTHERS THEN
        errors := errors || CASE
          WHEN SQLSTATE = 'CC001' THEN ''
          WHEN SQLSTATE ~ '^(42|3F)' THEN SQLERRM
          ELSE 'SQLSTATE ' || SQLSTATE END;
      END;
    END LOOP;
    PERFORM set_config('claudecluster.errors', to_json(errors)::text, false);
  END $$;
  SHOW claudecluster.errors;`;

/** Only a login gives a session the search path of the role and of its database. */
const login = `user=${applicationName} client_encoding=UTF8 options='-c statement_timeout=0 -c default_transaction_read_only=on'`;

/** Returns each query with its error, or with ''. Throws ClusterError. */
async function prepareEach(server: Client, queries: Query[]): Promise<FailedQuery[]> {
  const open: string[] = JSON.parse(
    await server.sql(`SELECT to_json(ARRAY(SELECT datname FROM pg_database
      WHERE datallowconn AND has_database_privilege('${applicationName}', oid, 'CONNECT')))`),
  );
  const results: FailedQuery[][] = [];
  for (const database of new Set(queries.map((one) => one.database))) {
    const texts = queries.filter((one) => one.database === database).map(({ text }) => text);
    const psql = ['psql', '--no-psqlrc', '-qAt', '--set=ON_ERROR_STOP=1', login];
    const errors: string[] = open.includes(database)
      ? JSON.parse(await server.on(database).run(psql, { input: prepareScript(texts) }))
      : [];
    const closed = `${applicationName} cannot connect to the database ${database}`;
    results.push(texts.map((text, at) => ({ database, text, error: errors[at] ?? closed })));
  }
  return results.flat();
}

/**
 * Before the migration: returns the queries that PostgreSQL accepts, and how many were recorded. BEGIN and other
 * utility statements are no queries. Throws ClusterError.
 */
export async function findPreparable(
  server: Client,
  recorded: RecordedQuery[],
): Promise<{ queries: Query[]; total: number }> {
  const lost = recorded.filter(({ text }) => text === null);
  const readable = recorded
    .map(({ database, text }) => ({ database, text: (text ?? '').replace(ownPrepare, '') }))
    .filter(({ text }) => preparable.test(text));
  const first = await prepareEach(server, readable);
  const refused = first.filter(({ error }) => error !== '');
  const second = await prepareEach(
    server,
    refused.map(({ database, text }) => ({ database, text: withoutParameters(text) })),
  );
  return { queries: [...first, ...second].filter(({ error }) => error === ''), total: readable.length + lost.length };
}

/** After the migration. Throws ClusterError. */
export const findFailing = async (server: Client, queries: Query[]): Promise<FailedQuery[]> =>
  (await prepareEach(server, queries)).filter(({ error }) => error !== '');
