/** Runs a benchmark several times in a temporary directory, summarises the results and always cleans up. */
import { existsSync, mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type DevCluster, startDevCluster, stopDevCluster } from '../test/support/dev-cluster.ts';
import { removeDir, tempDir } from '../test/support/temp.ts';

/** A number measured in every run. */
export interface Figure {
  what: string;
  unit: string;
  /** `--write` puts it into docs/internals/figures.md, so `what` must make sense without its neighbours. */
  published?: true;
}

export interface Benchmark {
  /** For --only. */
  name: string;
  title: string;
  runs: number;
  figures: Record<string, Figure>;
  /**
   * Prepares the benchmark once. Returns a function that performs run `n` (from 0) and returns every figure's value.
   */
  open(bench: BenchContext): Promise<(n: number) => Promise<Record<string, number>>>;
}

/** The resources of a running benchmark. */
export interface BenchContext {
  /** A temporary directory. */
  dir: string;
  /** Aborted when the user interrupts. */
  signal: AbortSignal;
  /** Registers a cleanup. Cleanups always run, in reverse order. */
  defer(cleanUp: () => Promise<void> | void): void;
}

export interface FigureResult extends Figure {
  values: number[];
  median: number;
  min: number;
  max: number;
}

export interface Result {
  name: string;
  title: string;
  figures: FigureResult[];
}

/** How long an interrupted benchmark may take to stop. */
const windDownMs = 20_000;

/** Runs one benchmark and stops everything that it started. Throws if the measurement fails. */
export async function runBenchmark(benchmark: Benchmark, runs: number, signal: AbortSignal): Promise<Result> {
  const cleanUps: (() => Promise<void> | void)[] = [];
  const bench: BenchContext = { dir: tempDir('bench'), signal, defer: (cleanUp) => void cleanUps.push(cleanUp) };
  bench.defer(() => removeDir(bench.dir));
  const interrupted = new Promise<never>((_, reject) => {
    signal.addEventListener('abort', () => reject(new Error('interrupted')), { once: true });
  });
  const work = repeat(benchmark, runs, bench);
  try {
    const values = await Promise.race([work, interrupted]);
    return { name: benchmark.name, title: benchmark.title, figures: summarise(benchmark.figures, values) };
  } finally {
    // Let interrupted work settle first, or the cleanup would miss processes that are still starting.
    await Promise.race([work.catch(() => undefined), sleep(windDownMs, undefined, { ref: false })]);
    for (const cleanUp of cleanUps.reverse()) await cleanUp();
  }
}

async function repeat(benchmark: Benchmark, runs: number, bench: BenchContext): Promise<Record<string, number>[]> {
  const runOnce = await benchmark.open(bench);
  const all: Record<string, number>[] = [];
  for (let n = 0; n < runs; n += 1) {
    const values = await runOnce(n);
    const missing = Object.keys(benchmark.figures).find((name) => !Number.isFinite(values[name]));
    if (missing !== undefined) throw new Error(`run ${n + 1} gave no value for '${missing}'`);
    const shown = Object.entries(values).map(([name, value]) => `${name} ${value.toFixed(1)}`);
    console.error(`  run ${n + 1}: ${shown.join(', ')}`);
    all.push(values);
  }
  return all;
}

function summarise(figures: Record<string, Figure>, runs: Record<string, number>[]): FigureResult[] {
  return Object.entries(figures).map(([name, figure]) => {
    const values = runs.map((run) => run[name] ?? Number.NaN);
    return { ...figure, values, median: median(values), min: Math.min(...values), max: Math.max(...values) };
  });
}

export function median(values: number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  const half = Math.floor(sorted.length / 2);
  const upper = sorted[half] ?? Number.NaN;
  return sorted.length % 2 === 1 ? upper : (upper + (sorted[half - 1] ?? Number.NaN)) / 2;
}

/**
 * Starts three voters and `workers` workers (default 0), which stop with the benchmark. The product's default for
 * `heartbeatMs` is 5,000. `inMemory` puts the data in /dev/shm if that exists.
 */
export async function benchCluster(
  bench: BenchContext,
  heartbeatMs: number,
  options: { inMemory?: boolean; workers?: number } = {},
): Promise<DevCluster> {
  const memory = '/dev/shm';
  const inMemory = options.inMemory === true && existsSync(memory);
  const home = inMemory ? mkdtempSync(join(memory, 'claudecluster-bench-')) : bench.dir;
  if (inMemory) bench.defer(() => removeDir(home));
  const dir = join(home, 'cluster');
  bench.defer(() => stopDevCluster(dir));
  const { workers = 0 } = options;
  // All nodes start at once and share the CPUs.
  const startMs = 60_000 + workers * 10_000;
  return startDevCluster({ nodes: 3, workers, heartbeatMs, dir, startMs, signal: bench.signal });
}
