/**
 * Derives the versions of a mixed world from the seed: the initial version, a possible straggler, and the version of
 * each imported build.
 */
import type { Random } from './random.ts';
import type { Side } from './types.ts';

export interface VersionPlan {
  /** Of the release that the cluster begins with, and of the one before it. */
  first: Side;
  older: Side;
  /** One node still runs the release before. */
  straggler: boolean;
  /** Of the next build that is imported; the first one of them is the update's target. */
  next(): Side;
}

/** `sides`: this version's, and in a mixed world that of the previous release. */
export function createVersionPlan(sides: Side[], random: Random): VersionPlan {
  const [head, old] = sides as [Side, Side?];
  if (old === undefined) return { first: head, older: head, straggler: false, next: () => head };
  const other = (side: Side): Side => (side === head ? old : head);
  const first = random.chance(0.65) ? old : head;
  let target: Side | null = null;
  return {
    first,
    older: random.chance(0.7) ? other(first) : first,
    straggler: random.chance(0.2),
    next() {
      if (target !== null) return random.pick([head, old]);
      target = random.chance(0.85) ? other(first) : first;
      return target;
    },
  };
}
