import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { sumBy } from '../../base/sum.ts';
import { rowsMax } from '../../ports/top.ts';
import { sumPages } from './details.ts';

const row = (page: string, totalMs: number) => ({
  ...{ page, requests: 1, failures: 0, responses: [1] },
  ...{ totalMs, longestMs: totalMs },
});
const many = (count: number, pageOf: (word: string) => string, ms: number) =>
  Array.from({ length: count }, (_, at) => row(pageOf(`w${at}`), ms));
const pagesOf = (rows: ReturnType<typeof row>[]) => sumPages(rows).map(({ page, requests }) => [page, requests]);

it('many siblings become one page, and a slow one among them keeps its name', () => {
  const posts = many(200, (word) => `GET /posts/${word}/comments`, 10);
  expect(pagesOf([...posts, row('GET /posts/all/comments', 900), row('POST /checkout', 5)])).toEqual([
    ['GET /posts/*/comments', 200],
    ['GET /posts/all/comments', 1],
    ['POST /checkout', 1],
  ]);
});

it('a slow page keeps its name beside a scanner, also if another page takes most of the time', () => {
  const scanned = sumPages(many(2_000, (word) => `GET /${word}`, 5));
  const rows = [...scanned, row('GET /stock', 90_000), row('GET /report', 1_000), row('GET /about', 6)];
  expect(pagesOf(rows).map(([page]) => page)).toEqual(['GET /stock', 'GET /*', 'GET /report']);
});

it("an application's few pages keep their names", () => {
  expect(pagesOf(many(15, (word) => `GET /admin/${word}`, 10))).toHaveLength(15);
});

it('paths with several variable parts become one page', () => {
  expect(pagesOf(many(50, (word) => `GET /repos/${word}/${word}/issues`, 10))).toEqual([['GET /repos/**', 50]]);
});

it('the few siblings of a later minute join the pattern of an earlier one', () => {
  const earlier = sumPages(many(100, (word) => `GET /posts/${word}`, 10));
  expect(pagesOf([...earlier, row('GET /posts/new', 10)])).toEqual([['GET /posts/*', 101]]);
});

it('any pages fit into a fixed number of rows, which lose no request and no time', () => {
  const part = fc.constantFrom('', 'a', 'b', '*', '**', ...'cdefghijklmnopqrstuvwxyz');
  const page = fc.tuple(fc.constantFrom('GET ', 'POST '), fc.array(part, { minLength: 1, maxLength: 9 }));
  const rows = fc.array(fc.tuple(page, fc.nat(5_000)), { maxLength: 400, size: 'max' });
  const property = fc.property(rows, (given) => {
    const all = given.map(([[method, parts], ms]) => row([method, ...parts].join('/'), ms));
    const half = all.length >> 1;
    const sum = sumPages([...sumPages(all.slice(0, half)), ...sumPages(all.slice(half))]);
    expect(sum.length).toBeLessThanOrEqual(rowsMax.pages);
    expect(new Set(sum.map((one) => one.page)).size).toBe(sum.length);
    expect(sumBy(sum, ({ requests }) => requests)).toBe(all.length);
    expect(sumBy(sum, ({ totalMs }) => totalMs)).toBe(sumBy(all, ({ totalMs }) => totalMs));
  });
  fc.assert(property, { seed: 135, numRuns: 40 });
});
