/** What follows a deployment whose old process is slow to exit, under systemd. Each test continues from the one before. */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { afterEach, beforeAll, expect, it } from 'vitest';
import { patience } from '../support/patience.ts';
import { logEvent, slowExit } from '../support/slow-exit.ts';
import { initCluster, state, useHosts } from './support/cluster.ts';
import { offerPackages } from './support/debian-archive.ts';
import { behindProxy } from './support/domains.ts';
import { withSsh } from './support/laptop.ts';
import { dataOf, deployGood, listServices } from './support/services.ts';

const { at } = useHosts(1, { voters: 0, also: withSsh, privateNetworks: true });

const cli = (...words: string[]): Promise<string> => at(0).ok(['claudecluster', ...words], { timeoutMs: 200_000 });
const sh = (script: string): Promise<string> => at(0).ok(['sh', '-ec', script], { timeoutMs: 200_000 });
const eventually = <T>(read: () => T) => expect.poll(read, { timeout: 30_000 * patience, interval: 500 });
const file = (name: string): string => dataOf(at(0), 'shop', name);
const events = (): string => readFileSync(file('events'), 'utf8').trim();
const letExit = (): void => rmSync(file('hold'), { force: true });
const hasBaseline = (): boolean => existsSync(state(at(0), 'services/shop/data/query-baseline.json'));
const deploy = (label: string, manifest = {}) =>
  deployGood(
    at(0),
    behindProxy('shop.localhost', {
      manifest: { stop: '10m', database: 'postgres', ...manifest },
      last: slowExit(label),
    }),
  );

async function deployWhileHeld(label: string, manifest = {}): Promise<void> {
  await cli('run', 'shop', '--', 'true');
  for (const name of ['hold', 'events']) writeFileSync(file(name), '');
  await deploy(label, manifest);
  await eventually(events).toContain('told');
}

beforeAll(async () => {
  await initCluster(at(0));
  await offerPackages(at(0), ['postgresql']);
  await sh('apt-get update -qq; apt-get install -qq -y --no-install-recommends postgresql; systemctl stop postgresql');
  await deploy('a');
  await cli('snapshots', 'setup', 'shop', '--repository', '/srv/shop', '--restore-file', '/root/shop.restore');
  await cli('snapshots', 'save', 'shop');
}, 600_000);
afterEach(letExit);

it('`run`, the baseline, a rehearsal and the next deployment wait for the old process', async () => {
  await deployWhileHeld('b');
  const run = cli('run', 'shop', '--', 'sh', '-c', 'cat "$STATE_DIRECTORY/events"');
  // The rehearsal fails unless its copy is from after the exit.
  const releaseCommand = ['sh', '-c', 'grep exit-a "$STATE_DIRECTORY/events"'];
  const next = deploy('c', { releaseCommand, rehearse: ['server.js'], afterCommand: logEvent('after') });
  await eventually(() =>
    sh('grep -rhs "waiting for the old" /run/claudecluster /var/lib/claudecluster/services/shop/data; true'),
  ).not.toBe('');
  expect(hasBaseline()).toBe(false);
  letExit();
  expect(await run).toContain('exit-a');
  await next;
  expect(events()).toBe('start-b told-a exit-a start-c told-b exit-b after');
  await eventually(hasBaseline).toBe(true);
});

it('a restore waits for the old process', async () => {
  await deployWhileHeld('d');
  const restore = cli('snapshots', 'restore', 'shop', '--yes');
  const shown = async (): Promise<string> =>
    sh(`claudecluster updates show ${(await listServices(at(0)))[0]?.deployment?.id} --json || true`);
  await eventually(shown).toContain('the old process on host1 to stop');
  expect(events()).toBe('start-d told-c');
  letExit();
  await restore;
  // The newest snapshot is the one before the afterCommand.
  expect(events()).toBe('start-b told-a exit-a start-c told-b exit-b start-c');
});

it('a process that ignores its signal is killed and reported', async () => {
  await deploy('e', { stop: '3s' });
  await deployWhileHeld('f');
  await eventually(() => cli('status')).toMatch(/service.stop-failed +shop: the old process had to be killed on host1/);
  expect(await cli('services')).toContain('service.stop-failed');
  expect(events()).toBe('start-f told-e');
});
