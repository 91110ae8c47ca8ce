/** Measures deployments of an application from outside, identically for every method, as a table for docs/figures.md. */
import { loadavg } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Tally, underTraffic } from '../../../test/hosts/support/traffic.ts';
import { nowMs, waitFor } from '../../../test/support/wait.ts';
import { linesOf } from '../table.ts';
import { ansible, capistrano, claudecluster, type DeployMethod, script } from './methods.ts';
import { commitVersion, hasStarted, type Instance, readInstances, type Site } from './site.ts';

/** claudecluster runs last, so that its daemons take no CPU from the others. */
export const deployMethods = [script, ansible, capistrano, claudecluster];

const scenarios = [
  { name: 'a good deployment', crashes: false, kills: false },
  { name: 'a version that crashes at start', crashes: true, kills: false },
  { name: 'controller killed, the version is good', crashes: false, kills: true },
  { name: 'controller killed, the version crashes', crashes: true, kills: true },
];
type Scenario = (typeof scenarios)[number];

interface Measured {
  cell: string;
  tally: Tally;
  /** The machine's load average at the end. */
  load: number;
}

/** The time that systemd and HAProxy get after a deployment, before the state is read. */
const calmMs = 3_000;

/** Returns how long the command ran, s. Throws if its exit code does not fit the scenario. */
async function deploy(
  site: Site,
  method: DeployMethod,
  { crashes, kills }: Scenario,
  version: string,
): Promise<number> {
  const leader = kills ? await method.leader?.(site) : undefined;
  // In a unit, the command can be killed with all its children, as when a CI runner dies.
  const unit = `deploy-${version}.service`;
  const inUnit = ['systemd-run', `--unit=${unit}`, '--pipe', '--quiet', '--uid=root', '--setenv=LANG=C.UTF-8'];
  const began = nowMs();
  const running = site.desk.run([...inUnit, ...method.argv], { timeoutMs: 300_000 });
  if (kills) {
    await waitFor(`the first start of ${version}`, () => hasStarted(site, version), { timeoutMs: 90_000, everyMs: 20 });
    const kill = ['systemctl', 'kill', '--signal=KILL'];
    await Promise.all([site.desk.ok([...kill, unit]), leader?.ok([...kill, 'claudecluster.service'])]);
    await method.finish?.(site);
  }
  const { code, stdout, stderr } = await running;
  if (!hasStarted(site, version) || (code !== 0) !== (crashes || kills)) {
    throw new Error(`${method.name}: unexpected end with exit code ${code}\n${stdout}${stderr}`);
  }
  return (nowMs() - began) / 1_000;
}

function describe(instances: Instance[], wanted: string): string {
  const states = instances.map(({ version, inRotation }) => {
    if (version === null) return '**down**';
    return `${version === wanted ? 'new' : 'old'}${inRotation ? '' : ' but **out of rotation**'}`;
  });
  return [...new Set(states)].map((state) => `${states.filter((one) => one === state).length} ${state}`).join(', ');
}

async function measure(site: Site, method: DeployMethod, scenario: Scenario, version: string): Promise<Measured> {
  const allServe = async (): Promise<boolean> =>
    (await readInstances(site)).every((one) => one.version !== null && one.inRotation);
  await waitFor('three hosts in rotation', allServe, { timeoutMs: 60_000, everyMs: 500 });
  await commitVersion(site, version, scenario.crashes);
  let seconds = 0;
  const [tally] = await underTraffic(
    site.fleet,
    { address: site.desk.address, ports: [80], slowMs: 1_000 },
    async () => {
      seconds = await deploy(site, method, scenario, version);
      await sleep(calmMs);
    },
  );
  const state = describe(await readInstances(site), version);
  if (scenario.kills) await method.repair?.(site);
  const cell = scenario.kills ? state : `${seconds.toFixed(0)} s; ${state}`;
  return { cell, tally: tally as Tally, load: loadavg()[0] ?? 0 };
}

export async function compareDeployments(site: Site, methods: DeployMethod[]): Promise<string> {
  const columns: string[][] = [];
  for (const [major, method] of methods.entries()) {
    console.error(`\n${method.name}`);
    await commitVersion(site, `${major}.0.0`);
    await method.prepare(site);
    const all: Measured[] = [];
    for (const [at, scenario] of scenarios.entries()) {
      const measured = await measure(site, method, scenario, `${major}.${at + 1}.0`);
      console.error([`  ${scenario.name}: ${measured.cell}`, ...measured.tally.failures].join('\n    '));
      all.push(measured);
    }
    const sum = (key: 'sent' | 'failed'): string =>
      all.reduce((total, { tally }) => total + tally[key], 0).toLocaleString('en');
    columns.unshift([
      method.name,
      '---',
      ...all.map(({ cell }) => cell),
      `${sum('failed')} of ${sum('sent')}`,
      String(linesOf(method)),
      all
        .slice(0, 2)
        .map(({ load }) => load.toFixed(1))
        .join(', '),
    ]);
  }
  const totals = [
    'failed requests in all four',
    'lines to maintain',
    "the machine's load average in the two timed rows",
  ];
  return ['', '---', ...scenarios.map(({ name }) => name), ...totals]
    .map((label, row) => `| ${[label, ...columns.map((column) => column[row])].join(' | ')} |`)
    .join('\n');
}
