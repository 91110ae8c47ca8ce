import { expect, it } from 'vitest';
import { shownQuery } from './shown-query.ts';

it.each([
  ["ALTER ROLE ann PASSWORD 'it''s secret';", 'ALTER ROLE ann PASSWORD ?'],
  [String.raw`SELECT E'a\'secret', x1 FROM t2 WHERE n = 4111.5e3`, 'SELECT ?, x1 FROM t2 WHERE n = ?'],
  ["DO $body$ secret $$ ' $body$", 'DO ?'],
  ['SELECT $$secret$$, $1, a$b$ FROM "it\'s 7"', 'SELECT ?, $1, a$b$ FROM "it\'s 7"'],
  ["/* user='secret */ TABLE\n\t users -- secret", 'TABLE users'],
  ["UPDATE users SET token = 'secret that was cut", 'UPDATE users SET token = ?'],
  ["UPDATE users SET token = E'secret\\", 'UPDATE users SET token = ?'],
  ['DELETE FROM t WHERE id IN ($1, $2, $3)', 'DELETE FROM t WHERE id IN (…)'],
  [`SELECT ${'"t"."name", '.repeat(90)}1 FROM "t" WHERE "t"."a" = $1`, 'SELECT … FROM "t" WHERE "t"."a" = $1'],
])('%j is shown without its values', (sql, shown) => {
  expect(shownQuery(sql)).toBe(shown);
});

it('a long query keeps its beginning and its end', () => {
  expect(shownQuery(`TABLE a ${'UNION TABLE b '.repeat(1_000)}ORDER BY c`)).toMatch(
    /^(?=.{500}$)TABLE a.*….*ORDER BY c$/,
  );
});
