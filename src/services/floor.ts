/** The floor of a service is the version below which no release starts. Pure, and builtins only: the guard uses it. */

export const isFloor = (value: unknown): value is string =>
  typeof value === 'string' && /^\d{1,9}(\.\d{1,9}){0,2}$/.test(value);

/** Returns null for a version that is not semantic. A prerelease has the data of its release, so it counts as that. */
export function numbersOf(version: string): number[] | null {
  return /^v?(\d{1,9})\.(\d{1,9})\.(\d{1,9})(?:[-+].*)?$/.exec(version)?.slice(1).map(Number) ?? null;
}

/** A version that is neither semantic nor a floor is below every floor, because nothing shows that it is not. */
export function isBelow(version: string, floor: string): boolean {
  const own = isFloor(version) && version.includes('.') ? version.split('.').map(Number) : numbersOf(version);
  if (own === null) return true;
  const differences = floor.split('.').map((wanted, at) => (own[at] ?? 0) - Number(wanted));
  return (differences.find((difference) => difference !== 0) ?? 0) < 0;
}
