/** Reads names in SQL without parsing it. Pure. */

export interface Token {
  text: string;
  /** Of an identifier or a keyword, as PostgreSQL reads it. */
  name?: string;
}

const word = String.raw`[\p{L}_][\p{L}\p{N}_$]*`;
const quoted = '"(?:[^"]|"")+"';
const token = new RegExp(String.raw`--[^\n]*|/\*.*?\*/|'(?:[^']|'')*'|\$\d+|(${quoted}|${word})|\s+|.`, 'gsu');

const nameOf = (text: string): string =>
  text.startsWith('"') ? text.slice(1, -1).replaceAll('""', '"') : text.replace(/[A-Z]/g, (one) => one.toLowerCase());

/** Their texts add up to `sql`. */
export const tokenize = (sql: string): Token[] =>
  [...sql.matchAll(token)].map(([text, name]) => (name === undefined ? { text } : { text, name: nameOf(name) }));

export const isBlank = ({ text }: Token): boolean => /^(\s|--|\/\*)/.test(text);

/** It includes the words in strings, because a function may execute those. */
export function namesIn(sql: string): Set<string> {
  const namesOf = ({ text, name }: Token): string[] => {
    if (name !== undefined) return [name];
    return text.length > 2 && text.startsWith("'") ? [text.slice(1, -1), ...namesIn(text.slice(1, -1))] : [];
  };
  return new Set(tokenize(sql).flatMap(namesOf));
}

/** Whether a `*` stands for columns, unlike that of `count(*)` or of a product. */
export const hasStar = (sql: string): boolean =>
  tokenize(sql)
    .filter((one) => !isBlank(one))
    .some(
      ({ text }, at, all) => text === '*' && /^([.,]|select|distinct|all|returning)$/i.test(all[at - 1]?.text ?? ''),
    );

/** `replace` gets the number of each parameter, from 1. */
export const replaceParameters = (sql: string, replace: (number: number) => string): string =>
  tokenize(sql)
    .map(({ text }) => (/^\$\d/.test(text) ? replace(Number(text.slice(1))) : text))
    .join('');

/** The columns of `SET a = …, b = …`. */
export function assignedNames(sql: string): Set<string> {
  const tokens = tokenize(sql).filter((one) => !isBlank(one));
  const isAssigned = (at: number): boolean =>
    /^(,|set)$/i.test(tokens[at - 1]?.text ?? '') && tokens[at + 1]?.text === '=';
  return new Set(tokens.flatMap(({ name }, at) => (name !== undefined && isAssigned(at) ? name : [])));
}

/** A write returns only what its RETURNING names. Any other query may return any column. */
export function mayReturn(sql: string, column: string): boolean {
  const tokens = tokenize(sql).filter((one) => !isBlank(one));
  if (!/^(insert|update|delete)$/.test(tokens[0]?.name ?? '')) return true;
  const at = tokens.findIndex(({ name }) => name === 'returning');
  return at >= 0 && tokens.slice(at).some(({ text, name }) => text === '*' || name === column);
}
