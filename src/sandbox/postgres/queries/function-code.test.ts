import { expect, it } from 'vitest';
import { findCertainCode } from './function-code.ts';
import type { Routine } from './schema.ts';

const codeOf = (body: string) =>
  findCertainCode({ body: `BEGIN ${body} END`, isReadable: true, argumentNames: ['n'] } as Routine, {
    rowType: 'users',
    operation: 'insert',
  });
const tablesOf = (body: string): string =>
  codeOf(body.replace(/@(\w)/g, 'DELETE FROM $1;'))
    .statements.flatMap((one) => /^DELETE FROM (\w)/.exec(one)?.[1] ?? [])
    .join('');

it.each([
  ['@a @b RETURN NEW; @c', 'ab'],
  ['@a IF n > 0 THEN @b ELSE @c END IF; @d', 'ad'],
  ['IF n > 0 THEN RETURN NEW; END IF; @a', ''],
  ['IF n > 0 THEN IF n > 1 THEN RETURN NEW; END IF; @a END IF; @b', ''],
  ["IF TG_OP = 'INSERT' THEN @a ELSIF TG_OP = 'UPDATE' THEN @b ELSE @c END IF; @d", 'ad'],
  ["IF TG_OP = 'DELETE' THEN IF n > 0 THEN @a ELSE @b END IF; RETURN OLD; ELSE @c END IF; @d", 'cd'],
  ["IF TG_OP = 'INSERT' AND n > 0 THEN @a ELSIF TG_OP = 'INSERT' THEN @b END IF;", ''],
  ["IF TG_OP = 'DELETE' THEN CASE n WHEN 1 THEN @a ELSE @b END CASE; END IF; @c", ''],
  ['IF CASE WHEN n > 0 THEN true ELSE false END THEN @a @b END IF;', ''],
  ['FOR i IN 1..n LOOP @a @b END LOOP;', ''],
  ['EXECUTE $q$ SELECT 1; @a $q$;', ''],
  ['-- @a\n /* @b */ @c', 'c'],
  ['@a EXCEPTION WHEN OTHERS THEN @b', ''],
])('the function `%s` surely deletes from the tables "%s"', (body, tables) => {
  expect(tablesOf(body)).toBe(tables);
});

it.each([
  ["RAISE NOTICE 'hello'; RAISE 'closed';", true],
  ["IF n < 0 THEN RAISE 'negative'; END IF; RETURN NEW;", false],
  ["IF TG_OP = 'DELETE' THEN RAISE 'kept'; END IF; RETURN NEW;", false],
  ["IF n > 0 THEN RETURN NEW; END IF; RAISE 'negative';", false],
])('the function `%s` always raises an error: %s', (body, raises) => {
  expect(codeOf(body).raises).toBe(raises);
});
