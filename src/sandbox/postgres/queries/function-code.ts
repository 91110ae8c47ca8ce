/** Finds the statements that every call of a function runs, and makes them texts that PostgreSQL can plan. Pure. */
import type { Routine } from './schema.ts';
import { isBlank, type Token, tokenize } from './sql-text.ts';

export interface CertainCode {
  statements: string[];
  /** The function raises an error after them. */
  raises: boolean;
}

const queryWords = ['select', 'insert', 'update', 'delete', 'with'];
const messageLevels = ['debug', 'log', 'info', 'notice', 'warning'];
/** The clause of PL/pgSQL that stores a result. */
const intoVariables = /(?<!\binsert\s+)\binto\s+(?:strict\s+)?[\w."]+(?:\s*,\s*[\w."]+)*/i;
const assignment = /^([\w."]+)\s*:?=(.*)$/s;

const wordsOf = (sql: string): Token[] => tokenize(sql).filter((one) => !isBlank(one));

/** Without their comments. */
function splitStatements(body: string): string[] {
  const statements = [''];
  for (const token of tokenize(body)) {
    if (token.text === ';') statements.push('');
    else statements[statements.length - 1] += isBlank(token) ? ' ' : token.text;
  }
  return statements.map((one) => one.trim()).filter(Boolean);
}

/** Each use of a variable becomes a parameter, so that the plan knows nothing about its value. */
function withParameters(sql: string, variables: Set<string>, rowType: string | null): string {
  let count = 0;
  const replace = ({ text, name = '' }: Token, at: number, all: Token[]): string => {
    if (all[at - 1]?.text === '.' || all[at + 1]?.text === '(') return text;
    if (rowType !== null && (name === 'new' || name === 'old')) return `($${++count}::${rowType})`;
    return variables.has(name) || name.startsWith('tg_') || /^\$\d/.test(text) ? `$${++count}` : text;
  };
  return tokenize(sql).map(replace).join('');
}

/** Returns what a statement asks the database, and whether the next one surely follows. */
function readStatement(statement: string): { query: string | null; continues: boolean } {
  const [first = '', second = ''] = wordsOf(statement).map(({ name }) => name);
  const rest = statement.slice(first.length).trim();
  if (queryWords.includes(first)) return { query: statement.replace(intoVariables, ''), continues: true };
  if (first === 'perform') return { query: `SELECT ${rest}`, continues: true };
  if (first === 'raise') return { query: null, continues: messageLevels.includes(second) };
  if (first === 'if') return { query: `SELECT ${rest.split(/\bthen\b/i)[0]}`, continues: false };
  if (first === 'return' && second === 'query') return { query: rest.slice(second.length), continues: true };
  if (first === 'return') return { query: `SELECT ${rest}`, continues: false };
  const [, target, value] = assignment.exec(statement) ?? [];
  return target ? { query: `SELECT ${target}, ${value}`, continues: true } : { query: null, continues: false };
}

/**
 * It reads up to the first branch or loop, and nothing of a function that catches errors.
 * @param rowType the table of a trigger, in SQL
 */
export function findCertainCode({ body, isReadable, argumentNames }: Routine, rowType: string | null): CertainCode {
  const code: CertainCode = { statements: [], raises: false };
  if (!isReadable || /\bexception\s+when\b/i.test(body)) return code;
  const all = splitStatements(body);
  const isDeclaration = wordsOf(body)[0]?.name === 'declare';
  const bodyAt = isDeclaration ? all.findIndex((one) => /^begin\b/i.test(one)) : 0;
  if (bodyAt < 0) return code;
  const declared = all.slice(0, bodyAt).flatMap((one) => wordsOf(one.replace(/^declare\b/i, ''))[0]?.name ?? []);
  const variables = new Set([...argumentNames, ...declared, 'found']);

  for (const statement of all.slice(bodyAt).map((one) => one.replace(/^begin\s+(atomic\s+)?/i, ''))) {
    const { query, continues } = readStatement(statement);
    if (query !== null) code.statements.push(withParameters(query, variables, rowType));
    if (!continues) return { ...code, raises: /^raise\b/i.test(statement) };
  }
  return code;
}
