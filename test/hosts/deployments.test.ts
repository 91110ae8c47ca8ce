/** Deployments on a cluster of three hosts. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { eventLogOf, property, statusOf, update, useHosts, waitUntilHealthy } from './support/cluster.ts';
import {
  type App,
  answerOf,
  deploy,
  deployGood,
  deployWords,
  expectCommitted,
  greetingOf,
  isOnTrial,
  openGate,
  recoverAfterFailures,
  unitOf,
  waitForResult,
  waitForStart,
  waitForState,
  writeApp,
} from './support/services.ts';

const { hosts, at, roles } = useHosts(3);
recoverAfterFailures(hosts);

async function expectEverywhere(app: App, port?: number): Promise<void> {
  expect(await Promise.all(hosts.map((host) => answerOf(host, port)))).toEqual(hosts.map(() => greetingOf(app)));
}

/** Watches the hosts' disks. The returned function checks that each name had its trial on each host, and alone. */
function watchTrials(...names: string[]): () => void {
  const all = hosts.flatMap((host) => names.map((name) => ({ host, name, label: `${name} on ${host.name}` })));
  const isOpen = ({ host, name }: (typeof all)[number]): boolean => isOnTrial(host, name);
  const seen = new Set<string>();
  const timer = setInterval(() => {
    // The second reading drops a trial that ended during the first.
    const open = all.filter(isOpen).filter(isOpen);
    for (const one of open) {
      const together = open.filter(({ host, name }) => host === one.host || name === one.name);
      seen.add(together.map(({ label }) => label).join(' with '));
    }
  }, 50);
  onTestFinished(() => clearInterval(timer));
  return () => expect([...seen].sort()).toEqual(all.map(({ label }) => label).sort());
}

/** Starts a deployment of shop that stays on trial on its first host until `finish`. */
async function holdFirstHost(by = at(0)): Promise<{ finish(): Promise<void> }> {
  const app = writeApp(by, { gated: true, manifest: { ready: '10m' } });
  const running = deploy(by, app);
  await waitForStart(hosts, app);
  return {
    async finish() {
      await Promise.all(hosts.map(async (host) => openGate(await waitForStart([host], app), app)));
      expectCommitted(await running);
      await expectEverywhere(app);
    },
  };
}

const waitForHostHold = (events: string): Promise<boolean> =>
  waitFor('a wait for the host hold', () => readFileSync(events, 'utf8').includes('host-hold'), { timeoutMs: 120_000 });

it('a good release reaches three hosts one at a time, and `logs` collects from all of them', async () => {
  const expectNoOverlap = watchTrials('shop');
  const app = await deployGood(at(1));
  expectNoOverlap();
  await expectEverywhere(app);
  const log = await at(2).ok(['claudecluster', 'logs', 'shop']);
  for (const { name } of hosts) expect(log).toContain(`${name} ${app.version} | ${greetingOf(app)} listens`);
});

it('a deployment is committed although its leader is killed during a trial', async () => {
  const { leads, other } = await roles();
  const expectNoOverlap = watchTrials('shop');
  const { finish } = await holdFirstHost(other);
  const { epoch } = (await statusOf(other)).cluster;
  await leads.ok(['systemctl', 'kill', '--signal=KILL', 'claudecluster']);
  await finish();
  expectNoOverlap();
  await waitUntilHealthy(other, 3);
  expect((await statusOf(other)).cluster.epoch).toBeGreaterThan(epoch);
});

it('two services deploy at once, and take turns on each host', async () => {
  const expectNoOverlap = watchTrials('shop', 'cart');
  const { finish } = await holdFirstHost();
  const cart = writeApp(at(1), { manifest: { name: 'cart', port: 3001 } });
  const running = at(1).run(['sh', '-c', 'claudecluster "$@" --yes --json > /root/events', 'sh', ...deployWords(cart)]);
  await waitForHostHold(join(at(1).root, 'root/events'));
  await Promise.all([finish(), running]);
  expectCommitted(await waitForResult(at(1), 'cart'));
  await expectEverywhere(cart, 3001);
  expectNoOverlap();
});

it('claudecluster is updated during a deployment, and no host has two disruptions at once', async () => {
  const expectNoOverlap = watchTrials('shop', 'claudecluster');
  const { finish } = await holdFirstHost();
  const updating = update(at(1), 'good-1');
  await waitForHostHold(eventLogOf(at(1)));
  const [{ outcome, ran }] = await Promise.all([updating, finish()]);
  expect(outcome, ran.stdout.slice(-3_000) + ran.stderr).toBe('committed');
  expectNoOverlap();
  await waitUntilHealthy(at(0), 3);
  await waitForState(at(0), 'shop', 'healthy');
});

it('a host leaves after its services have been moved away or stopped', async () => {
  if ((await answerOf(at(2))) === '') await deployGood(at(0));
  const leave = ['claudecluster', 'leave', '--yes'];
  const refused = await at(2).run(leave);
  expect([refused.code, refused.stderr]).toEqual([3, expect.stringContaining('take host3 out of its `hosts`')]);
  expect(refused.stderr).toMatch(/next: +move each service with its data: `claudecluster services move /);
  await deployGood(at(0), { manifest: { hosts: ['host1', 'host2'] } });
  expect(await property(at(2), unitOf('shop'), 'MainPID')).toBe('0');
  await at(2).ok(['systemctl', 'stop', unitOf('cart')]);
  await at(2).ok(leave);
  expect((await waitForState(at(0), 'shop', 'healthy')).nodes.map(({ nodeId }) => nodeId)).toEqual(['host1', 'host2']);

  // Nothing manages a service on this host any more, so none may start.
  await at(2).reboot();
  expect(await at(2).ok(['systemctl', 'list-units', '--no-legend', '--state=active', unitOf('*')])).toBe('');
});
