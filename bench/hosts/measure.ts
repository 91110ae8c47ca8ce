/** Measures an update from outside, identically for every method. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Host } from '../../test/hosts/support/host.ts';
import { nowMs, waitFor } from '../../test/support/wait.ts';
import { allHealthy, bytesCounted, countBytes, type Ground, look, type Said } from './hosts.ts';
import { type Build, patience, type Way } from './way.ts';

export interface GoodUpdateResult {
  /** The duration of the command, s. */
  total: number;
  /** The same without three restarts and soaks, s. */
  overhead: number;
  /** The longest gap between two acknowledged writes, ms. */
  gap: number;
  /** Data received by the three hosts, excluding etcd traffic. */
  megabytes: number;
}

/** Returns the mean time from a service restart until the host is healthy, s. Every method pays this cost. */
export async function restartSeconds({ hosts }: Ground): Promise<number> {
  const took: number[] = [];
  for (const host of hosts) {
    const began = nowMs();
    await host.ok(['systemctl', 'restart', 'claudecluster.service']);
    await waitFor('it to be healthy', async () => (await look(host)).healthy, { timeoutMs: 60_000, everyMs: 50 });
    took.push((nowMs() - began) / 1_000);
    await allHealthy(hosts);
  }
  return took.reduce((sum, one) => sum + one, 0) / took.length;
}

/** Measures a successful update. Throws if it fails. */
export async function inPeace(ground: Ground, way: Way, build: Build, restart: number): Promise<GoodUpdateResult> {
  const { hosts } = ground;
  const probe = await ground.write();
  try {
    await Promise.all(hosts.map(countBytes));
    await sleep(1_000);
    probe.resetGap();
    const began = nowMs();
    const { code, stdout, stderr } = await way.update(ground, build);
    const total = (nowMs() - began) / 1_000;
    const bytes = await Promise.all(hosts.map(bytesCounted));
    const { longestGapMs, lost } = await probe.stop();
    const said = await Promise.all(hosts.map(look));
    if (code !== 0 || lost > 0 || said.some((one) => one.build !== build.id)) {
      throw new Error(`${way.name}: exit code ${code}, ${lost} writes lost\n${stdout}${stderr}`);
    }
    return {
      total,
      overhead: total - hosts.length * (restart + patience.soakSeconds),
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
  strike?(ground: Ground, way: Way, host: Host): Promise<void>;
}

const cutPower = async (_: Ground, _way: Way, host: Host): Promise<void> => {
  await host.cutPower();
  await sleep(5_000);
  await host.boot();
};
const killController = (ground: Ground, way: Way): Promise<void> => way.killController(ground);

export const troubles: FaultScenario[] = [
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
const calmSeconds = 12;
/** A host counts as recovered once it has worked for this long, s. */
const blinkSeconds = 2.5;

/** An unattended update with a fault. */
export async function inTrouble(ground: Ground, way: Way, trouble: FaultScenario, build: Build): Promise<FaultResult> {
  const { hosts } = ground;
  let ended = false;
  const running = way.update(ground, build).then(() => {
    ended = true;
  });
  const findDown = async (): Promise<Host | undefined> => hosts[(await lookAll(hosts)).findIndex(isDown)];
  const down = await waitFor('a host to go down', findDown, { timeoutMs: 120_000, everyMs: 50 });
  const began = nowMs();
  const striking = trouble.strike?.(ground, way, down) ?? Promise.resolve();
  let said: Said[] = [];
  let downSince: number | null = began;
  let wellSince: number | null = null;
  let longest = 0;
  for (;;) {
    const now = nowMs();
    said = await lookAll(hosts);
    if (said.some(isDown)) {
      wellSince = null;
      downSince ??= now;
    } else {
      wellSince ??= now;
      if (downSince !== null && now - wellSince > blinkSeconds * 1_000) {
        longest = Math.max(longest, wellSince - downSince);
        downSince = null;
      }
    }
    if (ended && wellSince !== null && now - wellSince > calmSeconds * 1_000) break;
    if (now - began > limitSeconds * 1_000) break;
    await sleep(200);
  }
  await striking;
  if (!ended) await way.killController(ground);
  await running;
  return { downFor: downSince === null ? longest / 1_000 : null, left: describe(said, build) };
}

const isDown = ({ healthy }: Said): boolean => !healthy;
const lookAll = (hosts: Host[]): Promise<Said[]> => Promise.all(hosts.map(look));

function describe(said: Said[], { id }: Build): string {
  const count = { 'on the new build': 0, 'on the old one': 0, 'not working': 0 };
  for (const { healthy, build } of said) {
    count[healthy ? (build === id ? 'on the new build' : 'on the old one') : 'not working'] += 1;
  }
  const parts = Object.entries(count).filter(([, many]) => many > 0);
  return parts.map(([what, many]) => `${many === said.length ? 'all' : many} ${what}`).join(', ');
}
