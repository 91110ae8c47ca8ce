/** Measures an update from outside, identically for every method. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Host } from '../../test/hosts/support/host.ts';
import { nowMs, waitFor } from '../../test/support/wait.ts';
import { allHealthy, bytesCounted, countBytes, type HostHealth, readHealth, type Testbed } from './hosts.ts';
import type { Build, UpdateMethod } from './way.ts';

export interface GoodUpdateResult {
  /** The duration of the command, s. */
  total: number;
  /** The longest gap between two acknowledged writes, ms. */
  gap: number;
  /** Data received by the three hosts, excluding etcd traffic. */
  megabytes: number;
}

/** Returns the mean time from a service restart until the host is healthy, s. Every method pays this cost. */
export async function restartSeconds({ hosts }: Testbed): Promise<number> {
  const took: number[] = [];
  for (const host of hosts) {
    const began = nowMs();
    await host.ok(['systemctl', 'restart', 'claudecluster.service']);
    await waitFor('it to be healthy', async () => (await readHealth(host)).healthy, { timeoutMs: 60_000, everyMs: 50 });
    took.push((nowMs() - began) / 1_000);
    await allHealthy(hosts);
  }
  return took.reduce((sum, one) => sum + one, 0) / took.length;
}

/** The busy writer finds short gaps, but it takes so much processor time that it slows the update down. */
const writerPauseMs = { paced: 100, busy: 5 };

/** Measures a successful update. Throws if it fails. */
export async function measureGoodUpdate(
  testbed: Testbed,
  method: UpdateMethod,
  build: Build,
  writer: keyof typeof writerPauseMs,
): Promise<GoodUpdateResult> {
  const { hosts } = testbed;
  await method.untilIdle?.();
  const probe = await testbed.write(writerPauseMs[writer]);
  try {
    await Promise.all(hosts.map(countBytes));
    await sleep(1_000);
    probe.resetGap();
    const began = nowMs();
    const { code, stdout, stderr } = await method.update(testbed, build);
    const total = (nowMs() - began) / 1_000;
    const bytes = await Promise.all(hosts.map(bytesCounted));
    const { longestGapMs, lost } = await probe.stop();
    const states = await Promise.all(hosts.map(readHealth));
    if (code !== 0 || lost > 0 || states.some((one) => one.build !== build.id)) {
      throw new Error(`${method.name}: exit code ${code}, ${lost} writes lost\n${stdout}${stderr}`);
    }
    return {
      total,
      gap: longestGapMs,
      megabytes: bytes.reduce((sum, one) => sum + one, 0) / 1e6,
    };
  } finally {
    probe.kill();
  }
}

export interface FaultScenario {
  name: string;
  /** True if the scenario uses a working build. */
  good: boolean;
  behaviour?: 'crash' | 'hang' | 'dies-after=2000';
  /** Injects the fault as soon as `host`, the first to restart on the new build, is down. */
  strike?(testbed: Testbed, method: UpdateMethod, host: Host): Promise<void>;
}

const cutPower = async (_: Testbed, _way: UpdateMethod, host: Host): Promise<void> => {
  await host.cutPower();
  await sleep(5_000);
  await host.boot();
};
const killController = (testbed: Testbed, method: UpdateMethod): Promise<void> => method.killController(testbed);

export const faultScenarios: FaultScenario[] = [
  { name: 'a build that crashes at start', good: false, behaviour: 'crash' },
  { name: 'a build that hangs', good: false, behaviour: 'hang' },
  { name: 'a build that dies 2 s after it was healthy', good: false, behaviour: 'dies-after=2000' },
  { name: 'controller killed, the build is good', good: true, strike: killController },
  { name: 'controller killed, the build hangs', good: false, behaviour: 'hang', strike: killController },
  { name: 'a host without power for 5 s, the build is good', good: true, strike: cutPower },
  { name: 'a host without power for 5 s, the build hangs', good: false, behaviour: 'hang', strike: cutPower },
];

export interface FaultResult {
  /** The longest time with an unhealthy host, s. Null if the hosts had not recovered after `limitSeconds`. */
  downFor: number | null;
  /** What the hosts run at the end. */
  left: string;
}

/** How long the hosts are left unattended, s. */
export const limitSeconds = 90;
/** The scenario ends once all hosts have been healthy for this long. */
const healthySeconds = 12;
/** A host counts as recovered once it has worked for this long, s. */
const blinkSeconds = 2.5;

/** An unattended update with a fault. */
export async function measureFault(
  testbed: Testbed,
  method: UpdateMethod,
  scenario: FaultScenario,
  build: Build,
): Promise<FaultResult> {
  const { hosts } = testbed;
  let ended = false;
  const running = method.update(testbed, build).then(() => {
    ended = true;
  });
  const findDown = async (): Promise<Host | undefined> => hosts[(await readAllHealth(hosts)).findIndex(isDown)];
  const down = await waitFor('a host to go down', findDown, { timeoutMs: 120_000, everyMs: 50 });
  const began = nowMs();
  const striking = scenario.strike?.(testbed, method, down) ?? Promise.resolve();
  let states: HostHealth[] = [];
  let downSince: number | null = began;
  let healthySince: number | null = null;
  let longest = 0;
  for (;;) {
    const now = nowMs();
    states = await readAllHealth(hosts);
    if (states.some(isDown)) {
      healthySince = null;
      downSince ??= now;
    } else {
      healthySince ??= now;
      if (downSince !== null && now - healthySince > blinkSeconds * 1_000) {
        longest = Math.max(longest, healthySince - downSince);
        downSince = null;
      }
    }
    if (ended && healthySince !== null && now - healthySince > healthySeconds * 1_000) break;
    if (now - began > limitSeconds * 1_000) break;
    await sleep(200);
  }
  await striking;
  if (!ended) await method.killController(testbed);
  await running;
  return { downFor: downSince === null ? longest / 1_000 : null, left: describe(states, build) };
}

const isDown = ({ healthy }: HostHealth): boolean => !healthy;
const readAllHealth = (hosts: Host[]): Promise<HostHealth[]> => Promise.all(hosts.map(readHealth));

function describe(states: HostHealth[], { id }: Build): string {
  const count = { 'on the new build': 0, 'on the old one': 0, 'not working': 0 };
  for (const { healthy, build } of states) {
    count[healthy ? (build === id ? 'on the new build' : 'on the old one') : 'not working'] += 1;
  }
  const parts = Object.entries(count).filter(([, many]) => many > 0);
  return parts.map(([what, many]) => `${many === states.length ? 'all' : many} ${what}`).join(', ');
}
