import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { bundle } from '../sim/bundle.ts';
import type { Growth } from '../sim/growth.ts';
import type { Benchmark } from './harness.ts';

const run = promisify(execFile);

/** The number of voters in every cluster of sim/growth.ts. */
const voters = 3;
/** Workers of each cluster, and how many of them are updated at once. */
const sizes = [10, 100, 1_000];
const atOnce = 5;
const wave = { workers: 1_000, atOnce: 100 };

/** Measures the cost of an update per node. Uses the simulation, because one machine cannot run 1,000 workers. */
export const growth: Benchmark = {
  name: 'growth',
  title: `an update of three voters and ${sizes.join(', ')} simulated workers`,
  runs: 1,
  figures: {
    bytesSpread: {
      what: `bytes written to the store for each node updated, with ${sizes.join(', ')} workers: largest over smallest`,
      unit: 'x',
    },
    callsSpread: {
      what: `calls of all voters for each node updated, with ${sizes.join(', ')} workers: largest over smallest`,
      unit: 'x',
    },
    ratio: {
      what: `update of ${wave.workers} workers in waves of 10 %: its time without staging, as a multiple of the minimum`,
      unit: 'x',
    },
    // A voter costs more calls than a worker, and the share of voters shrinks as the cluster grows.
    workersSpread: {
      what: 'calls per worker, excluding those of a voters-only update: largest over smallest',
      unit: 'x',
    },
    bytes: { what: 'bytes written to the store for each node updated, at most', unit: 'bytes' },
    calls: { what: 'calls of all voters for each node updated, at most', unit: 'calls' },
  },
  async open(bench) {
    const program = join(bench.dir, 'growth.cjs');
    await bundle(program, [], { entry: 'sim/growth.ts' });
    const simulate = async (workers: number, many: number): Promise<Growth> => {
      const args = [program, String(workers), String(many)];
      return JSON.parse((await run(process.execPath, args, { signal: bench.signal })).stdout) as Growth;
    };
    return async () => {
      const alone = voters * (await simulate(0, atOnce)).callsPerNode;
      const all: Growth[] = [];
      for (const workers of sizes) all.push(await simulate(workers, atOnce));
      const bytes = all.map(({ bytesPerNode }) => bytesPerNode);
      const calls = all.map(({ callsPerNode }) => callsPerNode);
      const ofWorkers = sizes.map((workers, i) => ((calls[i] ?? Number.NaN) * (workers + voters) - alone) / workers);
      const { tookMs, floorMs } = await simulate(wave.workers, wave.atOnce);
      return {
        bytesSpread: spread(bytes),
        callsSpread: spread(calls),
        workersSpread: spread(ofWorkers),
        ratio: tookMs / floorMs,
        bytes: Math.max(...bytes),
        calls: Math.max(...calls),
      };
    };
  },
};

const spread = (values: number[]): number => Math.max(...values) / Math.min(...values);
