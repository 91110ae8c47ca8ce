/** The floor of a service is the version below which no release starts. Pure, and builtins only: the guard uses it. */

export const isFloor = (value: unknown): value is string =>
  typeof value === 'string' && /^\d{1,9}(\.\d{1,9}){0,2}$/.test(value);

/** Returns null for a version that is not semantic. A prerelease has the data of its release, so it counts as that. */
export function numbersOf(version: string): number[] | null {
  return /^v?(\d{1,9})\.(\d{1,9})\.(\d{1,9})(?:[-+].*)?$/.exec(version)?.slice(1).map(Number) ?? null;
}

function isLess(numbers: number[], floor: string): boolean {
  const differences = floor.split('.').map((wanted, at) => (numbers[at] ?? 0) - Number(wanted));
  return (differences.find((difference) => difference !== 0) ?? 0) < 0;
}

/**
 * A version that is not semantic is below every floor, because nothing shows that it is not. That includes 2027 and
 * 2027.1, so compare two floors with `higherFloor`.
 */
export function isBelow(version: string, floor: string): boolean {
  const numbers = numbersOf(version);
  return numbers === null || isLess(numbers, floor);
}

/** Returns `current` unless `next` is higher. */
export const higherFloor = (current: string | undefined, next: string): string =>
  current === undefined || isLess(current.split('.').map(Number), next) ? next : current;
