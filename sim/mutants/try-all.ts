/** Runs each mutant with its remembered seeds, and searches for new seeds if those no longer catch it. */
import pMap from 'p-map';
import type { Found } from '../worker.ts';
import { brokenBy, search } from './catch.ts';
import type { Made } from './make.ts';
import type { Remembered } from './remembered.ts';

export interface Limits {
  /** Processes at once. */
  jobs: number;
  /** The last seed of a search. */
  last: number;
  /** How many seeds must catch each mutant. */
  wanted: number;
}

export interface Verdict {
  made: Made;
  /** Empty if the mutant survived or an error occurred. */
  caught: Found[];
  /** True if the remembered seeds were not enough. */
  searched: boolean;
  error: string;
}

/**
 * Tries the remembered seeds of all mutants, then searches for the remaining mutants one at a time, using all
 * processes.
 */
export async function tryAll(
  all: Made[],
  remembered: Remembered,
  limits: Limits,
  onVerdict: (verdict: Verdict) => void,
): Promise<void> {
  const { jobs, wanted } = limits;
  const seedsOf = await soundSeeds(all, remembered, jobs);
  const open: Verdict[] = [];
  const tryRemembered = async (made: Made): Promise<void> => {
    const verdict: Verdict = { made, caught: [], searched: false, error: made.error };
    if (made.error === '') {
      await orError(verdict, async () => {
        verdict.caught = await brokenBy(made.file, seedsOf(made), { first: wanted === 1 });
      });
    }
    if (verdict.error === '' && verdict.caught.length < wanted) open.push(verdict);
    else onVerdict(verdict);
  };
  await pMap(all, tryRemembered, { concurrency: jobs });
  for (const verdict of open) {
    verdict.searched = true;
    await orError(verdict, () => search(verdict.made, verdict.caught, limits));
    onVerdict(verdict);
  }
}

/** Returns the remembered seeds, except those that also fail without the mutation. */
async function soundSeeds(all: Made[], remembered: Remembered, jobs: number): Promise<(made: Made) => number[]> {
  const seedsOf = ({ mutant }: Made): number[] => remembered[mutant.name] ?? [];
  const parts = [...new Set(all.map(({ sound }) => sound))].flatMap((sound) => {
    const seeds = [...new Set(all.filter((one) => one.sound === sound).flatMap(seedsOf))];
    return Array.from({ length: jobs }, (_, part) => ({
      sound,
      seeds: seeds.filter((_seed, at) => at % jobs === part),
    }));
  });
  const broken = new Set<string>();
  const checkUnmutated = async ({ sound, seeds }: (typeof parts)[number]): Promise<void> => {
    for (const { seed } of await brokenBy(sound, seeds)) broken.add(`${seed} in ${sound}`);
  };
  await pMap(parts, checkUnmutated, { concurrency: jobs });
  return (made) => seedsOf(made).filter((seed) => !broken.has(`${seed} in ${made.sound}`));
}

/** Records an error of `act` in the verdict, so that the other mutants still run. */
async function orError(verdict: Verdict, act: () => Promise<void>): Promise<void> {
  try {
    await act();
  } catch (thrown) {
    verdict.error = `cannot be run: ${thrown instanceof Error ? thrown.message : thrown}`;
  }
}
