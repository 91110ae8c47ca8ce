/** Adds up numbers in their order. Node.js 26 lacks `Math.sumPrecise`. */

export const sum = (values: Iterable<number>): number => sumBy(values, (value) => value);

export function sumBy<T>(items: Iterable<T>, amountOf: (item: T) => number): number {
  let total = 0;
  for (const item of items) total += amountOf(item);
  return total;
}
