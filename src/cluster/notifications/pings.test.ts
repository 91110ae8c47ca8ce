/** Pings from `notify add` to the monitor, and who would be notified. */
import { expect, it, onTestFinished } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import { memoryStore } from '../testing/memory-store.ts';
import { readAudience } from './audience.ts';
import { type ChangeReceiversDeps, changeReceivers } from './change-receivers.ts';
import { createPinger } from './pings.ts';
import { hookName, listReceivers, positionOf } from './receivers.ts';
import type { NotificationRequest } from './request.ts';

const url = 'https://ann:s3cret@monitor.example/s3cret?s3cret';
const ping = { do: 'add-ping', name: 'alive', url } as const;
const webhook = (name: string): NotificationRequest => ({ do: 'add', name, url, types: [], waitMinutes: 10 });

/** The voter n1, whose heartbeat does not divide a minute. */
function voter() {
  const clock = steppedClock();
  const now = { leader: 'n1', heartbeatMsAgo: 0, reads: true, failure: null as string | null, writes: 0 };
  const { store, put } = memoryStore({}, (call) => {
    if (call === 'txn') now.writes += 1;
    if (!now.reads) throw new ClusterError('unavailable', 'no quorum');
  });
  const sentMs: number[] = [];
  const logged: unknown[] = [];
  const pinger = createPinger({
    ...{ store, clock, heartbeatMs: 7_000 },
    logger: { warn: (...entry: unknown[]) => void logged.push(entry) },
    leads: () => now.leader === 'n1',
    heartbeatMsAgo: () => now.heartbeatMsAgo,
    async send(to) {
      if (to !== url) await clock.sleep(15_000);
      else sentMs.push(clock.nowMs());
      return now.failure;
    },
  });
  const ending = new AbortController();
  void pinger.run(ending.signal);
  onTestFinished(() => ending.abort());
  const deps: ChangeReceiversDeps = {
    ...{ store, clock },
    send: async () => ({ kind: 'delivered' }),
    async leadersPinger() {
      if (now.leader === 'n1') return pinger;
      if (now.leader === '') throw new ClusterError('no-leader', 'no leader');
      throw new ClusterError('not-leader', '', { leader: { nodeId: now.leader, address: '' } });
    },
  };
  const ask = (request: NotificationRequest) => changeReceivers(deps, request, 'ann');
  const row = async () => (await ask({ do: 'list' })).receivers?.at(-1);
  return { clock, now, store, put, sentMs, logged, ask, row };
}

it('a ping is sent exactly every minute beside a hanging one, writes nothing, and ends with its removal', async () => {
  const { clock, now, store, sentMs, ask, row } = voter();
  await ask({ ...ping, name: 'a-slow-one', url: 'https://slow.example' });
  await ask(ping);
  now.writes = 0;
  await clock.pass(200_000);
  expect(sentMs.map((ms) => ms - (sentMs[0] ?? 0))).toEqual([0, 60_000, 120_000, 180_000]);
  expect(await row()).toMatchObject({ ping: true, heardAt: expect.stringContaining('T'), problem: null });
  expect([now.writes, (await listReceivers(store)).size]).toEqual([0, 0]);
  await ask({ do: 'remove', name: 'alive' });
  await clock.pass(120_000);
  expect(sentMs).toHaveLength(4);
});

it.each([
  ['the store refuses writes', { heartbeatMsAgo: 14_001 }],
  ['the store does not respond', { reads: false }],
  ['another voter is the leader', { leader: 'n2' }],
])('pings stop while %s, and none is made up', async (_, fault) => {
  const { clock, now, sentMs, ask } = voter();
  await ask(ping);
  await clock.pass(10_000);
  const healthy = { ...now };
  Object.assign(now, fault);
  await clock.pass(300_000);
  expect(sentMs).toHaveLength(1);
  Object.assign(now, healthy);
  await clock.pass(50_000);
  expect(sentMs).toHaveLength(2);
});

it('a failed ping is not retried, and is logged once and listed without its URL', async () => {
  const { clock, now, logged, ask, row } = voter();
  now.failure = 'HTTP 404';
  await ask(ping);
  await clock.pass(150_000);
  expect([await row(), logged.length]).toMatchObject([{ heardAt: '', problem: { seen: 'HTTP 404', tries: 3 } }, 1]);
  expect(JSON.stringify([await row(), logged])).not.toContain('s3cret');
  expect(await ask({ do: 'test', name: 'alive' })).toEqual({ ping: true, seen: 'HTTP 404' });
  await ask({ do: 'remove', name: 'alive' });
  await ask(ping);
  expect(await row()).toMatchObject({ problem: null });
});

it.each([
  ['accepts no writes', { heartbeatMsAgo: 14_001 }],
  ['no leader', { leader: '' }],
])('the list and a test say why pings are paused: %s', async (why, fault) => {
  const { now, sentMs, ask, row } = voter();
  Object.assign(now, await ask(ping).then(() => fault));
  expect((await row())?.problem?.seen).toContain(why);
  await expect(ask({ do: 'test', name: 'alive' })).rejects.toThrow(why);
  expect(sentMs).toEqual([]);
});

it('another voter refers the list to the leader only if there are pings', async () => {
  const { now, ask, row } = voter();
  now.leader = 'n2';
  expect(await row()).toBeUndefined();
  await ask(ping);
  await expect(row()).rejects.toMatchObject({ code: 'not-leader' });
});

it('a ping shares its names with webhooks, and has no secret', async () => {
  const { ask } = voter();
  await ask(ping);
  await ask(webhook('chat'));
  for (const again of [ping, webhook('alive'), { ...ping, name: 'chat' }])
    await expect(ask(again)).rejects.toThrow('already exists');
  await expect(ask({ do: 'rotate', name: 'alive', finish: false })).rejects.toThrow('is a ping');
});

it('nobody is notified without a working webhook or a hook on the leader', async () => {
  const { store, put, ask } = voter();
  const nobody = async (hook?: boolean) => (await readAudience(store))(hook).nobody;
  const withPosition = (position: object) => {
    put(keys.notices.position('chat'), JSON.stringify({ after: 0, ...position }));
    return nobody();
  };
  const failed = (tries: number) => withPosition({ problem: { at: '1960', seen: 'HTTP 404', tries } });
  await ask(ping);
  expect([await nobody(), await nobody(true)]).toEqual([true, false]);
  await ask(webhook('chat'));
  expect([await nobody(), await failed(1), await failed(3)]).toEqual([false, false, true]);
  await ask({ do: 'test', name: 'chat' });
  expect([await nobody(), await withPosition({ gone: true })]).toEqual([false, true]);
  await positionOf(store, hookName);
  expect([await nobody(), await nobody(false)]).toEqual([false, true]);
});
