/** `npm run bench:hosts -- --boot` measures a server with few and with many services, beside an earlier release. */
import { execFile, execFileSync } from 'node:child_process';
import { copyFileSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs, promisify } from 'node:util';
import { type Fleet, startFleet } from '../../test/hosts/support/fleet.ts';
import type { Host } from '../../test/hosts/support/host.ts';
import { memoryOf } from '../../test/hosts/support/memory.ts';
import { repoRoot } from '../../test/support/cli.ts';
import { waitFor } from '../../test/support/wait.ts';
import { packageOf } from '../../test/versions/support/build.ts';
import { lastRelease, releaseNamed } from '../../test/versions/support/select-releases.ts';
import { median } from '../harness.ts';
import { type Comparison, measuredOn, packageInto } from './comparison.ts';
import { addServices, briefWatch, deploy, installServer, type Server } from './small-services.ts';
import { writeInto } from './table.ts';

const defaultBaseline = lastRelease().name;

const help = `Usage: npm run bench:hosts -- --boot [--services N]… [--runs N] [--against RELEASE] [--verbose] [--write]

  --services N        measure with N services (default: 3 and 30)
  --runs N            the number of boots of each server, each with five deployments (default 3)
  --against RELEASE   a name in test/versions/releases.json (default ${defaultBaseline})
  --verbose           print the processor time of each unit after each boot, and the memory of each idle process
  --write             put the table into docs/internals/figures.md, and the idle cost into README.md

The hosts run Debian 13, unless HOSTS_DEBIAN=12. It takes about a quarter of an hour.
Exit codes: 0 measured · 1 measurement failed · 2 usage
`;

/** Work that a boot only postpones falls into this time. */
const aftermathMs = 15_000;
/** A daemon's first minute has checks that it does not repeat, and root's helper stays that long after a deployment. */
const idleAfterMs = 100_000;
/** A host records its figures for `top` once in this time. */
const idleMs = 60_000;
const timedDeployments = 4;

const figures = {
  bootS: { name: 'boot until all answer', unit: 's' },
  bootCpuS: { name: 'processor time until then', unit: 's' },
  settledCpuS: { name: `the same with the next ${aftermathMs / 1_000} s`, unit: 's' },
  deployS: { name: 'one deployment', unit: 's' },
  deployCpuS: { name: "the server's processor time for it", unit: 's' },
};
type Run = Record<keyof typeof figures, number>;

const idleFigures = {
  percent: { name: 'idle processor use, of one core', unit: '%' },
  memoryMb: { name: 'idle memory of claudecluster, etcd and the proxy', unit: 'MB' },
};
type Idle = Record<keyof typeof idleFigures, number>;

export const boot: Comparison = {
  help,
  parse(args) {
    const [text, flag] = [{ type: 'string' }, { type: 'boolean' }] as const;
    const options = {
      services: { ...text, multiple: true },
      runs: text,
      against: text,
      verbose: flag,
      write: flag,
    } as const;
    const { values } = parseArgs({ args, options });
    const counts = (values.services?.map(Number) ?? [3, 30]).toSorted((one, other) => one - other);
    const runs = Number(values.runs ?? 3);
    if (![...counts, runs].every((one) => Number.isInteger(one) && one > 0))
      throw new Error('--services and --runs take a positive whole number');
    const baseline = releaseNamed(values.against ?? defaultBaseline);
    return async (packages, defer) => {
      const arch = execFileSync('dpkg', ['--print-architecture'], { encoding: 'utf8' }).trim();
      copyFileSync(await packageOf(baseline, arch), join(packages, 'baseline.deb'));
      await packageInto(packages, { debOnly: true });
      const fleet = await startFleet(2, { packages, privateNetworks: true, also: ['haproxy'] });
      defer(() => fleet.stop());
      const [older, newer] = await Promise.all([
        install(fleet.hosts[0] as Host, baseline.name, 'baseline.deb'),
        install(fleet.hosts[1] as Host, 'this tree', 'this.deb'),
      ]);
      const rows = [['services', 'figure', older.label, newer.label, 'ratio'], Array<string>(5).fill('---')];
      const headlines: string[] = [];
      const verbose = values.verbose === true;
      for (const count of counts) {
        await Promise.all([older, newer].map((server) => grow(fleet, server, count)));
        const pairs: [Run, Run][] = [];
        const measureOne = (server: Server): Promise<Run> => measure(fleet, server, verbose);
        while (pairs.length < runs) pairs.push([await measureOne(older), await measureOne(newer)]);
        const idle = await Promise.all([measureIdle(fleet, older, verbose), measureIdle(fleet, newer, verbose)]);
        rows.push(...rowsOf(count, figures, pairs), ...rowsOf(count, idleFigures, [idle]));
        headlines.push(asHeadline(count, idle[1]));
      }
      const note = `Medians of ${runs} runs, in which the two servers take turns. They are idle together, once. ${measuredOn()}`;
      const table = `${rows.map((row) => `| ${row.join(' | ')} |`).join('\n')}\n\n${note}`;
      console.log(table);
      if (!values.write) return;
      writeInto(join(repoRoot, 'docs/internals/figures.md'), '--boot --write', table);
      writeInto(join(repoRoot, 'README.md'), '--boot --write', headlines.join(' '));
    };
  },
};

const asHeadline = (count: number, { percent, memoryMb }: Idle): string =>
  `With ${count} services, an idle server uses ${percent.toFixed(1)} % of a core, and ${memoryMb.toFixed(0)} MB besides the applications.`;

/** Like the following steps, it leaves the server off, so that only one runs during a measurement. */
async function install(host: Host, label: string, deb: string): Promise<Server> {
  const server = await installServer(host, label, deb);
  await shutDown(host);
  return server;
}

async function shutDown(host: Host): Promise<void> {
  const down = host.whenDown();
  await host.run(['systemctl', 'poweroff']);
  await down;
}

async function grow(fleet: Fleet, server: Server, count: number): Promise<void> {
  const { host } = server;
  await host.boot();
  await waitFor('the node', () => host.ok(['claudecluster', 'services']), { timeoutMs: 120_000, everyMs: 1_000 });
  await addServices(server, count);
  await waitForAnswers(fleet, server);
  await shutDown(host);
}

/** The visitor is outside the host, so its work does not count. The certificates are from the cluster's local CA. */
async function waitForAnswers({ inLan: [program = '', ...inLan] }: Fleet, { host, greetings }: Server): Promise<void> {
  for (const [name, greeting] of greetings) {
    const target = ['--insecure', '--resolve', `${name}.test:443:${host.address}`, `https://${name}.test/`];
    const answers = async (): Promise<boolean> =>
      (await promisify(execFile)(program, [...inLan, 'curl', '-fsS', '--max-time', '20', ...target])).stdout ===
      greeting;
    await waitFor(`${name} on ${host.name} to answer`, answers, { timeoutMs: 300_000, everyMs: 100 });
  }
}

async function measure(fleet: Fleet, server: Server, verbose: boolean): Promise<Run> {
  const { host, label, greetings } = server;
  const read = () => ({ atS: performance.now() / 1_000, cpuS: cpuSecondsOf(host.cgroup) });
  const off = read();
  const [answering] = await Promise.all([waitForAnswers(fleet, server).then(read), host.boot()]);
  await sleep(aftermathMs);
  const settled = read();
  if (verbose) console.error(`${label}, ${greetings.size} services:\n${describeUnits(host, settled.cpuS - off.cpuS)}`);
  // The first deployment after a boot fills the compile cache of root's programs.
  await deploy(server, 'app1');
  const before = read();
  for (let done = 0; done < timedDeployments; done += 1) await deploy(server, 'app1');
  const deployed = read();
  await deploy(server, 'app1', briefWatch);
  await waitForAnswers(fleet, server);
  await shutDown(host);
  return {
    bootS: answering.atS - off.atS,
    bootCpuS: answering.cpuS - off.cpuS,
    settledCpuS: settled.cpuS - off.cpuS,
    deployS: (deployed.atS - before.atS) / timedDeployments,
    deployCpuS: (deployed.cpuS - before.cpuS) / timedDeployments,
  };
}

/** A deployment comes first, because a server needs less memory before its first one. */
async function measureIdle(fleet: Fleet, server: Server, verbose: boolean): Promise<Idle> {
  const { host } = server;
  await Promise.all([waitForAnswers(fleet, server), host.boot()]);
  await deploy(server, 'app1', briefWatch);
  await sleep(idleAfterMs);
  const beforeS = cpuSecondsOf(host.cgroup);
  await sleep(idleMs);
  const percent = (100 * (cpuSecondsOf(host.cgroup) - beforeS)) / (idleMs / 1_000);
  const memory = await waitFor('the memory of the host', () => memoryOf(host), { timeoutMs: 5_000 });
  if (verbose) console.error(`${server.label}, idle:\n${memory.table}`);
  await shutDown(host);
  return { percent, memoryMb: memory.pssMb };
}

/** Of a control group and those below it, including the processes that have ended. */
const cpuSecondsOf = (group: string): number =>
  Number(/^usage_usec (\d+)/.exec(readFileSync(join(group, 'cpu.stat'), 'utf8'))?.[1]) / 1e6;

/** A slice keeps the time of its units that have ended. The group of systemd itself outlasts a boot, so it is the rest. */
function describeUnits(host: Host, totalS: number): string {
  const slice = join(host.cgroup, 'payload/system.slice');
  const units = readdirSync(slice)
    .filter((name) => /\.(service|slice)$/.test(name))
    .map((name) => ({ name, seconds: cpuSecondsOf(join(slice, name)) }));
  const endedS = units.reduce((rest, { seconds }) => rest - seconds, cpuSecondsOf(slice));
  const others = [
    { name: 'systemd', seconds: totalS - cpuSecondsOf(slice) },
    { name: 'units that have ended', seconds: endedS },
  ];
  return [...units, ...others]
    .filter(({ seconds }) => seconds >= 0.05)
    .toSorted((one, other) => other.seconds - one.seconds)
    .map(({ name, seconds }) => `${seconds.toFixed(2).padStart(7)} s  ${name}`)
    .join('\n');
}

/** A ratio compares the runs of one pair, so a machine whose speed drifts does not change it. */
function rowsOf<Key extends string>(
  count: number,
  names: Record<Key, { name: string; unit: string }>,
  pairs: [older: Record<Key, number>, newer: Record<Key, number>][],
): string[][] {
  return (Object.keys(names) as Key[]).map((key) => {
    const { name, unit } = names[key];
    const cell = (values: number[]): string => `${median(values).toFixed(unit === 'MB' ? 0 : 2)} ${unit}`;
    const ratios = pairs.map(([older, newer]) => newer[key] / older[key]);
    const range =
      ratios.length === 1 ? '' : ` (${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)})`;
    const cells = [cell(pairs.map(([older]) => older[key])), cell(pairs.map(([, newer]) => newer[key]))];
    return [String(count), name, ...cells, `${median(ratios).toFixed(2)}${range}`];
  });
}
