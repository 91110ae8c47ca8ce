import { expect, it } from 'vitest';
import { errorLine, jobErrorLine, withoutRepeats } from './error-line.ts';

it.each([
  [
    'Node.js',
    "  throw err;\n  ^\nError: Cannot find module 'pg'\n    at load (node:x:1:2) {\n}\nNode.js v22.1.0",
    "Cannot find module 'pg'",
  ],
  ['Python', 'Traceback (most recent call last):\n  File "a.py", line 1\n    x["DB"]\nKeyError: DB', 'KeyError: DB'],
  ['Go', 'panic: no database\n\ngoroutine 1 [running]:\nmain.main()\n\t/a/main.go:5 +0x25', 'panic: no database'],
  [
    'Ruby',
    `/var/lib/notes/releases/${'a'.repeat(64)}/note.rb:1:in '<main>': uninitialized constant X (NameError)\nDid you mean?  Y\n\tfrom /gems/error.rb:2:in 'run'`,
    "note.rb:1:in '<main>': uninitialized constant X (NameError)",
  ],
  ['a survived error', 'Error: ENOENT: no .env file\nfatal: KEY is not set\nbye', 'fatal: KEY is not set'],
  [
    'a list',
    '=====\n Missing environment variables:\n    JWT_SECRET: undefined\n=====\n\n Exiting with error code 1',
    'Missing environment variables: JWT_SECRET: undefined',
  ],
  ['a shell', 'run.sh: 3: serve: not found\nbye', 'run.sh: 3: serve: not found'],
  ['coloured output', 'one\n\u001b[31mtwo\u001b[0m\u0007', 'two'],
  [
    'a thrown string',
    'no database\n(Use `node --trace-uncaught ...` to show where the exception was thrown)',
    'no database',
  ],
  ['only a stack', '    at load (node:x:1:2)\nNode.js v22.1.0', ''],
  ['a long line', 'x'.repeat(1e6), `${'x'.repeat(199)}…`],
])('finds the line that explains a failure in %s', (_, output, wanted) => {
  expect(errorLine(output.split('\n'))).toBe(wanted);
});

it('finds the error of a replica, and names the replica once', () => {
  const output = ['the following error occurred:', '  File "a.py", line 1', 'KeyError: DB', 'exit code 2'];
  const evidence = output.map((text) => `worker.1: ${text}`);
  expect(errorLine(evidence, 'was healthy, then ended')).toBe('worker.1: KeyError: DB');
  expect(errorLine(evidence, 'worker.1 started 3 times')).toBe('KeyError: DB');
});

it.each([
  ['a b a b a b', 'a b'],
  ['c d e a b c d e', 'a b c d e'],
  ['pid1 x pid22 x', 'pid22 x'],
  ['x x x', 'x'],
  ['a b a', 'a b a'],
  ['step1 step2', 'step1 step2'],
  ['cause a b a b', 'cause a b a b'],
])('the last lines "%s" are shown as "%s"', (output, wanted) => {
  expect(withoutRepeats(output.split(' ')).join(' ')).toBe(wanted);
});

it("a job's error is Rake's exception, not a frame or an exception that it has rescued", () => {
  const trace = Array<string>(300).fill("/gems/active_support/error.rb:147:in `initialize'");
  const exception = 'PG::UndefinedTable: relation "users" does not exist';
  const output = ['rails aborted!', 'StandardError: An error has occurred:', exception, ...trace];
  output.push('Caused by:', 'LoadError: cannot load such file', ...trace, 'Tasks: TOP => db:migrate');
  expect([jobErrorLine(output), errorLine(output)]).toEqual([exception, exception]);
  expect(jobErrorLine(['step 1', 'step 2'])).toBe('');
});
