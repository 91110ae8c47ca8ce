import { describe, expect, it, vi } from 'vitest';
import { intercept, runningShop } from '../../../test/support/fake-services.ts';
import { keys } from '../../base/store-keys.ts';
import { append, lastNotifications } from '../../cluster/notifications/outbox.ts';
import { ClusterError } from '../../errors.ts';
import type { ScheduleSpec } from '../../ports/services.ts';
import type { RunStatus } from '../../services/messages.ts';
import type { ScheduleView } from '../service-api.ts';
import type { ScheduleRequest } from './api.ts';
import { keptEntries } from './record.ts';

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;
const nodeIds = ['h1', 'h2', 'h3'];
const succeeded: RunStatus = { state: 'succeeded', why: '' };
const failed: RunStatus = { state: 'failed', why: 'exit code 1' };

const withTick = (more: Partial<ScheduleSpec> = {}) => ({
  v: 2 as const,
  schedule: { tick: { at: '* * * * *', run: ['tick'], timeoutMs: hourMs, ...more } },
});

/** The service shop with the schedule tick, shortly after midnight. */
async function scheduled(more: Partial<ScheduleSpec> = {}) {
  const world = await runningShop(withTick(more));
  const { clock, memory } = world;
  await append(memory.store, null, { update: { id: '', after: 0, ended: true }, told: {}, members: null }, [], '');
  const hosts = nodeIds.map(world.host);
  const { wallIso } = clock;
  const view = async (): Promise<ScheduleView> => (await world.control.schedules('shop'))[0] as ScheduleView;
  return Object.assign(world, {
    view,
    hosts,
    /** Advances to a real time after midnight, such as '01:05' for a minute and five seconds. */
    to: (time: string) => clock.pass(Date.parse(`2026-01-01T00:${time}Z`) - Date.parse(wallIso())),
    setClockAhead(ms: number): void {
      clock.wallIso = () => new Date(Date.parse(wallIso()) + ms).toISOString();
    },
    /** Every run ends like this as soon as it has started. */
    endRuns(status: RunStatus): void {
      for (const [at, { runs }] of hosts.entries()) {
        intercept(world, nodeIds[at] as string, 'run', () => {
          for (const [id, { state }] of runs) if (state === 'running') runs.set(id, status);
        });
      }
    },
    starts: (): number => hosts.flatMap(({ runs }) => [...runs.values()]).filter((run) => !run.notStarted).length,
    /** Oldest first, as "due time, state, times". */
    history: async (): Promise<string[]> =>
      (await view()).runs
        .toSorted((one, two) => one.dueAt.localeCompare(two.dueAt))
        .map(({ dueAt, state, times }) => `${dueAt.slice(11, 16)} ${state}${times ? ` ${times}` : ''}`),
    holder: async () => world.host((await view()).runs.find(({ state }) => state === 'running')?.nodeId as string),
    notifications: async () => (await lastNotifications(memory.store, 100)).toReversed(),
    ask: (action: ScheduleRequest['action'], id?: string) =>
      world.control.changeSchedule({ service: 'shop', schedule: 'tick', action, by: 'ann', ...(id && { id }) }),
    /** Returns the function that ends the outage. */
    loseQuorum(): () => void {
      const spies = (['get', 'txn', 'changes'] as const).map((call) =>
        vi.spyOn(memory.store, call).mockRejectedValue(new ClusterError('unavailable', 'no quorum')),
      );
      return () => {
        for (const spy of spies) spy.mockRestore();
      };
    },
  });
}

/** Requests to start a run fail with `error` on the hosts that `isFailing`. */
function failStarts(
  world: Awaited<ReturnType<typeof scheduled>>,
  error: ClusterError,
  isFailing: (nodeId: string) => boolean,
) {
  for (const nodeId of nodeIds) {
    intercept(world, nodeId, 'startRun', () => {
      if (isFailing(nodeId)) throw error;
    });
  }
}

/** Returns a test that holds for the first host that it is called for. */
function firstHost(): (nodeId: string) => boolean {
  let first: string | undefined;
  return (nodeId) => {
    first ??= nodeId;
    return nodeId === first;
  };
}

describe('a due time', () => {
  it('starts once, on time, and only after the store has its host', async () => {
    const world = await scheduled();
    const stored: string[] = [];
    for (const nodeId of nodeIds)
      intercept(world, nodeId, 'startRun', () => stored.push(world.memory.held[keys.schedule('shop', 'tick')] ?? ''));
    world.endRuns(succeeded);
    await world.to('00:59.9');
    expect(world.starts()).toBe(0);
    await world.to('01:00.1');
    expect(JSON.parse(stored[0] as string).running).toMatchObject([{ dueAt: '2026-01-01T00:01:00.000Z' }]);
    await world.to('02:30');
    expect([await world.history(), world.starts()]).toEqual([['00:01 succeeded', '00:02 succeeded'], 2]);
    expect((await world.control.list())[0]?.schedules).toMatchObject([
      { nextAt: '2026-01-01T00:03:00.000Z', totals: { succeeded: 2 }, runs: [{ dueAt: '2026-01-01T00:02:00.000Z' }] },
    ]);
    expect(await world.notifications()).toEqual([]);
  });

  it('is skipped while the previous run lasts, also after a deployment and under a new leader', async () => {
    const world = await scheduled();
    await world.to('01:05');
    await world.deploy('2', withTick());
    world.elect('h2', 2);
    await world.to('03:05');
    expect([await world.history(), world.starts()]).toEqual([['00:01 running', '00:02 skipped 2'], 1]);
    expect(await world.notifications()).toMatchObject([{ type: 'job.skipped' }]);
  });

  it('overlaps at most ten runs', async () => {
    const world = await scheduled({ overlap: true });
    await world.to('11:05');
    expect([(await world.history()).at(-1), world.starts()]).toEqual(['00:11 skipped', 10]);
  });

  it('does not start without a quorum, and only the latest one is caught up', async () => {
    const world = await scheduled();
    const restore = world.loseQuorum();
    await world.to('04:10');
    expect(world.starts()).toBe(0);
    restore();
    await world.to('04:20');
    expect([await world.history(), world.starts()]).toEqual([['00:01 missed 3', '00:04 running'], 1]);
    expect(await world.notifications()).toMatchObject([{ type: 'job.missed', data: { count: 3 } }]);
  });

  it('is reported and not caught up after a recovery', async () => {
    const world = await scheduled();
    const restore = world.loseQuorum();
    await world.to('02:10');
    world.elect('h1', 1_000_001);
    restore();
    await world.to('03:05');
    expect([await world.history(), world.starts()]).toEqual([['00:01 missed 2', '00:03 running'], 1]);
  });

  it('is not started by a leader that has been replaced', async () => {
    const world = await scheduled();
    await world.to('00:50');
    world.memory.put(keys.epoch, '2');
    await world.to('01:30');
    expect(world.starts()).toBe(0);
  });

  it('waits for a healthy host, and is missed after ten minutes', async () => {
    const world = await scheduled({ at: '1,15 * * * *' });
    for (const host of world.hosts) host.broken.add('1');
    await world.to('10:50');
    expect(await world.history()).toEqual([]);
    await world.to('16:00');
    world.host('h3').broken.clear();
    await world.to('16:05');
    expect((await world.view()).runs).toMatchObject([
      { state: 'running', nodeId: 'h3' },
      { state: 'missed', why: expect.stringContaining('no healthy host') },
    ]);
  });

  it('avoids a host that is silent although its heartbeat lasts', async () => {
    const world = await scheduled();
    for (const nodeId of ['h1', 'h3']) {
      const host = world.host(nodeId);
      Object.assign(host, { info: host.node(nodeId), online: false });
    }
    await world.to('01:05');
    expect((await world.view()).runs).toMatchObject([{ state: 'running', nodeId: 'h2' }]);
  });

  it('does not start again if the record becomes unreadable', async () => {
    const world = await scheduled();
    await world.to('01:05');
    world.memory.put(keys.schedule('shop', 'tick'), '{');
    await world.to('01:55');
    expect([world.starts(), (await world.view()).nextAt]).toEqual([1, '2026-01-01T00:02:00.000Z']);
  });
});

describe('a run', () => {
  it('starts once if the answer to its record is lost', async () => {
    const world = await scheduled();
    await world.to('00:59');
    const { txn } = world.memory.store;
    vi.spyOn(world.memory.store, 'txn').mockImplementationOnce(async (compares, ops) => {
      await txn(compares, ops);
      throw new ClusterError('unavailable', 'timeout');
    });
    await world.to('01:10');
    expect([await world.history(), world.starts()]).toEqual([['00:01 running'], 1]);
  });

  it('moves to another host only after the first has confirmed that it never starts it', async () => {
    const world = await scheduled();
    failStarts(world, new ClusterError('unavailable', 'timeout'), firstHost());
    await world.to('01:20');
    const first = await world.holder();
    expect(world.starts()).toBe(0);
    await world.to('01:45');
    expect([...first.runs.values()]).toMatchObject([{ notStarted: true }]);
    expect([await world.history(), world.starts()]).toEqual([['00:01 running'], 1]);
  });

  it('moves away from a host whose disk is full, and is missed if all refuse', async () => {
    const world = await scheduled();
    let isFull = firstHost();
    failStarts(world, new ClusterError('disk', 'the disk is full'), (nodeId) => isFull(nodeId));
    world.endRuns(succeeded);
    await world.to('01:10');
    isFull = () => true;
    await world.to('02:10');
    expect(await world.history()).toEqual(['00:01 succeeded', '00:02 missed']);
    expect((await world.view()).runs[0]?.why).toBe('not started: the disk is full');
  });

  it('does not block its schedule for ever on a host that can record neither its start nor its stop', async () => {
    const world = await scheduled({ at: '1,6 * * * *', timeoutMs: minuteMs });
    let isBroken = true;
    failStarts(world, new ClusterError('unavailable', 'timeout'), () => isBroken);
    for (const nodeId of nodeIds) intercept(world, nodeId, 'stopRun', () => Promise.reject(new Error('no space')));
    await world.to('05:30');
    isBroken = false;
    await world.to('06:05');
    expect(await world.history()).toEqual(['00:01 lost', '00:06 running']);
  });

  it('is lost as soon as its host is removed from the cluster', async () => {
    const world = await scheduled();
    await world.to('01:05');
    (await world.holder()).info.status = 'pending_approval';
    await world.to('02:05');
    expect(await world.history()).toEqual(['00:01 lost', '00:02 running']);
  });

  it('is lost, and not repeated, if its host forgets it', async () => {
    const world = await scheduled();
    await world.to('01:05');
    (await world.holder()).runs.clear();
    await world.to('01:55');
    expect([await world.history(), world.starts()]).toEqual([['00:01 lost'], 0]);
  });

  it('on a silent host counts as running until its timeout, which each leader measures anew', async () => {
    const world = await scheduled({ timeoutMs: 2 * minuteMs });
    await world.to('01:05');
    (await world.holder()).online = false;
    await world.to('03:20');
    world.elect('h2', 2);
    await world.to('07:45');
    expect([await world.history(), world.starts()]).toEqual([['00:01 running', '00:02 skipped 6'], 1]);
    await world.to('08:05');
    expect(await world.history()).toEqual(['00:01 lost', '00:02 skipped 6', '00:08 running']);
    expect((await world.notifications()).map(({ type }) => type)).toEqual(['job.skipped', 'job.lost']);
  });
});

describe('a run that a user stops', () => {
  type World = Awaited<ReturnType<typeof scheduled>>;
  const runningIds = async (world: World): Promise<string[]> =>
    (await world.view()).runs.filter(({ state }) => state === 'running').map(({ id }) => id);

  it('ends with the name of that user, and the next due time starts', async () => {
    const world = await scheduled();
    await world.to('01:20');
    await world.ask('stop', (await runningIds(world))[0]);
    await world.to('01:21.5');
    expect((await world.view()).runs).toMatchObject([{ state: 'failed', stoppedBy: 'ann' }]);
    await world.to('02:05');
    expect(await world.history()).toEqual(['00:01 failed', '00:02 running']);
  });

  it('is the only one that ends, also if the request is repeated', async () => {
    const world = await scheduled({ overlap: true });
    await world.to('02:05');
    const [, first] = await runningIds(world);
    await world.ask('stop', first);
    await world.to('03:05');
    await world.ask('stop', first);
    await world.ask('stop', 'f'.repeat(16));
    await world.to('03:15');
    expect(await world.history()).toEqual(['00:01 failed', '00:02 running', '00:03 running']);
  });

  it('leaves the pause of its schedule', async () => {
    const world = await scheduled();
    await world.to('01:05');
    await world.ask('pause');
    expect(await world.ask('stop', (await runningIds(world))[0])).toMatchObject({ paused: true });
  });

  it('ends when its silent host returns, also under a new leader', async () => {
    const world = await scheduled({ at: '1 * * * *' });
    await world.to('01:05');
    const holder = await world.holder();
    holder.online = false;
    const { runs } = await world.ask('stop', (await runningIds(world))[0]);
    expect(runs).toMatchObject([{ state: 'running', stoppedBy: 'ann' }]);
    world.elect('h2', 2);
    await world.to('02:00');
    holder.online = true;
    await world.to('02:20');
    expect(await world.history()).toEqual(['00:01 failed']);
  });

  it('starts on no host if it has not started yet', async () => {
    const world = await scheduled();
    failStarts(world, new ClusterError('unavailable', 'timeout'), firstHost());
    await world.to('01:05');
    await world.ask('stop', (await runningIds(world))[0]);
    await world.to('01:55');
    expect([await world.history(), world.starts()]).toEqual([['00:01 missed'], 0]);
  });

  it('may belong to a schedule that a deployment has removed', async () => {
    const world = await scheduled();
    await world.to('01:05');
    await world.deploy('2');
    await world.to('01:50');
    expect(await world.view()).toMatchObject({ name: 'tick', removed: true, nextAt: null });
    await expect(world.ask('run', 'a'.repeat(16))).rejects.toMatchObject({ code: 'not-found' });
    await world.ask('stop', (await runningIds(world))[0]);
    await world.to('02:10');
    expect(await world.history()).toEqual(['00:01 failed']);
  });
});

describe('a clock that jumps', () => {
  it('back repeats no due time, even if the service is removed and deployed again', async () => {
    const world = await scheduled();
    world.endRuns(succeeded);
    await world.to('02:05');
    world.setClockAhead(-100_000);
    await world.run({ action: 'remove' });
    await world.to('02:30');
    await world.deploy('2', withTick());
    await world.to('03:30');
    expect([await world.history(), world.starts()]).toEqual([['00:01 succeeded', '00:02 succeeded'], 2]);
  });

  it('back doubles nothing, also under a new leader', async () => {
    const world = await scheduled();
    world.endRuns(succeeded);
    await world.to('02:10');
    world.setClockAhead(-100_000);
    world.elect('h2', 2);
    await world.to('04:50');
    expect([await world.history(), world.starts()]).toEqual([
      ['00:01 succeeded', '00:02 succeeded', '00:03 succeeded'],
      3,
    ]);
  });

  it('a year ahead starts one run and counts the others, and its return is reported', async () => {
    const world = await scheduled();
    world.endRuns(succeeded);
    await world.to('01:10');
    world.setClockAhead(365 * 24 * hourMs);
    await world.to('01:30');
    expect((await world.view()).totals).toMatchObject({ succeeded: 2, missed: 365 * 24 * 60 - 1 });
    world.setClockAhead(0);
    await world.to('03:10');
    expect([world.starts(), (await world.ask('resume')).stalled]).toEqual([2, expect.stringContaining('--from-now')]);
    expect((await world.notifications()).map(({ type }) => type)).toEqual(['job.missed', 'job.stalled']);
    expect(await world.ask('rewind')).not.toHaveProperty('stalled');
    await world.to('04:10');
    expect(world.starts()).toBe(3);
  });

  it('on the leader alone changes nothing, because the other voters outvote it', async () => {
    const world = await scheduled();
    world.endRuns(succeeded);
    await world.to('01:10');
    world.setClockAhead(hourMs);
    await world.to('01:13');
    world.host('h1').info.clockAheadMs = hourMs;
    await world.to('01:30');
    world.host('h3').online = false;
    await world.to('02:10');
    expect(await world.history()).toEqual(['00:01 succeeded', '00:02 succeeded']);
  });
});

describe('a schedule', () => {
  it('does not count the due times of a pause, and can be run in it', async () => {
    const world = await scheduled();
    world.endRuns(succeeded);
    expect(await world.ask('pause')).toMatchObject({ paused: true, nextAt: null });
    await world.deploy('2', withTick());
    await world.to('02:10');
    await world.ask('run', 'a'.repeat(16));
    await world.to('03:10');
    expect(await world.ask('resume')).toMatchObject({ paused: false, nextAt: '2026-01-01T00:04:00.000Z' });
    await world.to('04:10');
    expect(await world.history()).toEqual(['00:02 succeeded', '00:04 succeeded']);
  });

  it('starts one run for a repeated request, and refuses an overlap', async () => {
    const world = await scheduled({ at: '@daily' });
    const [id, other] = ['a'.repeat(16), 'b'.repeat(16)];
    await Promise.all([world.ask('run', id), world.ask('run', id)]);
    await expect(world.ask('run', other)).rejects.toMatchObject({ code: 'refused' });
    world.endRuns(failed);
    await world.to('00:50');
    world.elect('h2', 2);
    expect((await world.ask('run', id)).runs).toMatchObject([{ id, by: 'ann', state: 'failed', why: 'exit code 1' }]);
    expect(world.starts()).toBe(1);
  });

  it('has the result of a short requested run a moment after its end', async () => {
    const world = await scheduled({ at: '@daily' });
    await world.ask('run', 'a'.repeat(16));
    await world.clock.pass(200);

    world.endRuns(succeeded);
    await world.clock.pass(200);

    expect((await world.view()).runs).toMatchObject([{ state: 'succeeded' }]);
  });

  it('is not found under another name', async () => {
    const { control } = await scheduled();
    const asked = control.changeSchedule({ service: 'shop', schedule: 'constructor', action: 'pause', by: '' });
    await expect(asked).rejects.toMatchObject({ code: 'not-found', detail: { wanted: 'tick' } });
  });

  it('of a stopped service ends its run, starts none and catches none up', async () => {
    const world = await scheduled();
    await world.to('01:05');
    await world.run({ action: 'stop' });
    await world.to('03:05');
    await expect(world.ask('run', 'a'.repeat(16))).rejects.toThrow('the service is stopped');
    await world.run({ action: 'start' });
    await world.to('04:05');
    expect(await world.history()).toEqual(['00:01 failed', '00:04 running']);
  });

  it('follows a new expression from its deployment on', async () => {
    const world = await scheduled({ at: '5 * * * *' });
    await world.to('03:05');
    await world.deploy('2', withTick({ at: '2,7 * * * *' }));
    await world.to('07:05');
    expect(await world.history()).toEqual(['00:07 running']);
  });

  it('that is removed still reports its last run, and its keys go with the service', async () => {
    const world = await scheduled();
    await world.to('01:05');
    await world.deploy('2');
    world.elect('h2', 2);
    world.endRuns(failed);
    await world.to('02:30');
    expect([world.starts(), await world.notifications()]).toMatchObject([1, [{ type: 'job.failed' }]]);
    await world.run({ action: 'remove' });
    await world.clock.pass(5_000);
    expect(Object.keys(world.memory.held).filter((key) => key.includes('tick'))).toEqual([]);
  });

  it('keeps a pause of several days through a deployment that removes it, and its rollback', async () => {
    const world = await scheduled();
    await world.ask('pause');
    world.setClockAhead(48 * hourMs);
    await world.clock.pass(2 * minuteMs);
    await world.deploy('2');
    await world.clock.pass(2 * minuteMs);
    await world.run({ action: 'rollback' });
    await world.clock.pass(2 * minuteMs);
    expect([(await world.view()).paused, world.starts()]).toEqual([true, 0]);
  });

  it('runs on hosts that were rolled back locally, if there is no other', async () => {
    const world = await scheduled();
    const release = world.host('h1').instance('shop').installed;
    await world.deploy('2', withTick());
    for (const host of world.hosts) {
      host.run(host.instance('shop'), release);
      host.instance('shop').localRollback = { id: 'local-1', release };
    }
    await world.to('01:30');
    expect(await world.history()).toEqual(['00:01 running']);
  });

  it('in a zone that the leader does not know is reported', async () => {
    const world = await scheduled({ timeZone: 'Mars/Olympus' });
    await world.to('01:05');
    expect(await world.view()).toMatchObject({ nextAt: null, stalled: expect.stringContaining('Mars/Olympus') });
    expect(await world.notifications()).toMatchObject([{ type: 'job.stalled' }]);
  });

  it('that fails every minute notifies once an hour, and keeps its writes and its size small', async () => {
    const world = await scheduled();
    world.endRuns(failed);
    await world.to('00:50');
    const writes = vi.spyOn(world.memory.store, 'txn');
    await world.clock.pass(61 * minuteMs);
    expect(
      (await world.notifications()).map(({ data }) => data.count).reduce((a, b) => Number(a) + Number(b)),
    ).toBeGreaterThanOrEqual(60);
    expect([(await world.notifications()).length, writes.mock.calls.length]).toEqual([2, 2 * 61 + 2]);
    const values = Object.entries(world.memory.held).filter(([key]) => key.includes('tick'));
    expect(values).toHaveLength(1 + keptEntries);
    expect(Math.max(...values.map(([, value]) => value.length))).toBeLessThan(1_000);
  });
});

it('a service without schedules causes no read of their keys', async () => {
  const world = await runningShop();
  const reads = (['changes', 'list', 'get'] as const).map((call) => vi.spyOn(world.memory.store, call));
  await world.clock.pass(2 * minuteMs);
  expect((await world.control.list())[0]).not.toHaveProperty('schedules');
  const read = reads.flatMap(({ mock }) => mock.calls.map(([key]) => key));
  expect([read.includes(keys.definitions), read.filter((key) => key.startsWith(keys.schedules))]).toEqual([true, []]);
});
