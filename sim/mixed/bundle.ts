/** Builds the bundles of a mixed world: the world, and one side each for this version and the released versions. */
import { bundle } from '../bundle.ts';
import type { Replacement } from '../replacement.ts';
import { type Release, releases } from './releases.ts';
import { commands, sourceAt, sourceHere } from './source.ts';

const nameOf = ({ name }: Release): string => name;

/**
 * Writes the world to `outfile` and its sides next to it. `replacements` change only this version's side. `before`
 * selects the released versions whose name contains it. `beside` names an existing world whose released sides are
 * reused. Throws if no version matches or the git history lacks one.
 */
export async function bundleMixed(
  outfile: string,
  replacements: Replacement[] = [],
  { before = '', beside = outfile }: { before?: string; beside?: string } = {},
): Promise<void> {
  const wanted = releases.filter(({ name }) => name.includes(before));
  if (wanted.length === 0) throw new Error(`no version ${before}: there are ${releases.map(nameOf).join(', ')}`);
  const isCommand = ({ file }: Replacement): boolean => file === commands;
  const here = sourceHere(replacements.filter(isCommand));
  const sources = [here, ...(await Promise.all(wanted.map(sourceAt)))];
  const sides = sources.map((source, at) => (source === here ? outfile : beside).replace(/\.cjs$/, `.side-${at}.cjs`));
  await bundle(outfile, [], { mixed: { sides } });
  for (const [at, sideOf] of sources.entries()) {
    if (sideOf !== here && beside !== outfile) continue;
    const changes = sideOf === here ? replacements.filter((one) => !isCommand(one)) : [];
    await bundle(sides[at] ?? '', changes, { mixed: { sideOf } });
  }
}
