/**
 * Creates a database that sorts text like the one of a dump. It uses ICU, which comes with PostgreSQL. A locale of the C
 * library would have to exist on every host that restores a snapshot.
 */
import { ClusterError } from '../../../errors.ts';
import { applicationName } from '../../../services/postgres.ts';
import { type Client, literal } from '../load/client.ts';

export interface SortOrder {
  /** An ICU locale, or C for the order of code points. */
  sortOrder: string;
  notes: string[];
}

/** Like glibc, this skips spaces, punctuation and symbols: "Dean" precedes "de la Cruz". */
const likeGlibc = '-u-ka-shifted-kv-symbol';
const byCodePoint = 'Text now sorts by code point, so "Zoe" precedes "adam"';
const scripts: Record<string, string> = { latin: 'Latn', cyrillic: 'Cyrl' };

const otherOrder = (locale: string, why: string, instead: string): ClusterError =>
  new ClusterError('verify-failed', `this host cannot keep the sort order ${locale} (${why})`, {
    next: `--skip-failed imports the dump, and ${instead}`,
  });

/** Returns the options of the script's CREATE DATABASE, such as LC_COLLATE, by name. */
function optionsIn(script: string): Record<string, string> {
  const clauses = /^CREATE DATABASE .* WITH TEMPLATE = template0((?:[^';]|'[^']*')*);/m.exec(script)?.[1] ?? '';
  const options = [...clauses.matchAll(/(\w+) = +(?:(?:E?'((?:[^']|'')*)')|(\w+))/g)];
  return Object.fromEntries(options.map(([, name, quoted, word]) => [name, quoted?.replaceAll("''", "'") ?? word]));
}

/** Translates a name such as en_US.UTF-8 or English_United States.1252. Returns '' if ICU lacks the language. */
async function icuLocaleFor(server: Client, locale: string): Promise<string> {
  const [, language = '', region, modifier = ''] = /^([^_.@]*)(?:_([^.@]*))?[^@]*(?:@(.*))?/.exec(locale) ?? [];
  const known = await server.sql(`SELECT replace(collname, '-x-icu', '') FROM pg_collation WHERE collprovider = 'i'
    AND (collname = ${literal(`${language}-x-icu`)} OR obj_description(oid, 'pg_collation') = ${literal(language)}) LIMIT 1`);
  const isFromUnix = known === language && region !== undefined;
  return isFromUnix ? [language, scripts[modifier], region].filter(Boolean).join('-') + likeGlibc : known;
}

/**
 * Throws ClusterError.
 * @param script creates the dumped database, if the dump describes it
 * @param skipFailed accepts another order if this host cannot provide that one
 */
export async function createSortedDatabase(
  server: Client,
  name: string,
  script: string,
  skipFailed: boolean,
): Promise<SortOrder> {
  const create = `CREATE DATABASE ${name} OWNER ${applicationName} TEMPLATE template0`;
  const createWithoutIcu = async (...notes: string[]): Promise<SortOrder> => {
    await server.sql(create);
    return { sortOrder: 'C', notes };
  };
  const options = optionsIn(script);
  const locale = options.ICU_LOCALE ?? options.LC_COLLATE ?? options.LOCALE;
  if (locale === undefined)
    return createWithoutIcu(
      `The dump does not record its sort order. ${byCodePoint}. To keep the order, import the output of \`pg_dump --create\`.`,
    );
  if (options.LOCALE_PROVIDER === 'builtin' || /^(C|POSIX)(\.|$)/.test(locale)) return createWithoutIcu();

  const isIcu = options.LOCALE_PROVIDER === 'icu';
  const sortOrder = isIcu ? locale : await icuLocaleFor(server, locale);
  const rules = options.ICU_RULES && server.major >= 16 ? `ICU_RULES ${literal(options.ICU_RULES)}` : '';
  if (options.ICU_RULES && !rules && !skipFailed)
    throw otherOrder(locale, 'its ICU_RULES need PostgreSQL 16', 'sorts without those rules');
  const [error] = sortOrder
    ? await server.attempt(`${create} LOCALE_PROVIDER icu ICU_LOCALE ${literal(sortOrder)} ${rules}`)
    : ['ICU has no such language'];
  if (error !== undefined && !skipFailed) throw otherOrder(locale, error, 'sorts text by code point');
  if (error !== undefined)
    return createWithoutIcu(
      `This host cannot keep the sort order ${locale} (${error}). ${byCodePoint}, unless you give its column a collation.`,
    );

  const notes: string[] = [];
  if (!isIcu)
    notes.push(`ICU now provides the sort order ${locale}. Texts that differ only in punctuation may swap places.`);
  if (options.ICU_RULES && !rules)
    notes.push(`Text sorts as in ${locale}, but without the dump's ICU_RULES, which need PostgreSQL 16.`);
  return { sortOrder, notes };
}
