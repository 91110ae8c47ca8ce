/**
 * Finds the statements in a query, and those that a read-only session may send. Pure.
 * The server takes one statement at a time from us, so a wrong split fails and hides nothing.
 */

const letter = String.raw`a-z_\x80-\xff`;
const token = new RegExp(
  [
    String.raw`--[^\n\r]*`,
    String.raw`/\*`,
    String.raw`e'(?:[^'\\]+|\\.|'')*'?`,
    `'[^']*'?`,
    `"[^"]*"?`,
    String.raw`(\$(?:[${letter}][${letter}\d]*)?\$).*?(?:\1|$)`,
    String.raw`[${letter}][${letter}\d$]*`,
    '.',
  ].join('|'),
  'isy',
);

/** Comments nest. */
function endOfComment(sql: string, start: number): number {
  let depth = 0;
  for (const { 0: mark, index } of sql.slice(start).matchAll(/\/\*|\*\//g)) {
    depth += mark === '/*' ? 1 : -1;
    if (depth === 0) return start + index + mark.length;
  }
  return sql.length;
}

/** Leaves out spaces and comments. */
function* tokensOf(sql: string): Generator<{ text: string; end: number }, undefined> {
  const pattern = new RegExp(token);
  for (let found = pattern.exec(sql); found !== null; found = pattern.exec(sql)) {
    const [text] = found;
    if (text === '/*') pattern.lastIndex = endOfComment(sql, found.index);
    else if (!/^([ \t-\r]|--)/.test(text)) yield { text, end: pattern.lastIndex };
  }
}

/** A query without statements gives one empty statement, which has a reply of its own. */
export function splitStatements(sql: string): string[] {
  const statements: string[] = [];
  let start = 0;
  let isEmpty = true;
  for (const { text, end } of tokensOf(sql)) {
    if (text === ';' && !isEmpty) {
      statements.push(sql.slice(start, end));
      start = end;
    }
    isEmpty = text === ';';
  }
  if (!isEmpty || statements.length === 0) statements.push(sql.slice(start));
  return statements;
}

/** DO and CALL are missing, because they can commit before anything checks what they have done. */
const readingCommands = new Set([
  ...['SELECT', 'WITH', 'TABLE', 'VALUES', '(', 'EXPLAIN', 'COPY', 'LOCK', 'LISTEN', 'UNLISTEN'],
  ...['SHOW', 'SET', 'RESET', 'DISCARD', 'PREPARE', 'EXECUTE', 'DEALLOCATE', 'DECLARE', 'FETCH', 'MOVE', 'CLOSE'],
  ...['BEGIN', 'START', 'COMMIT', 'END', 'ROLLBACK', 'ABORT', 'SAVEPOINT', 'RELEASE'],
]);

/** Names what a read-only session may not run, or returns null. */
export function refusedPartOf(statement: string): string | null {
  const first = tokensOf(statement).find(({ text }) => text !== ';');
  if (first === undefined) return null;
  const command = first.text.toUpperCase();
  // Such a cursor runs its query during the commit. The session's settings change what a string is, so none is skipped.
  if (command === 'DECLARE' && /\bwith\s*(hold\b|--|\/\*)/i.test(statement)) return 'a cursor WITH HOLD';
  if (readingCommands.has(command)) return null;
  return /^[A-Z]{1,20}$/.test(command) ? command : 'this statement';
}
