/** Runs the seeds that the arguments select. Prints one JSON line per violation, then a summary. */
import type { RunResult } from './world/world.ts';

export interface Sum {
  seeds: number;
  violations: number;
  mismatches: number;
  events: number;
  /** The hash of all traces. The same seeds give the same hash on every machine. */
  hash: number;
  outcomes: Record<string, number>;
}

/** `--these 7,31`: those alone; else `--seeds` of them from `--seed` on, or every `--step`th of those. */
function* seedsOf(args: string[], value: (name: string, otherwise: number) => number): Generator<number> {
  const these = args.indexOf('--these');
  if (these >= 0) return void (yield* (args[these + 1] ?? '').split(',').map(Number));
  const [first, step] = [value('--seed', 1), value('--step', 1)];
  const end = first + value('--seeds', 100);
  for (let seed = first; seed < end; seed += step) yield seed;
}

/** Returns the exit code. */
export function runSeeds(
  args: string[],
  runSeed: (seed: number, keepLines: boolean) => RunResult,
  isWanted = (_seed: number): boolean => true,
): number {
  // Errors such as ENOENT are frequent, and a stack trace costs more than the rest of the event.
  Error.stackTraceLimit = args.includes('--stacks') ? 10 : 0;
  const value = (name: string, otherwise: number): number => {
    const at = args.indexOf(name);
    return at < 0 ? otherwise : Number(args[at + 1]);
  };
  const times = value('--times', 1);
  const trace = args.includes('--trace');
  const stopAtFirst = args.includes('--stop-at-first');
  const sum: Sum = { seeds: 0, violations: 0, mismatches: 0, events: 0, hash: 0, outcomes: {} };
  const print = (value: unknown): void => void process.stdout.write(`${JSON.stringify(value)}\n`);

  for (const seed of seedsOf(args, value)) {
    if (!isWanted(seed)) continue;
    const result = runSeed(seed, trace);
    sum.seeds += 1;
    sum.events += result.events;
    sum.hash = (sum.hash + Number.parseInt(result.hash.slice(8), 16)) >>> 0;
    for (const [outcome, count] of Object.entries(result.outcomes)) {
      sum.outcomes[outcome] = (sum.outcomes[outcome] ?? 0) + count;
    }
    if (trace) process.stdout.write(`${result.lines.join('\n')}\nhash ${result.hash}, ${result.events} events\n`);
    for (let again = 1; again < times; again += 1) {
      const other = runSeed(seed, false);
      if (other.hash === result.hash) continue;
      sum.mismatches += 1;
      print({ seed, mismatch: [result.hash, other.hash] });
    }
    if (result.violation !== null) {
      sum.violations += 1;
      print({ seed, ...result.violation });
      if (stopAtFirst) break;
    }
  }
  print({ sum });
  return sum.violations + sum.mismatches === 0 ? 0 : 1;
}
