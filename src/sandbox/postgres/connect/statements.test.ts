import { expect, it } from 'vitest';
import { refusedPartOf, splitStatements } from './statements.ts';

it.each([
  [['']],
  [['; -- nothing']],
  [['SELECT 1;', ' ;SELECT 2']],
  [["SELECT 'a;''b\\';", ' SELECT 2']],
  [["SELECT E'a\\';b';", ' SELECT "a;""b";']],
  [['SELECT $$;$$, $a$;$$;$a$, $1, a$b$;', ' SELECT $b$;$b$']],
  [['SELECT /* ; /* ; */ ; */ 1 -- ;\n;', '\nSELECT 2']],
  [["SELECT 'unfinished; SELECT 2"]],
])('a query splits into %j', (statements) => {
  expect(splitStatements(statements.join(''))).toEqual(statements);
});

it.each([
  ['', null],
  ['-- a note\n(select 1)', null],
  ['DECLARE c CURSOR WITHOUT HOLD FOR WITH a AS (SELECT 1) TABLE a', null],
  ['insert into notes values (1)', 'INSERT'],
  [';;do $$ BEGIN END $$', 'DO'],
  ['/* /* */ SELECT */ CALL tidy()', 'CALL'],
  ['-- SELECT\rDO $$ BEGIN END $$', 'DO'],
  ['DECLARE c CURSOR WITH HOLD FOR SELECT 1', 'a cursor WITH HOLD'],
  ['DECLARE "c"CURSOR with/**/hold FOR SELECT 1', 'a cursor WITH HOLD'],
  ['"\u001b[2J"', 'this statement'],
])('of %j, a read-only session may not run %s', (statement, refused) => {
  expect(refusedPartOf(statement)).toBe(refused);
});
