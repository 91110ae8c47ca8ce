import { describe, expect, it, vi } from 'vitest';
import { createSlotHost } from '../../../../test/support/slot-host.ts';
import type { Outcomes, WaitingStreams } from '../../../ports/traffic.ts';
import { addTallies, noRequests, plainTally } from '../../../services/errors.ts';
import type { Upstream } from '../../../services/service-host.ts';
import { readOutage } from './counts.ts';

const hour = { requests: 10_000, failures: 0, waiting: 1 };

/** Version b has just got the traffic, or a share of it, in web.2. Then the daemon has stopped. */
async function serving(usual: Outcomes = hour, { isShare = false, waitingBefore = 0 } = {}) {
  const host = await createSlotHost();
  const listed: WaitingStreams = { waiting: waitingBefore, silent: [], overdue: 0 };
  const streams = vi.fn(async () => ({ ...listed }));
  Object.assign(host.deps.unit.proxy ?? {}, { streams });
  host.world.healthy = true;
  await host.startBeside(host.b, 'd-b');
  await host.runRestarts();
  const judged = { judge: true, before: plainTally(usual), usual } as const;
  await (isShare ? host.share('d-b', 10, judged) : host.switchTo(host.b, 'd-b', { ...judged, trialMs: 600_000 }));
  await host.runRestarts();
  await host.watch(2);
  host.deps.unit.readNote = () => null;
  const add = (more: Partial<Outcomes>, upstream: Upstream = 'web.2'): void => {
    const { w1 = {} } = host.proxy.counters;
    w1[upstream] = addTallies(w1[upstream] ?? noRequests, { ...noRequests, ...more });
  };
  /** Lets time pass, after which the proxy lists this many overdue requests. */
  const pass = async (ms: number, overdue = 0): Promise<void> => {
    await host.watch(2);
    await host.deps.clock.sleep(ms);
    listed.overdue = overdue;
    await host.watch(8);
  };
  /** Like `add`, but the abandoned requests hang first. */
  const addHung = async ({ abandoned = 0, ...rest }: Partial<Outcomes>): Promise<void> => {
    add(rest);
    if (abandoned === 0) return;
    add({ waiting: abandoned });
    listed.silent = Array.from({ length: abandoned }, (_, id) => `${id}`);
    await pass(2_000);
    listed.silent = [];
    add({ abandoned, waiting: -abandoned });
  };
  return { ...host, add, addHung, pass, listed, streams };
}

describe('without the daemon, the guard rolls back a release', () => {
  it.each([
    ['that cuts every response', { requests: 20, cut: 20 }, '20 of 20 requests got a response that was cut off (100 %'],
    ['that cuts one page', { requests: 100, cut: 20 }, '20 of 100 requests got a response that was cut off (20 %'],
    ['whose visitors all give up', { abandoned: 20 }, '20 of 20 requests got no response (100 %'],
    ['whose visitors give up on one page', { requests: 80, abandoned: 20 }, '20 of 100 requests got no response (20 %'],
    ['that never responds', { waiting: 20 }, '20 of 20 requests got no response (100 %'],
    ['that hangs on one page', { requests: 80, waiting: 20 }, '20 of 100 requests got no response (20 %'],
  ])('%s', async (_, seen, why) => {
    const host = await serving();
    await host.addHung(seen);
    await host.pass('waiting' in seen ? 15_000 : 0, 20);
    expect(host.view().lastRollback).toMatchObject({ cause: 'errors', why: expect.stringContaining(why) });
    expect(host.answer()).toBe('a');
  });
});

describe('a commit waits while too many requests have no response', () => {
  type Host = Awaited<ReturnType<typeof serving>>;
  it.each<[string, (host: Host) => unknown]>([
    ['a burst is answered', (host) => host.add({ requests: 70, waiting: -70 })],
    ['they turn out to be slow ones that come and go', (host) => host.pass(5_000, 0)],
    [
      'the proxy has failed for some seconds',
      (host) => {
        Object.assign(host.deps.unit.proxy ?? {}, { counters: async () => ({}) });
        return host.pass(10_000, 70);
      },
    ],
  ])('until %s', async (_, resolve) => {
    const host = await serving();
    host.add({ requests: 30, waiting: 70 });
    await host.pass(10_000, 70);
    await expect(host.commit('d-b')).rejects.toThrow('too many requests without a response');
    expect(host.view().undecided).toBe(70);
    await resolve(host);
    await host.commit('d-b');
    expect(host.answer()).toBe('b');
  });
});

it.each<[string, Outcomes, Partial<Outcomes>, number?]>([
  ['as many long polls as before, and no finished one', { ...hour, waiting: 50 }, { waiting: 60 }],
  ['long polls that only the guard has seen before', hour, { waiting: 60 }, 50],
  ['as many impatient clients as before', { ...hour, abandoned: 3_000 }, { requests: 100, abandoned: 40 }],
  ['as many cut streams as before', { ...hour, cut: 2_000 }, { requests: 100, cut: 30 }],
  ['nothing but 404', hour, { requests: 100, clientErrors: 100 }],
  ['a previous release of which only 5xx are known', plainTally(hour), { requests: 50, cut: 50, abandoned: 50 }],
])('a release is committed with %s', async (_, usual, seen, waitingBefore = 0) => {
  const host = await serving(usual, { waitingBefore });
  await host.addHung(seen);
  await host.pass(15_000, seen.waiting);
  await host.commit('d-b');
  expect(host.answer()).toBe('b');
});

it('a visitor who cancels requests beside an open long poll fails no release, and is still counted', async () => {
  const host = await serving();
  host.add({ waiting: 1 });
  host.listed.silent = ['poll'];
  for (let word = 0; word < 20; word += 1) {
    host.add({ abandoned: 5 });
    await host.pass(1_000, 1);
  }
  expect(host.view().requests?.seen).toMatchObject({ abandoned: 100, unconfirmed: 100 });
  await host.commit('d-b');
  expect(host.answer()).toBe('b');
});

it('the guard lists no streams while the counters look as usual', async () => {
  const host = await serving();
  host.streams.mockClear();
  host.add({ requests: 500, abandoned: 3, waiting: 5 });
  await host.pass(5_000);
  expect(host.streams).not.toHaveBeenCalled();
});

it('a previous release that hangs too after the rollback shows an outage', async () => {
  const host = await serving();
  await host.addHung({ abandoned: 20 });
  await host.pass(0);
  host.add({ requests: 1_000, waiting: 500 }, 'web.1');
  await host.pass(15_000, 500);
  expect(readOutage(host.deps)).toBe('d-b');
});

it.each([
  ['ends while the previous release responds', { requests: 180 }, 'errors'],
  ['stays while the previous release hangs too', { waiting: 60 }, undefined],
])('a share that hangs %s', async (_, during, cause) => {
  const host = await serving(hour, { isShare: true });
  host.add(during, 'web.1');
  host.add({ waiting: 20 });
  await host.pass(15_000, 20);
  expect(host.view().lastBeside?.cause).toBe(cause);
});
