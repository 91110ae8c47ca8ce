import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { bundleServices } from '../sim/services/bundle.ts';
import type { DeploymentCost } from '../sim/services/growth.ts';
import type { Benchmark } from './harness.ts';

const run = promisify(execFile);

const [few, many] = [3, 100];
const defaultSoakMs = 10_000;

/** Measures how a deployment with a domain grows with its hosts. Uses the simulation, which gives processors no cost. */
export const deployGrowth: Benchmark = {
  name: 'deploy-growth',
  title: `a deployment with a domain on ${few} and on ${many} simulated hosts, without staging`,
  runs: 1,
  figures: {
    ratio: {
      what: `deployment with a domain on ${many} simulated hosts without staging, as a multiple of that on ${few}`,
      unit: 'x',
    },
    shortRatio: { what: 'the same with `soak: 1s` instead of the default', unit: 'x' },
    calls: { what: `the leader's calls to the store for each of ${many} hosts`, unit: 'calls' },
  },
  async open(bench) {
    const program = join(bench.dir, 'deploy-growth.cjs');
    await bundleServices(program, [], { entry: 'sim/services/growth.ts' });
    const simulate = async (hosts: number, soakMs: number): Promise<DeploymentCost> => {
      const { stdout } = await run(process.execPath, [program, `${hosts}`, `${soakMs}`], { signal: bench.signal });
      return JSON.parse(stdout) as DeploymentCost;
    };
    return async () => {
      const { tookMs, storeCallsPerHost } = await simulate(many, defaultSoakMs);
      return {
        ratio: tookMs / (await simulate(few, defaultSoakMs)).tookMs,
        shortRatio: (await simulate(many, 1_000)).tookMs / (await simulate(few, 1_000)).tookMs,
        calls: storeCallsPerHost,
      };
    };
  },
};
