/**
 * Adds up the pages and queries of a service within a fixed number of rows. A path does not show that /posts/hello has
 * a variable part, but its many siblings do. Those of them that take little of the family's time become /posts/*, so a
 * slow page keeps its name whatever a scanner sends. Pure.
 */

import { sumBy } from '../../base/sum.ts';
import { rowsMax } from '../../ports/top.ts';
import type { PageUse, ServiceDetails } from '../messages/top.ts';
import { mergeRows, slowestFirst, sumQueries, sumTimed } from './sums.ts';

export const otherPages = '(other pages)';

/** A family needs this many small members. One is small if it has at most this many times less time than all. */
const familySize = 20;
/** A member whose responses take this long, and this many times as long as is usual in its family, is not small. */
const slow = { leastMs: 100, factor: 5 };
const depths = [6, 5, 4, 3, 2, 1];

/** The ways to widen a page, the most specific first. Part 0 is the method. */
const widenings: ((parts: string[]) => string[] | null)[] = [
  ...depths.map((at) => (parts: string[]) => (parts[at] ? parts.with(at, '*') : null)),
  ...depths.map((at) => (parts: string[]) => (parts[at] ? [...parts.slice(0, at), '**'] : null)),
];

const oneRow = (page: string, rows: readonly PageUse[]): PageUse => ({ page, ...sumTimed(rows) });

const meanMsOf = ({ totalMs, requests }: PageUse): number => totalMs / Math.max(requests, 1);

function foldFamily(pattern: string, family: PageUse[]): PageUse[] {
  // An earlier sum may have shown that the part is variable.
  const known = pattern.endsWith('**') ? undefined : family.find(({ page }) => page === pattern);
  const meansMs = family.map(meanMsOf).sort((one, other) => one - other);
  const usualMs = known === undefined ? (meansMs[meansMs.length >> 1] ?? 0) : meanMsOf(known);
  const slowMs = Math.max(slow.leastMs, slow.factor * usualMs);
  const smallMs = sumBy(family, ({ totalMs }) => totalMs) / familySize;
  const isFolded = (one: PageUse): boolean =>
    one.page === pattern || (one.totalMs <= smallMs && meanMsOf(one) < slowMs);
  const small = family.filter(isFolded);
  if (small.length < familySize && known === undefined) return family;
  return [oneRow(pattern, small), ...family.filter((one) => !isFolded(one))];
}

/** Returns at most `max` rows with all the requests, the slowest first. */
export function sumPages(rows: readonly PageUse[], max: number = rowsMax.pages): PageUse[] {
  let pages = mergeRows(
    rows,
    ({ page }) => page,
    (same, { page }) => oneRow(page, same),
  );
  for (const widen of widenings) {
    const families = Map.groupBy(pages, ({ page }) => widen(page.split('/'))?.join('/') ?? page);
    pages = [...families].flatMap(([pattern, family]) => (family.length > 1 ? foldFamily(pattern, family) : family));
  }
  if (pages.length <= max) return slowestFirst(pages);
  const named = slowestFirst(pages.filter(({ page }) => page !== otherPages)).slice(0, max - 1);
  const kept = new Set(named);
  const rest = pages.filter((one) => !kept.has(one));
  return slowestFirst([...named, oneRow(otherPages, rest)]);
}

export function sumDetails(all: readonly ServiceDetails[]): ServiceDetails {
  const queries = sumQueries(all.flatMap((one) => one.queries ?? []));
  return { pages: sumPages(all.flatMap(({ pages }) => pages)), ...(queries && { queries }) };
}
