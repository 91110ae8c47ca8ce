import { writeFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { createSlotHost, type SlotHost } from '../../../../test/support/slot-host.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import { readProcess, runFile } from '../files.ts';
import { applyRequest } from '../requests/requests.ts';
import { readOutage } from './counts.ts';

const before = { requests: 10_000, failures: 10 };
const judged = { judge: true, before, trialMs: 600_000 } as const;

/** Version b has just got the traffic in web.2, which has failed many requests for an earlier release. */
async function switched(more: Parameters<SlotHost['switchTo']>[2] = judged, spec?: Partial<ServiceSpec>) {
  const host = await createSlotHost();
  const b = spec === undefined ? host.b : host.add('b', spec);
  host.world.healthy = true;
  await host.deps.clock.sleep(60_000);
  host.serve('web.2', 500, 500);
  await host.startBeside(b, 'd-b');
  await host.runRestarts();
  await host.switchTo(b, 'd-b', more);
  await host.runRestarts();
  host.events.length = 0;
  return host;
}

/** Version b is about to start in place of version a. */
async function inPlace(): Promise<SlotHost> {
  const host = await createSlotHost({ overlap: false });
  const limits = { healthTimeoutMs: 60_000, bootsMax: 3, ...judged };
  const release = host.add('b', { overlap: false });
  await applyRequest(host.deps, { verb: 'activate', updateId: 'd-b', epoch: 1, release, ...limits });
  return host;
}

it('a release that fails a fifth of its requests loses the traffic before the evidence is read, without the daemon', async () => {
  const host = await switched();
  host.deps.unit.readNote = () => null;
  host.serve('web.2', 212, 41);
  await host.watch(8);
  expect(host.events).toEqual(['route web.1', 'log web.2', 'stop web.2']);
  expect(host.view().lastRollback).toMatchObject({
    cause: 'errors',
    why: '41 of 212 requests got 5xx (19 %; a: 0.1 %)',
    requests: { seen: { requests: 212, failures: 41 }, before },
    logTail: host.world.log,
    excuse: null,
  });
  expect(host.view().lastRollback?.servedMs).toBeLessThan(1_000);
});

it.each([
  ['a full disk excuses', { diskFull: true }, 'disk-full'],
  ['a variable that was removed after the start does not excuse', { missing: ['DATABASE_URL'] }, undefined],
])('%s failed requests', async (_, facts, code) => {
  const host = await switched();
  Object.assign(host.world.facts, facts);
  host.serve('web.2', 50, 50);
  await host.watch(5);
  expect(host.view().lastRollback).toMatchObject({ cause: 'errors', excuse: code ? { code } : null });
});

it('only the requests of the new process count, and the report keeps them after the commit', async () => {
  const host = await switched();
  host.serve('web.1', 100, 100);
  host.serve('web.2', 300, 1);
  await host.commit('d-b');
  host.serve('web.2', 300, 300);
  await host.watch();
  expect(host.view()).toMatchObject({ trial: null, requests: { seen: { requests: 300, failures: 1 }, before } });
  await host.startBeside(host.add('c'), 'd-c');
  expect(host.view().requests).toBeUndefined();
});

it('a commit judges the requests that the watcher has not seen yet', async () => {
  const host = await switched();
  host.serve('web.2', 50, 25);
  await expect(host.commit('d-b')).rejects.toMatchObject({ code: 'refused' });
  expect([host.answer(), host.view().lastRollback?.cause]).toEqual(['a', 'errors']);
});

it('a verdict that falls while the commit verifies the release prevents the commit', async () => {
  const host = await switched();
  host.verify.mockImplementationOnce(async () => {
    host.serve('web.2', 50, 25);
    await host.watch(1);
    return null as never;
  });
  await expect(host.commit('d-b')).rejects.toThrow('fails too many requests');
});

it.each([
  ['the leader does not ask for it', { trialMs: 600_000 }, undefined],
  ['the manifest turns it off', judged, { errors: false }],
  ['the manifest allows more failures', judged, { errors: { count: 51 } }],
] as const)('failed requests fail no release if %s', async (_, request, spec) => {
  const host = await switched(request, spec);
  host.serve('web.2', 50, 50);
  await host.watch(5);
  await host.commit('d-b');
  expect(host.answer()).toBe('b');
});

it('a reload, a restart of the proxy and a restart of the watcher neither lose nor repeat a request', async () => {
  const host = await switched();
  host.serve('web.2', 10, 3);
  await host.watch(2);
  host.serve('web.2', 10, 2, 'w2');
  host.serve('web.2', 1, 1, 'w1');
  await host.watch(2);
  const { w1 = {}, w2 = {} } = host.proxy.counters;
  for (const counters of [{ w2 }, { w1, w2 }, {}]) {
    host.proxy.counters = counters;
    await host.watch(2);
  }
  host.serve('web.2', 10, 3, 'w3');
  await host.watch(5);
  expect(host.view()).toMatchObject({ trial: {}, requests: { seen: { requests: 31, failures: 9 } } });
  host.serve('web.2', 1, 1);
  await host.watch(5);
  expect(host.view().lastRollback?.requests?.seen).toEqual({ requests: 32, failures: 10 });
});

it('a proxy that has no counters at the switch does not blame the release for earlier failures', async () => {
  const host = await createSlotHost();
  host.proxy.counters = {};
  await host.startBeside(host.b, 'd-b');
  await host.runRestarts();
  await host.switchTo(host.b, 'd-b', judged);
  host.serve('web.2', 500, 500, 'w1');
  await host.watch(5);
  expect(host.view().requests?.seen).toEqual({ requests: 0, failures: 0 });
});

it.each([
  ['fails', () => Promise.reject(new Error('no socket'))],
  ['hangs', () => new Promise<never>(() => {})],
])('a proxy that %s prevents neither a commit nor a deadline', async (_, counters) => {
  const [good, late] = [await switched(), await switched({ ...judged, trialMs: 5_000 })];
  for (const { deps } of [good, late]) Object.assign(deps.unit.proxy ?? {}, { counters });
  await good.commit('d-b');
  await late.watch();
  expect([good.answer(), late.view().lastRollback?.cause]).toEqual(['b', 'commit-deadline']);
});

it('corrupt counts begin again, and fail no release', async () => {
  const host = await switched();
  writeFileSync(runFile(host.deps, 'counts.json'), '{"id":');
  await host.watch(5);
  host.serve('web.2', 7);
  await host.commit('d-b');
  expect(host.view().requests?.seen).toEqual({ requests: 7, failures: 0 });
});

it('a restart in place counts neither the old process nor the start of the new one', async () => {
  const host = await inPlace();
  await host.watch(3, () => host.serve('web', 20, 20));
  host.world.healthy = true;
  await host.watch(3);
  expect(host.view()).toMatchObject({ trial: {}, requests: { seen: { requests: 0 } } });
  host.serve('web', 40, 20);
  await host.watch(5);
  expect([host.answer(), host.view().lastRollback?.cause]).toEqual(['a', 'errors']);
});

it('a release that restarts in place is judged without the daemon, and after a reboot', async () => {
  const host = await inPlace();
  await host.runRestarts();
  host.reboot();
  host.deps.unit.readNote = () => null;
  await host.watch(20, () => host.serve('web', 10, readProcess(host.deps)?.release === host.a ? 0 : 5));
  expect(host.view().lastRollback).toMatchObject({ cause: 'errors', requests: { before }, excuse: null });
});

it.each([
  ['fails in the same way shows an outage', 20, 'd-b'],
  ['is fine shows no outage', 0, undefined],
])('a previous release that %s', async (_, failures, outageIn) => {
  const host = await switched();
  host.serve('web.2', 100, 20);
  await host.watch(8);
  expect(host.view().requestsAfter).toEqual({ requests: 0, failures: 0 });
  host.serve('web.1', 100, failures);
  await host.deps.clock.sleep(110_000);
  await host.watch();
  expect([host.view().requestsAfter, readOutage(host.deps)]).toEqual([{ requests: 100, failures }, outageIn]);
});
