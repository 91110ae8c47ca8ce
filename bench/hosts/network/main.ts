/**
 * `npm run bench:hosts -- --network` measures what an image's own network costs, beside the host's network.
 * - choice.ts: the options
 * - services.ts: the image and its deployments
 * - loads.ts, wrk.lua: the traffic
 * - units.ts: processor time and memory
 * - rows.ts: the table
 */
import { readFileSync } from 'node:fs';
import { loadavg } from 'node:os';
import { join } from 'node:path';
import { installPrograms } from '../../../scripts/lib/setup.js';
import { type Fleet, startFleet } from '../../../test/hosts/support/fleet.ts';
import type { Host } from '../../../test/hosts/support/host.ts';
import { networkPackages } from '../../../test/hosts/support/network-images.ts';
import { repoRoot } from '../../../test/support/cli.ts';
import { type Comparison, measuredOn, packageInto } from '../comparison.ts';
import { untilIdle } from '../deploy/usage.ts';
import { writeInto } from '../table.ts';
import { type Choice, parseChoice } from './choice.ts';
import { findTarget, loads, measureLoad, startOtherServer } from './loads.ts';
import { asTable, type LoadResult, type Results, type Round } from './rows.ts';
import { buildNginxImage, deployRelease, installNode, type Service, services } from './services.ts';
import { type Memory, memoryByProcess, memoryOf } from './units.ts';

const allParts = ['deploy', ...Object.keys(loads)];
const loadSeconds = 2;

const help = `Usage: npm run bench:hosts -- --network [--only PART,PART] [--runs N] [--verbose] [--write]

  --only PART,PART   some of ${allParts.join(', ')} (default: all)
  --runs N           report the median of this many rounds (default 5)
  --verbose          print each round, and the memory of each process
  --write            put the table into docs/internals/figures.md; it needs all parts

The host runs Debian 13, unless HOSTS_DEBIAN=12.
Exit codes: 0 measured · 1 measurement failed · 2 usage
`;

export const network: Comparison = {
  help,
  parse(args) {
    const choice = parseChoice(args, allParts);
    return async (packages, defer) => {
      installPrograms([{ program: 'wrk', package: 'wrk' }], { optional: false });
      const loadBefore = (loadavg()[0] ?? 0).toFixed(1);
      const image = await buildNginxImage();
      await packageInto(packages, { debOnly: true });
      const fleet = await startFleet(1, { packages, also: networkPackages, plainDisk: true, privateNetworks: true });
      defer(() => fleet.stop());
      defer(await startOtherServer(fleet));
      const results = await measure(fleet, image, choice);
      const rounds = choice.runs > 1 ? `Medians of ${choice.runs} rounds` : 'One round';
      const where = `${await describeHost(fleet.hosts[0] as Host)}. ${measuredOn()}`;
      const table = `${asTable(results)}\n\n${rounds} on ${where} The load average was ${loadBefore} before the run.`;
      console.log(table);
      if (choice.write) writeInto(join(repoRoot, 'docs/internals/figures.md'), '--network --write', table);
    };
  },
};

async function describeHost(host: Host): Promise<string> {
  const debian = Number.parseInt(readFileSync(join(host.root, 'etc/debian_version'), 'utf8'), 10);
  const passt = await host.ok(['dpkg-query', '--show', 'passt']);
  return `Debian ${debian} with ${passt.trim().replace('\t', ' ')}`;
}

/** The services take turns to go first. */
async function inRounds<T>(count: number, one: (service: Service, round: number) => Promise<T>): Promise<Round<T>[]> {
  const rounds: Round<T>[] = [];
  for (let round = 0; round < count; round += 1) {
    const entries: [Service, T][] = [];
    for (const service of round % 2 === 0 ? services : services.toReversed())
      entries.push([service, await one(service, round)]);
    rounds.push(Object.fromEntries(entries) as Round<T>);
  }
  return rounds;
}

async function measure(fleet: Fleet, image: string, { parts, runs, verbose }: Choice): Promise<Results> {
  const host = fleet.hosts[0] as Host;
  await installNode(host);
  const deployments = parts.includes('deploy') ? await measureDeployments(host, image, runs) : [];
  if (verbose) console.error(deployments);

  // The databases come only now, because they would lengthen both deployments alike.
  for (const service of services)
    await deployRelease(host, { image, service, version: 'last', fields: { database: 'postgres' } });
  const targets = { shared: await findTarget(fleet, host, 'shared'), own: await findTarget(fleet, host, 'own') };
  const readMemory = async (): Promise<Round<Memory>> => {
    await untilIdle([host]);
    if (verbose) console.error(memoryByProcess(targets.own.units.application));
    return { shared: memoryOf(targets.shared.units.application), own: memoryOf(targets.own.units.application) };
  };
  const idle = await readMemory();

  const results: LoadResult[] = [];
  for (const [part, load] of Object.entries(loads)) {
    if (!parts.includes(part)) continue;
    console.error(load.what);
    // The first requests would include the time that V8 takes to compile the keeper's code.
    await inRounds(1, (service) => load.send(targets[service], 1));
    const rounds = await inRounds(runs, (service) => measureLoad(load, targets[service], loadSeconds));
    if (verbose) console.error(rounds);
    results.push({ what: load.what, rounds, memory: await readMemory() });
  }
  return { deployments, idle, loads: results };
}

async function measureDeployments(host: Host, image: string, runs: number): Promise<Round<number>[]> {
  console.error('deploying a changed file');
  for (const service of services) await deployRelease(host, { image, service, version: 'first' });
  return inRounds(runs, (service, round) => deployRelease(host, { image, service, version: String(round + 1) }));
}
