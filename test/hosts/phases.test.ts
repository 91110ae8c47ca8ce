/** Power loss and network partitions at each point of a node's update. The tests share one cluster of three. */
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { expect, it } from 'vitest';
import type { UpdateEvent } from '../../src/cluster/update/record.ts';
import { waitFor } from '../support/wait.ts';
import { makeArchive } from './support/archive.ts';
import { eventLogOf, installedOn, state, update, useHosts, waitUntilHealthy } from './support/cluster.ts';
import type { Host } from './support/host.ts';

const { hosts, fleet, roles, logs } = useHosts(3);

/** A phase that has begun, or a step that is being done. */
type Point = 'staged' | 'activate' | 'trial' | 'committed';

/** True if the update that `by` watches has reached `point` on `host`. */
function has(by: Host, host: Host, point: Point): boolean {
  if (!existsSync(eventLogOf(by))) return false;
  const lines = readFileSync(eventLogOf(by), 'utf8').split('\n').slice(0, -1);
  return lines.some((line) => {
    const { event } = JSON.parse(line) as { event?: UpdateEvent };
    return event?.nodeId === host.name && [event.phase, event.step?.kind].includes(point);
  });
}

interface Fault {
  what: string;
  begin(victim: Host, leads: Host): Promise<void>;
  end(victim: Host): Promise<void>;
  points: Point[];
}

async function cutFromAll(victim: Host, way: 'both' | 'out'): Promise<void> {
  for (const other of hosts) if (other !== victim) fleet().cut(victim, other, way);
}
const later = async (victim: Host): Promise<void> => {
  await new Promise((done) => setTimeout(done, 15_000));
  fleet().heal(victim);
};
const always: Point[] = ['staged', 'activate', 'trial', 'committed'];
const faults: Fault[] = [
  { what: 'loses its power', begin: (victim) => victim.cutPower(), end: (victim) => victim.boot(), points: always },
  {
    what: 'is cut off',
    begin: (victim) => cutFromAll(victim, 'both'),
    end: later,
    points: always,
  },
  {
    what: 'loses all outgoing packets',
    begin: (victim) => cutFromAll(victim, 'out'),
    end: later,
    points: ['activate', 'trial'],
  },
  {
    what: 'does not reach the leader',
    begin: async (victim, leads) => fleet().cut(victim, leads),
    end: later,
    points: ['activate', 'trial'],
  },
];

const each = faults.flatMap((fault) => fault.points.map((point) => [fault.what, point, fault] as const));
it.each(each)('a host that %s at "%s" recovers on the old or the new release', expectRecovery);

async function expectRecovery(what: string, point: Point, { begin, end }: Fault): Promise<void> {
  const { leads, victim } = await roles();
  const before = installedOn(victim);
  const name = await makeArchive(`${what.replaceAll(' ', '-')}-${point}`);
  rmSync(eventLogOf(leads), { force: true });
  const running = update(leads, name, '--only', victim.name);
  await waitFor(`it to come to ${point}`, () => has(leads, victim, point), { timeoutMs: 120_000, everyMs: 20 });
  await begin(victim, leads);
  await end(victim);
  const { outcome } = await running;
  await waitUntilHealthy(leads, 3);
  const now = installedOn(victim);
  expect([outcome, existsSync(state(victim, 'trial.json'))], await logs()).toEqual([
    now === before ? expect.stringMatching(/rolled-back|failed/) : 'committed',
    false,
  ]);
}
