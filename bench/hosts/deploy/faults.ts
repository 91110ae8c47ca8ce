/** Deploys the shop behind HAProxy and under traffic, with faults, and observes the result from outside. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { startBalancer } from '../../../test/hosts/support/balancers.ts';
import { type Tally, underTraffic } from '../../../test/hosts/support/traffic.ts';
import { nowMs, waitFor } from '../../../test/support/wait.ts';
import { crashingFrom, shop } from './apps.ts';
import type { DeployMethod } from './methods.ts';
import { askHaproxy, commandUnit, runCommand, type Site, versionOn, writeVersion } from './site.ts';

export const scenarios = [
  { name: 'a good deployment', version: 2, kills: false },
  { name: 'a version that crashes at start', version: crashingFrom, kills: false },
  { name: 'controller killed, the version is good', version: 3, kills: true },
  { name: 'controller killed, the version crashes', version: crashingFrom + 1, kills: true },
];
type Scenario = (typeof scenarios)[number];

export interface Aftermath {
  cell: string;
  tally: Tally;
}

/** The time that systemd and HAProxy get after a deployment, before the state is read. */
export const idleMs = 3_000;

function hasStarted({ hosts }: Site, version: number): boolean {
  const states = ['var/lib/private/shop', 'var/lib/private/claudecluster-services/shop'];
  return hosts.some(({ root }) => states.some((state) => existsSync(join(root, state, `started-${version}`))));
}

/** Returns how long the command ran, s. Throws if its exit code does not fit the scenario. */
async function deploy(site: Site, method: DeployMethod, { version, kills }: Omit<Scenario, 'name'>): Promise<number> {
  await writeVersion(site, shop, version);
  await method.publish?.(site, shop);
  const leader = kills ? await method.leader?.(site) : undefined;
  const began = nowMs();
  const running = runCommand(site, method.deploy(shop));
  if (kills) {
    await waitFor(`the first start of ${version}`, () => hasStarted(site, version), { timeoutMs: 90_000, everyMs: 20 });
    const kill = ['systemctl', 'kill', '--signal=KILL'];
    await Promise.all([site.desk.ok([...kill, commandUnit]), leader?.ok([...kill, 'claudecluster.service'])]);
    await method.finish?.(site, shop);
  }
  const { code, stdout, stderr } = await running;
  if (!hasStarted(site, version) || (code !== 0) !== (version >= crashingFrom || kills)) {
    throw new Error(`${method.name}: unexpected end with exit code ${code}\n${stdout}${stderr}`);
  }
  return (nowMs() - began) / 1_000;
}

interface Instance {
  version: number | null;
  inRotation: boolean;
}

async function readInstances(site: Site): Promise<Instance[]> {
  const rows = (await askHaproxy(site, 'show stat')).split('\n').map((line) => line.split(','));
  const status = rows[0]?.indexOf('status') ?? -1;
  return Promise.all(
    site.hosts.map(async (host) => ({
      version: await versionOn(site, host),
      inRotation: rows.some((row) => row[1] === host.name && row[status]?.startsWith('UP')),
    })),
  );
}

export function describeInstances(instances: Instance[], wanted: number): string {
  const states = instances.map(({ version, inRotation }) => {
    if (version === null) return '**down**';
    return `${version === wanted ? 'new' : 'old'}${inRotation ? '' : ' but **out of rotation**'}`;
  });
  return [...new Set(states)].map((state) => `${states.filter((one) => one === state).length} ${state}`).join(', ');
}

async function measure(site: Site, method: DeployMethod, scenario: Scenario): Promise<Aftermath> {
  const allServe = async (): Promise<boolean> =>
    (await readInstances(site)).every((one) => one.version !== null && one.inRotation);
  await waitFor('three hosts in rotation', allServe, { timeoutMs: 60_000, everyMs: 500 });
  let seconds = 0;
  const traffic = { address: site.desk.address, ports: [80], slowMs: 1_000 };
  const [tally] = (await underTraffic(site.fleet, traffic, async () => {
    seconds = await deploy(site, method, scenario);
    await sleep(idleMs);
  })) as [Tally];
  const state = describeInstances(await readInstances(site), scenario.version);
  if (scenario.kills) await method.repair?.(site);
  const cell = scenario.kills ? state : `${seconds.toFixed(0)} s; ${state}`;
  console.error([`  ${scenario.name}: ${cell}`, ...tally.failures].join('\n    '));
  return { cell, tally };
}

/** Returns one result for each scenario. */
export async function measureFaults(site: Site, method: DeployMethod): Promise<Aftermath[]> {
  await writeVersion(site, shop, 1);
  await method.publish?.(site, shop);
  await site.desk.ok(method.deploy({ ...shop, drain: 0 }));
  // HAProxy ignores an agent that does not listen, so this file suits all methods.
  await startBalancer(site.desk, { file: 'haproxy-agent.cfg', port: 80, service: { name: 'shop', port: 3000 } });
  const all: Aftermath[] = [];
  for (const scenario of scenarios) all.push(await measure(site, method, scenario));
  await site.desk.ok(['systemctl', 'stop', 'haproxy-80']);
  return all;
}
