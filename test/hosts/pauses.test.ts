/** What visitors of installed hosts notice of a restore and of a move, and what the move reports. The tests run in this order. */
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import type { MovePlan, MoveView } from '../../src/deploy/snapshots/move/api.ts';
import { waitFor } from '../support/wait.ts';
import { fetchFrom, localSite, type Site } from './support/domains.ts';
import type { Fleet } from './support/fleet.ts';
import type { Host } from './support/host.ts';
import { type Laptop, startWithLaptop } from './support/laptop.ts';
import { client, pointAt, timeoutMs } from './support/retiring.ts';
import { dataOf } from './support/services.ts';
import { underWrites } from './support/writer.ts';

vi.setConfig({ testTimeout: timeoutMs, hookTimeout: timeoutMs });
const domain = 'till.test';
const stopMs = 20_000;
let fleet: Fleet;
let laptop: Laptop;
let [one, two] = [] as unknown as [Host, Host];
let site: Site;

/** It finishes its open requests at SIGTERM, and does not exit while `var/hold` exists. `var/` shows how far it is. */
const server = `const fs = require('node:fs');
  const server = require('node:http').createServer(({ url }, response) => {
    if (url === '/endless') fs.writeFileSync('var/asked', '');
    else response.end(process.env.CLAUDECLUSTER_NODE);
  });
  fs.rmSync('var/signalled', { force: true });
  server.listen(process.env.PORT, '127.0.0.1');
  process.on('SIGTERM', () => {
    fs.writeFileSync('var/signalled', '');
    server.close(() => setInterval(() => fs.existsSync('var/hold') || process.exit(0), 20));
    setInterval(() => server.closeIdleConnections(), 100);
  });`;

const cc = (words: string): Promise<string> => client(laptop, words, 0, { cwd: 'till' });
const fileOf = (host: Host, name: string): string => dataOf(host, 'till', `.claudecluster-data/var/${name}`);
const awaitFile = (host: Host, name: string) =>
  waitFor(`var/${name} on ${host.name}`, () => existsSync(fileOf(host, name)), { timeoutMs, everyMs: 20 });

async function deploy(version: string, fields: object = {}): Promise<void> {
  const manifest = { name: 'till', run: 'node server.js', domain, health: '/', data: ['var'], soak: '2s', ...fields };
  mkdirSync(join(laptop.home, 'till'), { recursive: true });
  writeFileSync(join(laptop.home, 'till/claudecluster.yaml'), JSON.stringify({ ...manifest, stop: `${stopMs}ms` }));
  writeFileSync(join(laptop.home, 'till/server.js'), server);
  await laptop.own();
  await cc(`deploy --version ${version} --yes`);
}

/** The visitors always come through the first host. */
async function expectNoFailure(work: () => Promise<unknown>): Promise<void> {
  const writes = await underWrites(fleet, { addresses: [one.address], site, path: '/add/ID' }, work);
  process.stdout.write(`${writes.acknowledged.length} requests succeeded, the slowest after ${writes.longestMs} ms\n`);
  expect(writes.failures).toEqual([]);
  expect(writes.acknowledged).not.toEqual([]);
}

async function moveTo({ name }: Host): Promise<{ plan: MovePlan; view: MoveView }> {
  const lines = (await cc(`services move till --to ${name} --yes --json`)).match(/^\{.*/gm) ?? [];
  return { plan: JSON.parse(lines[0] ?? '').plan, view: JSON.parse(lines.at(-1) ?? '') };
}

beforeAll(async () => {
  ({ fleet, laptop } = await startWithLaptop(2));
  [one, two] = fleet.hosts as [Host, Host];
  await client(laptop, 'setup root@host1 --name prod --yes');
  await deploy('1.0.0', { overlap: true });
  await client(laptop, 'setup root@host2 --name prod --yes');
  site = await localSite(one, domain);
  await waitFor('the site', async () => (await fetchFrom(one, site)) === 'host1', { timeoutMs, everyMs: 500 });
});
afterAll(() => fleet?.stop());

it('requests wait during a restore and its undo, which change between a slot and a start in place', async () => {
  await cc('snapshots setup till --repository /srv/snapshots --restore-file ../till.restore --yes');
  await cc('snapshots save till --yes');
  await deploy('1.0.1', { overlap: false });

  await expectNoFailure(async () => {
    await cc('snapshots restore till --yes');
    await cc('snapshots restore till --undo --yes');
  });
});

it.each([
  ['in place', { overlap: false }, 'host2'],
  ['in a slot', { overlap: true }, 'host1'],
])('an endless request to a process %s prolongs a move by `stop`, as its plan says', async (_, fields, to) => {
  const [source, target] = to === 'host2' ? [one, two] : [two, one];
  await deploy(`1.1.0-${to}`, fields);
  rmSync(fileOf(source, 'asked'), { force: true });
  const endless = fetchFrom(one, site, '/endless', '--max-time', '100', '--data', 'a');
  await awaitFile(source, 'asked');
  // The previous release may have written it after this one started.
  rmSync(fileOf(source, 'signalled'), { force: true });

  const moving = moveTo(target);
  await awaitFile(source, 'signalled');
  const signalledAtMs = performance.now();
  await endless;
  const keptMs = performance.now() - signalledAtMs;
  const { plan, view } = await moving;

  expect(keptMs).toBeGreaterThan(0.45 * stopMs);
  expect(keptMs).toBeLessThan(0.9 * stopMs);
  expect(plan.pauseMs).toBeGreaterThan(stopMs);
  expect(view.requests?.failed).toBe(1);
});

it('a move does not claim that no request failed after the proxy has restarted', async () => {
  writeFileSync(fileOf(one, 'hold'), '');

  const moving = moveTo(two);
  await awaitFile(one, 'signalled');
  await one.ok(['systemctl', 'kill', '--signal=KILL', 'claudecluster-proxy.service']);
  rmSync(fileOf(one, 'hold'));
  const { view } = await moving;

  expect([view.uncountedOn, view.requests]).toEqual([['host1'], undefined]);
});

it('`nodes retire` reports the pause of its move, with the requests that waited on the new host', async () => {
  pointAt(laptop, [domain], one.address);

  await expectNoFailure(async () => {
    expect(await cc('nodes retire host2 --to host1 --yes')).toMatch(
      /till runs on host1\. Requests waited \S+, and none failed/,
    );
  });
});
