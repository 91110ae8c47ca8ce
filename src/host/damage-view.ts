/** What a node says of releases on its disk that are not whole. */
import { readLinkHash } from '../base/files.ts';
import { nodePaths } from '../base/paths.ts';
import type { DamageView } from '../ports/agent.ts';
import { type Damage, readDamage } from '../trial/damage-file.ts';
import { readLastLook } from './look.ts';

/** Damage that was detected but may not be recorded on disk, because the disk may be full. */
export interface Unwritten {
  damaged: Damage[];
  /** When it was detected (CLOCK_MONOTONIC, ms). A later verification on disk takes precedence. */
  atMs: number;
}

/** Lists all known damaged releases. `inUse` marks the installed release and the rollback target. Never throws. */
export function damageOf(base: string, unwritten: Unwritten | null): DamageView[] {
  const all = new Map(stillUnwritten(base, unwritten).map((one) => [one.release, one]));
  for (const one of readDamage(base)) all.set(one.release, one);
  // Fast path: the list is almost always empty, and this runs four times a second.
  if (all.size === 0) return [];
  const { dist, distBak } = nodePaths(base);
  const used = [readLinkHash(dist), readLinkHash(distBak)];
  return [...all.values()].map(({ release, why }) => ({ release, why, inUse: used.includes(release) }));
}

function stillUnwritten(base: string, unwritten: Unwritten | null): Damage[] {
  if (unwritten === null || unwritten.damaged.length === 0) return [];
  const last = readLastLook(base);
  return last !== null && last.atMs >= unwritten.atMs ? [] : unwritten.damaged;
}

/**
 * Returns why a damaged release makes this node unhealthy, or ''. Only the running release and the target of `dist`
 * count: damage to the known-good release is no reason to end the trial of another release.
 */
export function whyDamaged(base: string, running: string, unwritten: Unwritten | null): string {
  const damage = damageOf(base, unwritten);
  if (damage.length === 0) return '';
  const installed = readLinkHash(nodePaths(base).dist);
  const found = damage.find((one) => one.release === running || one.release === installed);
  if (found === undefined) return '';
  const { release, why } = found;
  return `releases/${release.slice(0, 12)} is damaged (${why}): the leader stages it again from another node; to do so manually, run: claudecluster node stage ${release} --from NODE`;
}
