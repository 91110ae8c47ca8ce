/** Runs seeds of a mutant until a checker says that a promise is broken. */
import { type Found, runWorker } from '../worker.ts';
import type { Made } from './make.ts';

const readFound = (line: string): Found | null => (line.startsWith('{"seed"') ? (JSON.parse(line) as Found) : null);

/** Runs `seeds` in one process and returns those that break a promise. `first` stops at the first one. */
export async function brokenBy(file: string, seeds: number[], { first = false } = {}): Promise<Found[]> {
  const broken: Found[] = [];
  if (seeds.length === 0) return broken;
  await runWorker(file, ['--these', seeds.join(','), ...(first ? ['--stop-at-first'] : [])], (line) => {
    const found = readFound(line);
    if (found !== null) broken.push(found);
  });
  return broken;
}

/**
 * Searches seeds 1 to `last` in `jobs` processes until `caught` has `wanted` seeds that catch the mutant. The result
 * depends on process timing.
 */
export async function search(
  { file, sound, mutant }: Made,
  caught: Found[],
  { last, wanted, jobs }: { last: number; wanted: number; jobs: number },
): Promise<void> {
  const enough = new AbortController();
  const known = new Set(caught.map(({ seed }) => seed));
  const judge = async (found: Found): Promise<void> => {
    // A seed that also fails without the mutation proves nothing.
    if (enough.signal.aborted || (await brokenBy(sound, [found.seed])).length > 0) return;
    caught.push(found);
    if (caught.length >= wanted) enough.abort();
  };
  let judged = Promise.resolve();
  const onLine = (line: string): void => {
    const found = readFound(line);
    if (found === null || known.has(found.seed)) return;
    judged = judged.then(() => judge(found));
    judged.catch(() => enough.abort());
  };
  const run = (_: unknown, at: number): Promise<void> => {
    const args = ['--seed', `${at + 1}`, '--seeds', `${last - at}`, '--step', `${jobs}`];
    if (mutant.feature !== undefined) args.push('--with', mutant.feature);
    return runWorker(file, args, onLine, enough.signal);
  };
  try {
    await Promise.all(Array.from({ length: jobs }, run));
    await judged;
  } finally {
    enough.abort();
  }
}
