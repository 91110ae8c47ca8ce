import { rmSync } from 'node:fs';
import { expect, it } from 'vitest';
import { createSlotHost, type SlotHost } from '../../../../test/support/slot-host.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { readHealthyMarker } from '../../trial/trial-view.ts';
import { readProcess } from '../files.ts';
import { readInstanceStart } from '../replicas.ts';
import { applyRequest } from '../requests/requests.ts';
import { readSlotStates } from './slots.ts';

const worker = { run: ['work'], count: 1, health: { kind: 'process' }, env: {}, limits: {}, stopMs: 1000 } as const;
const withWorker = { processes: { worker: { ...worker, run: [...worker.run] } } };

async function withBeside(first = {}): Promise<SlotHost> {
  const host = await createSlotHost(first);
  await host.startBeside(host.b, 'd-b');
  await host.runRestarts();
  return host;
}

async function switched(): Promise<SlotHost> {
  const host = await withBeside();
  await host.switchTo(host.b, 'd-b');
  await host.runRestarts();
  host.events.length = 0;
  return host;
}

it('a release starts beside, gets the traffic without a restart, and the old one stops last', async () => {
  const host = await withBeside();
  expect([host.answer(), host.view().trial]).toEqual(['a', null]);
  expect(host.beside()).toMatchObject({
    slot: 'web.2',
    release: host.b,
    updateId: 'd-b',
    state: 'running',
    port: 9002,
  });
  await host.switchTo(host.b, 'd-b');
  expect([host.answer(), host.proxy.route.isChecked]).toEqual(['b', true]);
  await host.runRestarts();
  await host.stopBeside('d-b');
  await host.commit('d-b');
  expect(host.beside()).toMatchObject({ slot: 'web.1', release: host.a, updateId: '' });
  expect(host.prune.mock.lastCall).toEqual([expect.arrayContaining([host.a, host.b])]);
  await host.stopBeside('d-b');
  await host.runRestarts();
  expect(host.events).toEqual(['start web.2 b', 'route web.2', 'stop web.1']);
  expect([host.beside(), host.running()]).toEqual([null, ['web.2 b']]);
});

it('the proxy learns of the commit, of each start, and of a crash loop', async () => {
  const host = await switched();
  const { process } = host.proxy.route;
  expect(process).toMatchObject({ isOnTrial: true, isCrashing: false });
  await host.commit('d-b');
  expect(host.proxy.route.process).toEqual({ ...process, isOnTrial: false });
  for (const isCrashing of [false, false, true]) {
    host.crash('web.2');
    await host.runRestarts();
    const incarnation = readProcess(host.deps)?.incarnation;
    expect(host.proxy.route).toMatchObject({ isChecked: false, process: { incarnation, isCrashing } });
  }
});

it('repeated requests and restarts neither restart a slot nor use up the starts of a trial', async () => {
  const host = await withBeside();
  const beside = host.beside()?.incarnation ?? '';
  await host.startBeside(host.b, 'd-b', { fresh: true });
  for (let round = 0; round < 5; round += 1) {
    await host.switchTo(host.b, 'd-b', { beside });
    await host.step('web');
    await host.runRestarts();
  }
  await host.commit('d-b');
  await host.startBeside(host.b, 'd-b');
  await host.runRestarts();
  expect(host.events).toEqual(['start web.2 b', 'route web.2']);
});

it('a release that crashes at its start gets no request, starts three times, and leaves masked evidence', async () => {
  const host = await createSlotHost();
  host.world.log = ['bad token s3cret-value'];
  await host.startBeside(host.b, 'd-b', { secrets: host.store('s3cret-value') });
  for (let round = 0; round < 5; round += 1) {
    await host.runRestarts();
    host.crash('web.2');
  }
  expect(host.beside()).toMatchObject({ crashes: 3, state: 'exited' });
  await expect(host.switchTo(host.b, 'd-b')).rejects.toMatchObject({ code: 'refused' });
  await host.stopBeside('d-b', { cause: 'boots' });
  await host.runRestarts();
  expect(host.events).toEqual([...Array(3).fill('start web.2 b'), 'log web.2']);
  const { lastBeside, lastRollback, installed } = host.view();
  expect(lastBeside).toMatchObject({ updateId: 'd-b', release: host.b, starts: 3, exitCode: 7, excuse: null });
  expect(lastBeside?.logTail).toEqual([expect.not.stringContaining('s3cret')]);
  expect([lastRollback, installed, host.beside()]).toEqual([null, host.a, null]);
});

it.each([
  ['missing-variable', { missing: ['DATABASE_URL'] }],
  ['disk-full', { diskFull: true }],
  ['port-taken', { portTaken: true }],
])('%s excuses a process that failed beside', async (code, facts) => {
  const host = await createSlotHost();
  Object.assign(host.world.facts, facts);
  host.world.log = ['address in use'];
  await host.startBeside(host.b, 'd-b');
  await host.runRestarts();
  host.crash('web.2');
  await host.stopBeside('d-b', { cause: 'boots' });
  expect(host.view().lastBeside?.excuse?.code).toBe(code);
});

it.each(['missing-variable', 'port-taken'])('%s excuses a refused start, also if it is over by then', async (code) => {
  const host = await createSlotHost();
  await host.startBeside(host.b, 'd-b');
  if (code === 'missing-variable') host.world.facts.missing = ['TOKEN'];
  else
    host.deps.unit.portOf = () => {
      throw new Error('all ports are taken');
    };
  await host.runRestarts();
  host.world.facts.missing = [];
  await host.stopBeside('d-b', { cause: 'boots' });
  expect(host.view().lastBeside).toMatchObject({ starts: 0, excuse: { code } });
});

it('a process beside that was stopped by hand is not blamed', async () => {
  const host = await withBeside();
  host.stopManually('web.2');
  await host.stopBeside('d-b', { cause: 'healthy-deadline' });
  expect(host.view().lastBeside?.excuse?.code).toBe('by-hand');
});

it.each([
  { isFresh: true, isReadOnly: true, times: 0 },
  { isFresh: false, isReadOnly: true, times: 1 },
  { isFresh: true, isReadOnly: false, times: 1 },
])(
  'a start beside relies only on the fresh import of a read-only release: %o',
  async ({ isFresh, isReadOnly, times }) => {
    const host = await createSlotHost();
    host.deps.readOnlyReleases = isReadOnly;
    host.deps.releases.isFresh = () => isFresh;
    host.verify.mockClear();
    await host.startBeside(host.b, 'd-b');
    expect(host.verify).toHaveBeenCalledTimes(times);
    await host.activate(host.b, 'd-b');
    expect(host.verify).toHaveBeenCalledTimes(times + 1);
  },
);

it('a read-only release that failed beside is hashed before it is blamed', async () => {
  const host = await withBeside();
  host.deps.readOnlyReleases = true;
  await host.stopBeside('d-b', { cause: 'healthy-deadline' });
  expect(host.view().lastBeside?.verifying).toBe(true);
  rmSync(`${host.base}/releases/${host.b}/.claudecluster/service.json`);
  await host.watch();
  expect(host.view().lastBeside?.damage).toEqual(expect.any(String));
});

it('nothing starts beside during a trial, with unknown secrets, or for a release that does not overlap', async () => {
  const host = await createSlotHost();
  await expect(host.startBeside(host.add('c', { overlap: false }), 'd')).rejects.toMatchObject({ code: 'refused' });
  await expect(host.startBeside(host.b, 'd', { secrets: 'f'.repeat(16) })).rejects.toThrow();
  await host.activate(host.b, 'd-b');
  await expect(host.startBeside(host.a, 'd')).rejects.toMatchObject({ code: 'refused' });
  expect(host.beside()).toBeNull();
});

it('a first deployment starts beside nothing, and a failed one can be removed', async () => {
  const host = await createSlotHost();
  await host.activate(emptyRelease, 'd-0');
  await expect(host.commit('d-0')).rejects.toMatchObject({ code: 'refused' });
  await host.runRestarts();
  await host.commit('d-0');
  expect([host.running(), host.proxy.route.upstreams]).toEqual([[], {}]);
  await host.startBeside(host.b, 'd-b');
  await host.step('web');
  await host.runRestarts();
  expect([host.running(), host.answer()]).toEqual([['web.2 b'], undefined]);
  const remove = () => applyRequest(host.deps, { verb: 'remove' });
  await expect(remove()).rejects.toMatchObject({ code: 'refused' });
  await host.runRestarts();
  await remove();
  expect(host.running()).toEqual([]);
});

it.each<[string, (host: SlotHost) => unknown, object]>([
  ['exits', (host) => host.crash('web.2'), { cause: 'boots', exitCode: 7, starts: 1, excuse: null }],
  ['is stopped by hand', (host) => host.stopManually('web.2'), { excuse: { code: 'by-hand' } }],
  ['turns unhealthy', (host) => host.setNote({ turnedUnhealthy: true }), { cause: 'unhealthy' }],
  ['is not committed', (host) => host.setNote({ healthy: true }), { cause: 'commit-deadline' }],
  ['is rolled back by the leader', (host) => host.ask('rollback', 'd-b'), { cause: 'leader' }],
  [
    'exits on a full disk',
    (host) => {
      host.world.full = true;
      host.crash('web.2');
    },
    { cause: 'boots', excuse: { code: 'disk-full' } },
  ],
])('if the new process %s, the traffic moves back before the evidence is read', async (_, fail, evidence) => {
  const host = await switched();
  await fail(host);
  await host.watch();
  expect(host.events.filter((event) => event !== 'stop web.2')).toEqual(['route web.1', 'log web.2']);
  expect([host.answer(), host.proxy.route.isChecked, host.running()]).toEqual(['a', false, ['web.1 a']]);
  expect(host.view()).toMatchObject({ installed: host.a, trial: null, lastRollback: evidence });
});

it('a process that was healthy beside has met `ready`, also if the daemon does not check it after the switch', async () => {
  const host = await switched();
  await host.watch();
  expect(host.view().lastRollback).toMatchObject({ cause: 'commit-deadline' });
});

it('a process that gets the traffic back without ever having passed a check has not met `ready`', async () => {
  const host = await switched();
  await host.commit('d-b');
  await host.activate(host.a, 'local');
  await host.runRestarts();
  expect([host.answer(), host.proxy.route.isChecked]).toEqual(['a', false]);
  await host.watch();
  expect(host.view().lastRollback).toMatchObject({ cause: 'healthy-deadline' });
});

it('a failed check after the switch keeps the marker of the whole instance, with its time', async () => {
  const host = await createSlotHost();
  const c = host.add('c', withWorker);
  await host.startBeside(c, 'd-c');
  await host.runRestarts();
  await host.switchTo(c, 'd-c');
  await host.runRestarts();
  const incarnation = readInstanceStart(host.deps)?.incarnation ?? '';
  host.setNote({ healthy: true, incarnation });
  await host.watch(2);
  const marker = readHealthyMarker(host.base);
  expect(marker).toMatchObject({ incarnation });
  host.setNote({ healthy: false, incarnation });
  await host.watch(2);
  expect(readHealthyMarker(host.base)).toEqual(marker);
});

it('a deployment takes both slots through their named states', async () => {
  const host = await createSlotHost();
  const after = async (step: Promise<void>): Promise<string> => {
    await step;
    const states = readSlotStates(host.deps);
    return `${states['web.1'].name} ${states['web.2'].name}`;
  };
  expect(await after(host.startBeside(host.b, 'd-b'))).toBe('serving candidate');
  await host.runRestarts();
  expect(await after(host.share('d-b', 10))).toBe('serving canary');
  expect(await after(host.switchTo(host.b, 'd-b'))).toBe('serving chosen');
  expect(await after(host.runRestarts())).toBe('standby serving');
  await host.commit('d-b');
  host.proxy.open['web.1'] = 1;
  expect(await after(host.stopBeside('d-b'))).toBe('retiring serving');
  host.proxy.open['web.1'] = 0;
  expect(await after(host.stopBeside('d-b'))).toBe('stopping serving');
  expect(await after(host.runRestarts())).toBe('empty serving');
});

it('a rollback to a process that was healthy at its own switch waits for no check of the proxy', async () => {
  const host = await switched();
  await host.commit('d-b');
  const c = host.add('c');
  await host.startBeside(c, 'd-c');
  await host.runRestarts();
  await host.switchTo(c, 'd-c');
  await host.runRestarts();
  host.crash('web.1');
  await host.watch();
  expect([host.answer(), host.proxy.route.isChecked]).toEqual(['b', true]);
});

it('a process that dies just before its switch is rolled back, and the old one never loses the traffic', async () => {
  const host = await withBeside();
  host.deps.unit.watch = async () => host.crash('web.2');
  await host.switchTo(host.b, 'd-b');
  await host.watch();
  expect(host.events.filter((event) => /route|web\.1/.test(event))).toEqual([]);
  expect(host.view().lastRollback).toMatchObject({ cause: 'boots', excuse: null, logTail: host.world.log });
});

it('a rollback starts the old release in place if its process has died', async () => {
  const host = await switched();
  host.crash('web.1');
  await host.runRestarts();
  await host.ask('rollback', 'd-b');
  await host.runRestarts();
  expect([host.answer(), host.proxy.route.isChecked, host.running()]).toEqual(['a', false, ['web.2 a']]);
});

it('a request that overtakes the restart of a rollback does not stop the process that serves', async () => {
  const host = await switched();
  await host.ask('rollback', 'd-b');
  await host.stopBeside('d-b');
  await expect(host.startBeside(host.b, 'd-c')).rejects.toMatchObject({ code: 'unavailable' });
  expect([...host.due]).toEqual(['web']);
});

it('a host that reboots during a trial returns with the known-good release', async () => {
  const host = await switched();
  host.reboot();
  await host.runRestarts();
  expect([host.running(), host.answer()]).toEqual([['web.1 a'], 'a']);
  expect(host.view().lastRollback?.excuse?.code).toBe('reboot');
});

it.each(['reboot', 'no reboot'])(
  'a switch and its commit that end at any write leave one release serving: %s',
  async (then) => {
    for (let writes = 0, isCut = true; isCut; writes += 3) {
      const host = await withBeside();
      host.world.changesLeft = writes;
      await host
        .switchTo(host.b, 'd-b')
        .then(host.runRestarts)
        .then(() => host.commit('d-b'))
        .catch(() => {});
      isCut = host.world.changesLeft < 0;
      host.world.changesLeft = Infinity;
      const { installed, trial } = host.view();
      const version = installed === host.b && trial === null ? 'b' : 'a';
      if (then === 'reboot') host.reboot();
      await host.watch();
      await host.stopBeside('d-b');
      await host.runRestarts();
      expect([host.answer(), host.apps.size, host.view().trial], `${writes} writes`).toEqual([version, 1, null]);
      if (then !== 'reboot') expect(host.events).not.toContain('route null');
    }
  },
  180_000,
);

it('a process that starts during a switch does not count as checked at the rollback', async () => {
  const host = await withBeside();
  host.crash('web.1');
  await host.switchTo(host.b, 'd-b');
  await host.runRestarts();
  await host.ask('rollback', 'd-b');
  expect([host.answer(), host.proxy.route.isChecked]).toEqual(['a', false]);
});

it.each<[string, (host: SlotHost) => Promise<void>, (host: SlotHost) => Promise<unknown>]>([
  [
    'the rollback of a restart',
    async (host) => {
      await host.startBeside(host.a, 'r', { fresh: true });
      await host.runRestarts();
      await host.restartTo('r');
    },
    (host) => host.ask('rollback', 'r'),
  ],
  [
    'a local rollback',
    async (host) => {
      await host.startBeside(host.b, 'd-b');
      await host.runRestarts();
      await host.switchTo(host.b, 'd-b');
      await host.runRestarts();
      await host.commit('d-b');
    },
    (host) => host.activate(host.a, 'local'),
  ],
])('a process that had crashed before the switch does not count as checked at %s', async (_, change, undo) => {
  const host = await createSlotHost();
  host.crash('web.1');
  await host.runRestarts();
  await change(host);
  await host.runRestarts();
  await undo(host);
  await host.runRestarts();
  expect(host.proxy.route).toMatchObject({ serves: 'web.1', isChecked: false });
});

it('after its commit a process that crashes starts again, and a revert only moves the traffic', async () => {
  const host = await switched();
  await host.commit('d-b');
  host.crash('web.2');
  await host.watch();
  expect([host.answer(), host.proxy.route.isChecked]).toEqual(['b', false]);
  await host.startBeside(host.a, 'd-r');
  await host.switchTo(host.a, 'd-r');
  await host.runRestarts();
  await host.commit('d-r');
  expect(host.events).toEqual(['start web.2 b', 'route web.1']);
});

it('a local rollback moves the traffic to the old process if that still runs', async () => {
  const host = await switched();
  await host.commit('d-b');
  await host.activate(host.a, 'local');
  await host.runRestarts();
  expect(host.events).toEqual(['route web.1']);
});

it('a restart switches to a fresh process, and its rollback moves the traffic back once', async () => {
  const host = await createSlotHost();
  await host.startBeside(host.a, 'r', { fresh: true });
  await host.runRestarts();
  await host.restartTo('r');
  await host.runRestarts();
  for (const _ of [1, 2]) {
    await host.ask('rollback', 'r');
    await host.runRestarts();
  }
  expect(host.events).toEqual(['start web.2 a', 'route web.2', 'route web.1']);
});

it('changed secrets start beside, survive the pruning of revisions, and roll back by the route', async () => {
  const host = await createSlotHost();
  const secrets = host.store('new');
  await host.startBeside(host.a, 's', { secrets });
  for (let count = 0; count < 7; count += 1) host.store(`other ${count}`);
  await host.runRestarts();
  await host.switchTo(host.a, 's', { secrets });
  await host.runRestarts();
  expect(host.apps.get(host.proxy.route.serves ?? '')?.token).toBe('new');
  await host.ask('rollback', 's');
  await host.watch();
  expect(host.events).toEqual(['start web.2 a', 'route web.2', 'route web.1', 'log web.2', 'stop web.2']);
});

it.each([
  ['served before the commit', true],
  ['was rolled back', false],
])('a process that %s and still has requests is taken back: %s', async (_, isKept) => {
  const host = await switched();
  await (isKept ? host.commit('d-b') : host.ask('rollback', 'd-b'));
  await host.runRestarts();
  const { slot = 'web.1', release = '', incarnation } = host.beside() ?? {};
  host.proxy.open[slot] = 1;
  await host.stopBeside('d-b');
  const endingState = host.beside()?.slotState;
  await host.startBeside(release, 'd-c');
  await host.runRestarts();
  expect(host.beside()?.incarnation === incarnation).toBe(isKept);
  expect(['retiring', 'draining', 'stopping']).toContain(endingState);
  expect(host.beside()?.slotState).toBe(isKept ? 'recalled' : 'candidate');
});

it('a process that lost the traffic before the instance had restarted finishes its requests too', async () => {
  const host = await createSlotHost();
  await host.startBeside(host.b, 'd-b');
  await host.runRestarts();
  await host.switchTo(host.b, 'd-b');
  host.proxy.open['web.2'] = 1;
  await host.ask('rollback', 'd-b');
  const stop = async () => {
    await host.runRestarts();
    await host.stopBeside('d-b');
    await host.runRestarts();
    return host.running();
  };
  for (const _ of [1, 2]) expect(await stop()).toEqual(['web.1 a', 'web.2 b']);
  host.proxy.open = {};
  expect(await stop()).toEqual(['web.1 a']);
});

it('the old process finishes its requests for at most `stop`, and no call waits much longer than 2 s', async () => {
  const host = await switched();
  await host.commit('d-b');
  host.proxy.open['web.1'] = 1;
  const { nowMs } = host.deps.clock;
  const sinceMs = nowMs();
  while (host.beside() !== null) {
    const callMs = nowMs();
    await host.stopBeside('d-b');
    expect(nowMs() - callMs).toBeLessThan(2_100);
    await host.runRestarts();
  }
  expect(Math.round((nowMs() - sinceMs) / 1000)).toBe(30);
});

it('a failing proxy prevents the commit and the stop of the old process, but no start or rollback', async () => {
  const host = await withBeside();
  host.proxy.fails = true;
  await host.switchTo(host.b, 'd-b');
  await host.runRestarts();
  await expect(host.commit('d-b')).rejects.toThrow();
  await host.ask('rollback', 'd-b');
  await host.runRestarts();
  expect([host.view().installed, host.slot()]).toEqual([host.a, 'web.1']);
  await expect(host.stopBeside('d-b')).rejects.toThrow();
});

it('workers restart after the switch, never beside', async () => {
  const host = await createSlotHost(withWorker);
  const next = host.add('c', withWorker);
  await host.startBeside(next, 'd-c');
  await host.runRestarts();
  await host.switchTo(next, 'd-c');
  await host.runRestarts();
  expect(host.events).toEqual(['start web.2 c', 'route web.2', 'stop worker.1', 'start worker.1 c']);
});

it('an assignment that takes web away ends both slots', async () => {
  const onWeb = { web: { hosts: { names: ['n1'], roles: [] } } };
  const host = await createSlotHost(onWeb);
  const assign = async (sequence: number, nodeId: string): Promise<void> => {
    const node = { nodeId, role: 'worker' as const, labels: {} };
    await applyRequest(host.deps, { verb: 'assign', epoch: 1, sequence, node, singletons: [] });
    await host.runRestarts();
  };
  const next = host.add('c', onWeb);
  await host.startBeside(next, 'd-c');
  expect(host.beside()).toBeNull();
  await assign(1, 'n1');
  await host.startBeside(next, 'd-c');
  await host.runRestarts();
  expect(host.running()).toEqual(['web.1 a', 'web.2 c']);
  await assign(2, 'n2');
  expect([host.running(), host.beside(), host.proxy.route.serves]).toEqual([[], null, null]);
});

it('a stop ends both slots, and a release can start beside a stopped service', async () => {
  const host = await withBeside();
  await host.ask('stop', 'stop');
  await host.runRestarts();
  expect([host.running(), readProcess(host.deps)?.state]).toEqual([[], 'stopped']);
  await host.startBeside(host.b, 'd-c');
  await host.runRestarts();
  await host.switchTo(host.b, 'd-c');
  await host.runRestarts();
  expect(host.answer()).toBe('b');
  await host.ask('rollback', 'd-c');
  await host.runRestarts();
  expect([host.running(), host.answer()]).toEqual([[], undefined]);
});

it('a release that does not overlap starts after the slots have ended, and uses one start', async () => {
  const host = await withBeside();
  host.events.length = 0;
  await host.activate(host.add('c', { overlap: false }), 'd-c');
  await host.step('web');
  await host.step('web');
  await host.runRestarts();
  expect(host.events).toEqual(['route null', 'stop web.2', 'stop web.1', 'start web c', 'route web']);
  expect(host.view().trial?.bootsUsed).toBe(1);
});

it('a slot that ends after the switch to another release starts again only after a rollback', async () => {
  const host = await createSlotHost();
  await host.activate(host.add('c', { overlap: false }), 'd-c');
  host.crash('web.1');
  await host.step('web.1');
  expect(host.running()).toEqual([]);
  await host.ask('rollback', 'd-c');
  await host.runRestarts();
  expect(host.answer()).toBe('a');
});

it('a failure beside names only what the old process has held since before that start', async () => {
  const host = await createSlotHost();
  host.deps.unit.holdings = () => ({ ports: [9001, 9100, 9200], locks: ['1', '2'] });
  await host.startBeside(host.b, 'd-b');
  await host.runRestarts();
  host.deps.unit.holdings = () => ({ ports: [9001, 9002, 9100, 9300], locks: ['1', '3'] });
  host.deps.unit.lockedFiles = (locks) => locks.map((inode) => `var/${inode}.lock`);
  await host.stopBeside('d-b', { cause: 'healthy-deadline' });
  expect(host.view().lastBeside?.held).toEqual({ ports: [9100], files: ['var/1.lock'] });
});

it('a release in place that turns unhealthy while its commit waits for a hash is not committed', async () => {
  const host = await createSlotHost({ overlap: false });
  await host.activate(host.add('c', { overlap: false }), 'd-c');
  await host.runRestarts();
  const incarnation = readProcess(host.deps)?.incarnation ?? '';
  host.deps.releases.verify = async () =>
    host.setNote({ incarnation, healthy: false, seen: 'HTTP 500', turnedUnhealthy: true });
  await expect(host.commit('d-c')).rejects.toMatchObject({
    code: 'refused',
    detail: { seen: expect.stringContaining('HTTP 500') },
  });
  expect(host.view().trial?.updateId).toBe('d-c');
});

it('a release that ran in place serves until the switch, and stops after it', async () => {
  const host = await withBeside({ overlap: false });
  await host.switchTo(host.b, 'd-b');
  await host.runRestarts();
  expect(host.events).toEqual(['start web.2 b', 'route web.2', 'stop web']);
  await host.ask('rollback', 'd-b');
  await host.runRestarts();
  expect([host.running(), host.answer()]).toEqual([['web a'], 'a']);
});

it.each<[string, (host: SlotHost) => unknown, object]>([
  ['exits', (host) => host.crash('web.2'), { cause: 'boots', exitCode: 7, excuse: null }],
  ['is stopped by hand', (host) => host.stopManually('web.2'), { excuse: { code: 'by-hand' } }],
])('if the successor of a release in place %s, a restart of the instance rolls it back', async (_, fail, evidence) => {
  const host = await withBeside({ overlap: false });
  await host.switchTo(host.b, 'd-b');
  await host.runRestarts();
  fail(host);
  await host.step('web');
  await host.runRestarts();
  expect([host.running(), host.answer()]).toEqual([['web a'], 'a']);
  expect(host.view()).toMatchObject({ trial: null, lastRollback: evidence });
});

it.each([
  ['web', { port: 8080 }],
  ['web.1', {}],
] as const)('a restart in place of %s takes the traffic away and waits a bounded time', async (name, first) => {
  const host = await createSlotHost(first);
  host.proxy.open[name] = 1;
  const sinceMs = host.deps.clock.nowMs();
  await host.ask('restart', 'r');
  expect(host.deps.clock.nowMs() - sinceMs).toBe(5_000);
  await host.runRestarts();
  expect(host.events).toEqual(['route null', `stop ${name}`, `start ${name} a`, `route ${name}`]);
  expect(host.proxy.route.isChecked).toBe(false);
});

it('a trial in place in a slot has three starts, and its deadline waits for the old process', async () => {
  const host = await createSlotHost();
  await host.activate(host.b, 'd-b');
  await host.step('web');
  await host.deps.clock.sleep(20_000);
  for (const _ of [1, 2, 3, 4]) {
    await host.runRestarts();
    expect(host.view().trial?.healthyInMs).toBe(5_000);
    host.crash('web.1');
  }
  await host.watch();
  expect(host.events.filter((event) => event.startsWith('start'))).toEqual([
    ...Array(3).fill('start web.1 b'),
    'start web.1 a',
  ]);
  expect(host.view().lastRollback).toMatchObject({ cause: 'boots', starts: 3, exitCode: 7 });
});

it.each([
  ['a slot', {}],
  ['its own unit', { port: 8080 }],
])('a trial in place in %s gets no traffic before its exec check has passed', async (_, place) => {
  const host = await createSlotHost(place);
  const next = host.add('c', { ...place, health: { kind: 'exec', argv: ['check'] } });
  const answers = new Set<string | undefined>();
  host.proxy.onRoute = () => void answers.add(host.answer());
  for (const [id, healthy] of [
    ['never', false],
    ['uncommitted', true],
  ] as const) {
    await host.activate(next, id);
    await host.runRestarts();
    expect(host.answer()).toBeUndefined();
    host.setNote({ healthy });
    await host.watch();
    expect([answers.has('c'), host.answer()]).toEqual([healthy, 'a']);
    host.setNote({});
  }
  await host.activate(next, 'd-c');
  await host.runRestarts();
  await host.commit('d-c');
  expect(host.answer()).toBe('c');
});

it('a service without a domain never calls the proxy', async () => {
  const host = await createSlotHost({ domain: undefined as never, port: 8080 });
  await host.ask('restart', 'r');
  await host.runRestarts();
  expect([host.events, host.proxy.route.upstreams]).toEqual([['stop web', 'start web a'], {}]);
});

it('a manual restart of a unit without `web` does not look like a crash of the release on trial', async () => {
  const host = await createSlotHost({ overlap: false });
  const onlyWorker = { ...withWorker, run: [], port: null, health: worker.health, domain: undefined };
  await host.activate(host.add('c', onlyWorker as never), 'd-c');
  await host.runRestarts();
  const { incarnation } = readProcess(host.deps) ?? {};
  await host.step('web');
  await host.runRestarts();
  expect([host.running(), readProcess(host.deps)?.incarnation]).toEqual([['worker.1 c'], incarnation]);
});
