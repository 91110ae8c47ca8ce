/** Builds the bundles of a mixed world: the world, and one side each for this version and the previous release. */
import { bundle } from '../bundle.ts';
import type { Replacement } from '../replacement.ts';
import { released } from './releases.ts';
import { commands, sourceAt, sourceHere } from './source.ts';

/**
 * Writes the world to `outfile` and its sides next to it. `replacements` change only this version's side. `beside` names
 * an existing world whose released side is reused. Throws if the git history lacks the release.
 */
export async function bundleMixed(
  outfile: string,
  replacements: Replacement[] = [],
  { beside = outfile }: { beside?: string } = {},
): Promise<void> {
  const isCommand = ({ file }: Replacement): boolean => file === commands;
  const here = sourceHere(replacements.filter(isCommand));
  const sources = [here, await sourceAt(released)];
  const sides = sources.map((source, at) => (source === here ? outfile : beside).replace(/\.cjs$/, `.side-${at}.cjs`));
  await bundle(outfile, [], { mixed: { sides } });
  for (const [at, sideOf] of sources.entries()) {
    if (sideOf !== here && beside !== outfile) continue;
    const changes = sideOf === here ? replacements.filter((one) => !isCommand(one)) : [];
    await bundle(sides[at] ?? '', changes, { mixed: { sideOf } });
  }
}
