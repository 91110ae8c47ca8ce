import { existsSync } from 'node:fs';
import { expect, it } from 'vitest';
import { createSlotHost, type SlotHost } from '../../../../test/support/slot-host.ts';
import { runFile } from '../files.ts';
import { routeTraffic } from './traffic.ts';

const before = { requests: 10_000, failures: 10 };
const tenth = { upstream: 'web.2', percent: 10 };
const hasShareFile = ({ deps }: SlotHost): boolean => existsSync(runFile(deps, 'share.json'));

/** Version b has a tenth of the clients. */
async function shared(more: Parameters<SlotHost['share']>[2] = { judge: true, before }): Promise<SlotHost> {
  const host = await createSlotHost();
  await host.startBeside(host.b, 'd-b');
  await host.runRestarts();
  await host.share('d-b', 10, more);
  host.events.length = 0;
  host.proxy.onRoute = ({ share }) => {
    if (share === undefined && !host.events.includes('no share')) host.events.push('no share');
  };
  return host;
}

it('a share switches nothing, and a repeated command keeps the counts of both releases', async () => {
  const host = await shared();
  host.serve('web.1', 90, 1);
  host.serve('web.2', 10);
  await host.watch(3);
  await host.share('d-b', 10, { judge: true, before });
  expect([host.answer(), host.proxy.route.share, host.beside()?.share]).toEqual(['a', tenth, 10]);
  const requests = { seen: { requests: 10, failures: 0 }, before: { requests: 90, failures: 1 } };
  expect(host.view()).toMatchObject({ trial: null, installed: host.a, requests });
});

it('the route has the assets and the compression of each release, also after the switch', async () => {
  const assets = { '/assets': 'public' };
  const host = await createSlotHost({ assets, compress: true });
  const canary = host.add('c', { assets });
  await host.startBeside(canary, 'd-c');
  await host.runRestarts();
  await host.share('d-c', 10);
  expect(host.proxy.route).toMatchObject({ assets: host.a, compress: true });
  expect(host.proxy.route.share).toEqual({ ...tenth, assets: canary });
  await host.switchTo(canary, 'd-c');
  expect([host.proxy.route.assets, host.proxy.route.compress]).toEqual([canary, undefined]);
});

it('each slot has the request timeout of its own release', async () => {
  const host = await createSlotHost({ requestTimeoutMs: 600_000 });
  await host.startBeside(host.add('c', { requestTimeoutMs: 900_000 }), 'd-c');
  await host.runRestarts();
  await host.share('d-c', 10);
  expect(host.proxy.route.upstreams).toMatchObject({
    'web.1': { requestTimeoutMs: 600_000 },
    'web.2': { requestTimeoutMs: 900_000 },
  });
});

it('a share of 0 ends the share and the watcher, and keeps the process', async () => {
  const host = await shared();
  await host.share('d-b', 0);
  await host.watch();
  expect([host.events, host.running()]).toEqual([['no share'], ['web.1 a', 'web.2 b']]);
});

it('only the process that the leader has checked gets a share', async () => {
  const host = await createSlotHost();
  await host.startBeside(host.b, 'd-b');
  await host.runRestarts();
  await expect(host.share('d-b', 10, { incarnation: 'earlier' })).rejects.toMatchObject({ code: 'refused' });
  await expect(host.share('d-other', 10)).rejects.toMatchObject({ code: 'refused' });
  expect(host.proxy.route.share).toBeUndefined();
});

it('the clients of a share never return to the old release at the switch', async () => {
  const host = await shared();
  const incarnation = host.beside()?.incarnation ?? '';
  const upstreams = new Set<unknown>();
  host.proxy.onRoute = ({ serves, share }) => upstreams.add(share?.upstream ?? serves);
  host.deps.unit.watch = () => routeTraffic(host.deps);
  await host.switchTo(host.b, 'd-b');
  await host.runRestarts();
  await host.share('d-b', 10, { incarnation });
  await host.commit('d-b');
  await host.watch();
  expect([[...upstreams], host.proxy.route.share, hasShareFile(host)]).toEqual([['web.2'], undefined, false]);
});

it('a rollback right after the switch does not bring the share back', async () => {
  const host = await shared();
  await host.switchTo(host.b, 'd-b');
  await host.ask('rollback', 'd-b');
  expect([host.answer(), host.proxy.route.share]).toEqual(['a', undefined]);
});

it.each<[string, (host: SlotHost) => void, object]>([
  [
    'fails too many requests',
    (host) => host.serve('web.2', 40, 20),
    { cause: 'errors', why: '20 of 40 requests got 5xx (50 %; a: 0.1 %)', requests: { before }, excuse: null },
  ],
  ['crashes', (host) => host.crash('web.2'), { cause: 'boots', why: expect.stringContaining('code 7'), excuse: null }],
  [
    'turns unhealthy',
    (host) => host.setNote({ incarnation: host.beside()?.incarnation ?? '', turnedUnhealthy: true }),
    { cause: 'unhealthy', excuse: null },
  ],
  ['is stopped by hand', (host) => host.stopManually('web.2'), { cause: 'operator', excuse: { code: 'by-hand' } }],
])('the watcher takes the share from a process that %s, and stops it', async (_, fail, evidence) => {
  const host = await shared();
  fail(host);
  await host.watch(5);
  expect(host.events.filter((event) => /share|log/.test(event))).toEqual(['no share', 'log web.2']);
  expect(host.view()).toMatchObject({ lastBeside: { updateId: 'd-b', ...evidence }, lastRollback: null });
  expect([host.running(), host.beside(), hasShareFile(host)]).toEqual([['web.1 a'], null, false]);
});

it('a process that was restarted gets neither the share nor the traffic', async () => {
  const host = await shared();
  host.crash('web.2');
  await host.runRestarts();
  await host.share('d-b', 10);
  await expect(host.switchTo(host.b, 'd-b')).rejects.toMatchObject({ code: 'refused' });
  expect([host.answer(), host.proxy.route.share]).toEqual(['a', undefined]);
});

it.each([
  ['both releases fail alike', [45, 45], { judge: true, before }],
  ['the leader does not ask for a verdict', [900, 0], {}],
] as const)('a share stays if %s', async (_, [requests, failures], more) => {
  const host = await shared(more);
  host.serve('web.1', requests, failures);
  host.serve('web.2', 20, 20);
  await host.watch(5);
  expect([host.proxy.route.share, host.view().requests?.seen.failures]).toEqual([tenth, 20]);
});

it('a process that had a share finishes its requests before it stops', async () => {
  const host = await shared();
  host.serve('web.2', 8, 4);
  await host.watch(2);
  host.proxy.open['web.2'] = 1;
  await host.stopBeside('d-b', { cause: 'errors' });
  await host.runRestarts();
  expect(host.events).toEqual(['no share', 'log web.2']);
  expect(host.view().lastBeside).toMatchObject({ cause: 'errors', requests: { seen: { requests: 8, failures: 4 } } });
  host.proxy.open = {};
  await host.stopBeside('d-b');
  await host.runRestarts();
  expect(host.running()).toEqual(['web.1 a']);
});

it('the watcher retries a share that it cannot take away', async () => {
  const host = await shared();
  host.serve('web.2', 40, 20);
  await host.watch(1);
  host.proxy.fails = true;
  await host.watch(5);
  expect([host.view().lastBeside?.cause, host.running()]).toEqual(['errors', ['web.1 a', 'web.2 b']]);
  host.proxy.fails = false;
  await host.watch(3);
  expect([host.proxy.route.share, host.running()]).toEqual([undefined, ['web.1 a']]);
});

it('a reboot ends a share, and blames nothing', async () => {
  const host = await shared();
  host.reboot();
  await host.watch();
  expect([host.answer(), host.proxy.route.share, hasShareFile(host)]).toEqual(['a', undefined, false]);
  expect(host.view().lastBeside).toBeUndefined();
});

it('a process finishes its requests after a long share and a trial that ends between two polls', async () => {
  const host = await shared();
  host.proxy.open['web.2'] = 1;
  const { clock } = host.deps;
  const { sleep } = clock;
  clock.sleep = async (ms, signal) => {
    const isPoll = ms === 500;
    if (!isPoll) return sleep(ms, signal);
    clock.sleep = sleep;
    await sleep(60_000);
    await host.switchTo(host.b, 'd-b');
    await host.runRestarts();
    await host.ask('rollback', 'd-b');
  };
  await host.watch(8);
  expect([host.answer(), host.running()]).toEqual(['a', ['web.1 a', 'web.2 b']]);
  host.proxy.open = {};
  await host.watch();
  expect(host.running()).toEqual(['web.1 a']);
});
