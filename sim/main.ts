/** `npm run sim`: bundles the simulation once and runs it in several processes. */
import { mkdtemp, rm } from 'node:fs/promises';
import { availableParallelism, tmpdir } from 'node:os';
import { join } from 'node:path';
import { bundle } from './bundle.ts';
import { splitOutcomes } from './exemptions.ts';
import { bundleMixed } from './mixed/bundle.ts';
import { readOptions } from './options.ts';
import { bundleReboots } from './reboots/bundle.ts';
import type { Sum } from './seeds.ts';
import { bundleServices } from './services/bundle.ts';
import { featureNames } from './services/features.ts';
import { runWorker } from './worker.ts';

const help = `npm run sim -- [options]

  --seeds N   how many seeds (default 1000)
  --seed S    the first one (default 1)
  --times T   runs of each seed; their traces must be equal (default 1)
  --services  deploy services instead of updating claudecluster; not with --mixed
  --with F    with --services: only the seeds that use this feature: ${featureNames.join(', ')}
  --without F with --services: only the seeds that do not use it
  --reboots   reboot the hosts instead; not with --services or --mixed
  --mixed     run this version and the previous release in one cluster
  --trace     print the trace of one seed
  --jobs J    processes (default: one per core)

Exit code 0: no promise was broken, and every repeated seed had the same trace; 1 otherwise; 2: wrong usage.
`;

const options = readOptions(help, {
  numbers: { seeds: 1_000, seed: 1, times: 1, jobs: availableParallelism() },
  texts: { with: '', without: '' },
  flags: ['trace', 'mixed', 'services', 'reboots'],
});

async function main(): Promise<number> {
  if (options.services && options.mixed) {
    process.stderr.write('--services cannot be combined with --mixed: the mixed simulation has no services\n');
    return 2;
  }
  if (options.reboots && (options.services || options.mixed)) {
    process.stderr.write('--reboots has services of its own and one version: omit --services and --mixed\n');
    return 2;
  }
  for (const option of ['with', 'without'] as const) {
    if (options[option] === '' || (options.services && featureNames.some((name) => name === options[option]))) continue;
    process.stderr.write(`--${option} needs --services, and one of ${featureNames.join(', ')}\n`);
    return 2;
  }
  const dir = await mkdtemp(join(tmpdir(), 'claudecluster-sim-'));
  const startMs = Date.now();
  const total: Sum = { seeds: 0, violations: 0, mismatches: 0, events: 0, hash: 0, outcomes: {} };
  const onLine = (line: string): void => {
    const parsed = line.startsWith('{') ? (JSON.parse(line) as { sum?: Sum }) : {};
    if (parsed.sum === undefined) return void process.stdout.write(`${line}\n`);
    const { sum } = parsed;
    total.seeds += sum.seeds;
    total.violations += sum.violations;
    total.mismatches += sum.mismatches;
    total.events += sum.events;
    total.hash = (total.hash + sum.hash) >>> 0;
    for (const [name, count] of Object.entries(sum.outcomes))
      total.outcomes[name] = (total.outcomes[name] ?? 0) + count;
  };
  try {
    const file = join(dir, 'sim.cjs');
    if (options.services) await bundleServices(file);
    else if (options.reboots) await bundleReboots(file);
    else await (options.mixed ? bundleMixed(file) : bundle(file));
    const seeds = options.trace ? 1 : options.seeds;
    const jobs = Math.min(seeds, options.trace ? 1 : options.jobs);
    const runs = Array.from({ length: jobs }, (_, at) => {
      const first = String(options.seed + at);
      const args = [
        '--seed',
        first,
        '--seeds',
        String(seeds - at),
        '--step',
        String(jobs),
        '--times',
        String(options.times),
        ...(options.with === '' ? [] : ['--with', options.with]),
        ...(options.without === '' ? [] : ['--without', options.without]),
      ];
      return runWorker(file, options.trace ? [...args, '--trace'] : args, onLine);
    });
    await Promise.all(runs);
  } finally {
    await rm(dir, { recursive: true, force: true });
  }
  const seconds = Math.round((Date.now() - startMs) / 100) / 10;
  process.stdout.write(
    `${JSON.stringify({ ...total, ...splitOutcomes(total.outcomes), times: options.times, seconds })}\n`,
  );
  const idle = ['changed over', 'led by both'].find((what) => total.outcomes[what] === undefined);
  if (options.mixed && total.seeds >= 100 && idle !== undefined) {
    process.stderr.write(`no seed had the outcome "${idle}", so this run did not test mixed versions`);
    return 1;
  }
  return total.violations + total.mismatches === 0 ? 0 : 1;
}

process.exitCode = await main();
