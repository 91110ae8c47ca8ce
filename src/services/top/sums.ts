/** Adds up the figures of `top`: hosts do that over time, and a voter over hosts. Pure. */

import { sumBy } from '../../base/sum.ts';
import { pressureResources } from '../../ports/conditions.ts';
import { rowsMax } from '../../ports/top.ts';
import { addTo, noCounts } from '../counts.ts';
import type { HostFigures, RecordedQueries, Timed, Use } from '../messages/top.ts';

const most = <T>(all: readonly T[], amountOf: (one: T) => number): number =>
  all.reduce((largest, one) => Math.max(largest, amountOf(one)), 0);

/** Makes one row of all that have the same key. `add` also gets the first of them. */
export function mergeRows<T, Sum>(
  rows: readonly T[],
  keyOf: (row: T) => string,
  add: (same: T[], first: T) => Sum,
): Sum[] {
  return [...Map.groupBy(rows, keyOf).values()].map((same) => add(same, same[0] as T));
}

export const slowestFirst = <T extends { totalMs: number }>(rows: readonly T[]): T[] =>
  rows.toSorted((one, other) => other.totalMs - one.totalMs);

export const sumTimed = (all: readonly Timed[]): Timed => ({
  ...all.reduce((sum, one) => addTo(sum, one), noCounts()),
  totalMs: sumBy(all, ({ totalMs }) => totalMs),
  longestMs: most(all, ({ longestMs }) => longestMs),
});

/** Of periods that follow each other. */
export const sumUse = (all: readonly Use[]): Use => ({
  cpuMs: sumBy(all, ({ cpuMs }) => cpuMs),
  peak: all.reduce((busiest, { peak }) => (peak.cores >= busiest.cores ? peak : busiest), { cores: 0, atMs: 0 }),
  memoryBytes: most(all, ({ memoryBytes }) => memoryBytes),
});

/** Returns null for none. @param steps of one host, oldest first */
export function sumFigures(steps: readonly HostFigures[]): HostFigures | null {
  const [first, last] = [steps[0], steps.at(-1)];
  if (first === undefined || last === undefined) return null;
  const waited = pressureResources.map((one) => [one, sumBy(steps, ({ waitedMs }) => waitedMs?.[one] ?? 0)]);
  return {
    ...last,
    ...sumUse(steps),
    fromMs: first.fromMs,
    observedMs: sumBy(steps, ({ observedMs }) => observedMs),
    ...(last.waitedMs && { waitedMs: Object.fromEntries(waited) }),
    processes: mergeRows(
      steps.flatMap(({ processes }) => processes),
      ({ service = '', process }) => `${service} ${process}`,
      (same, one) => ({ ...one, ...sumUse(same), diskWaitMs: sumBy(same, ({ diskWaitMs }) => diskWaitMs) }),
    ),
    services: mergeRows(
      steps.flatMap(({ services }) => services),
      ({ service }) => service,
      (same, { service }) => ({ service, ...sumUse(same), ...sumTimed(same) }),
    ),
  };
}

/** Returns undefined for none. */
export function sumQueries(all: readonly RecordedQueries[]): RecordedQueries | undefined {
  if (all.length === 0) return undefined;
  const merged = mergeRows(
    all.flatMap(({ slowest }) => slowest),
    ({ query }) => query,
    (same, { query }) => ({
      query,
      calls: sumBy(same, ({ calls }) => calls),
      totalMs: sumBy(same, ({ totalMs }) => totalMs),
    }),
  );
  return {
    fromMs: Math.min(...all.map(({ fromMs }) => fromMs)),
    totalMs: sumBy(all, ({ totalMs }) => totalMs),
    activeMs: sumBy(all, ({ activeMs }) => activeMs),
    slowest: slowestFirst(merged).slice(0, rowsMax.queries),
  };
}
