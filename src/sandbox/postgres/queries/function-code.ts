/** Finds the statements that every call of a function runs, and makes them texts that PostgreSQL can plan. Pure. */
import type { Operation, Routine } from './schema.ts';
import { isBlank, type Token, tokenize } from './sql-text.ts';

export interface CertainCode {
  statements: string[];
  /** The function raises an error after them. */
  raises: boolean;
}

/** The event for which a trigger's function runs. */
export interface Firing {
  /** The table, in SQL. */
  rowType: string;
  operation: Operation;
}

const queryWords = ['select', 'insert', 'update', 'delete', 'with'];
const messageLevels = ['debug', 'log', 'info', 'notice', 'warning'];
/** The clause of PL/pgSQL that stores a result. */
const intoVariables = /(?<!\binsert\s+)\binto\s+(?:strict\s+)?[\w."]+(?:\s*,\s*[\w."]+)*/i;
const assignment = /^([\w."]+)\s*:?=(.*)$/s;

/** The words that begin a branch, and the statement that follows them without a semicolon. */
const branch = /^((?:if|elsif|elseif)\b.*?\bthen|else)\b\s*(.*)$/is;
const testsOperation = /^\(?\s*tg_op\s*=\s*'(\w+)'\s*\)?$/i;
/** We cannot tell where a branch with such a statement ends. */
const beginsBlock = /^((begin|declare|case|loop|for|foreach|while)\b|<<)/i;

const wordsOf = (sql: string): Token[] => tokenize(sql).filter((one) => !isBlank(one));

function splitBranches(statement: string): string[] {
  const [, opening, rest = ''] = branch.exec(statement) ?? [];
  return opening === undefined ? [statement] : [opening, ...splitBranches(rest)].filter(Boolean);
}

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
  if (first === 'null') return { query: null, continues: true };
  if (first === 'return' && second === 'query') return { query: rest.slice(second.length), continues: true };
  if (first === 'return') return { query: `SELECT ${rest}`, continues: false };
  const [, target, value] = assignment.exec(statement) ?? [];
  return target ? { query: `SELECT ${target}, ${value}`, continues: true } : { query: null, continues: false };
}

/** In an IF: this branch runs, a later one may, an earlier one has run, or it depends on the data. */
type Branch = 'runs' | 'skipped' | 'over' | 'unknown';

/** @param condition null for ELSE */
function enterBranch(previous: Branch, condition: string | null, operation: Operation | undefined): Branch {
  if (previous !== 'skipped') return previous === 'runs' ? 'over' : previous;
  if (condition === null) return 'runs';
  const tested = testsOperation.exec(condition)?.[1]?.toLowerCase();
  if (tested === undefined || operation === undefined) return 'unknown';
  return tested === operation ? 'runs' : 'skipped';
}

/** Returns the statements that run whatever the data is. A condition becomes a PERFORM. */
function certainStatements(statements: string[], operation: Operation | undefined): string[] {
  const certain: string[] = [];
  const open: Branch[] = [];
  const isReached = (): boolean => open.every((one) => one === 'runs');
  for (const statement of statements) {
    const [, word, condition = null] = /^(if|elsif|elseif|else)\b(?:\s*(.*?)\s*then)?$/is.exec(statement) ?? [];
    // We have taken the THEN of a CASE for the end of this condition.
    if (/\bcase\b/i.test(condition ?? '')) break;
    if (word !== undefined) {
      const first = isReached() ? 'skipped' : 'over';
      const previous = word.toLowerCase() === 'if' ? first : (open.pop() ?? 'unknown');
      if (previous === 'skipped' && condition !== null) certain.push(`PERFORM ${condition}`);
      open.push(enterBranch(previous, condition, operation));
    } else if (/^end\s+if$/i.test(statement)) open.pop();
    else if (isReached()) certain.push(statement);
    else if (beginsBlock.test(statement) || (open.includes('unknown') && /^return\b/i.test(statement))) break;
  }
  return certain;
}

/** It reads no loop, no branch that depends on data, and nothing of a function that catches errors. */
export function findCertainCode({ body, isReadable, argumentNames }: Routine, firing: Firing | null): CertainCode {
  const code: CertainCode = { statements: [], raises: false };
  if (!isReadable || /\bexception\s+when\b/i.test(body)) return code;
  const all = splitStatements(body);
  const isDeclaration = wordsOf(body)[0]?.name === 'declare';
  const bodyAt = isDeclaration ? all.findIndex((one) => /^begin\b/i.test(one)) : 0;
  if (bodyAt < 0) return code;
  const declared = all.slice(0, bodyAt).flatMap((one) => wordsOf(one.replace(/^declare\b/i, ''))[0]?.name ?? []);
  const variables = new Set([...argumentNames, ...declared, 'found']);
  const [first = '', ...others] = all.slice(bodyAt);
  const statements = [first.replace(/^begin\s+(atomic\s+)?/i, ''), ...others].flatMap(splitBranches);

  for (const statement of certainStatements(statements, firing?.operation)) {
    const { query, continues } = readStatement(statement);
    if (query !== null) code.statements.push(withParameters(query, variables, firing?.rowType ?? null));
    if (!continues) return { ...code, raises: /^raise\b/i.test(statement) };
  }
  return code;
}
