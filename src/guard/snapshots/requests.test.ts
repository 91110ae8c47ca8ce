import { existsSync, readdirSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { createSnapshotHost, writeFiles } from '../../../test/support/snapshot-host.ts';
import { tempDir } from '../../../test/support/temp.ts';
import { createDisk } from '../../base/files.ts';
import { whenAborted } from '../../base/signals.ts';
import { dataRoot } from '../../services/data.ts';
import { readEnvFile } from '../../services/env-file.ts';
import { isSnapshotTask } from '../../services/snapshots/format.ts';
import type { RunStep } from '../../services/snapshots/steps.ts';
import { addServiceRelease } from '../../services/testing/service-tree.ts';
import { recordUnstarted } from '../service/data/unstarted.ts';
import { parseQueueRequest } from '../service/requests/host-request.ts';
import { applyRequest } from '../service/requests/requests.ts';
import { afterRun } from '../service/requests/runs.ts';
import { writeSeal } from '../service/start/seal.ts';
import { putAside } from './aside.ts';
import { readTaskStatus, writeMark } from './marks.ts';
import { restoreSecrets } from './meta.ts';

const [first, second] = ['a'.repeat(16), 'b'.repeat(16)];

/** Its steps last until they are stopped. The state has the file `old`. */
async function withTasks() {
  const step = vi.fn<RunStep>((_, { signal }) => whenAborted(signal).then(() => Promise.reject(signal.reason)));
  const host = await createSnapshotHost({ repository: '/unused', password: 'swordfish' }, step);
  const { state, store } = host.conductor;
  const stop = (id: string) => applyRequest(host.deps, { verb: 'stop-snapshot-task', id }).then(() => host.ended(id));
  onTestFinished(async () => void (await Promise.all([...host.running.keys()].map(stop))));
  writeFiles(state, { old: '' });
  return {
    ...host,
    step,
    stop,
    fetched(id: string, file: string): Promise<void> {
      writeFiles(join(store, 'work/state'), { [file]: '' });
      return putAside(host.conductor, id, join(store, 'work/state'), join(store, 'work'));
    },
    swap: (aside: string, to: 'restored' | 'replaced') => host.perform({ does: 'swap', aside, to }),
    data: (aside?: string): string => readdirSync(aside ? join(store, aside, 'state') : state).join(),
    steps: (): string[] => step.mock.calls.map(([input]) => input.step),
    seen: (id: string, laterMs = 0) => readTaskStatus(host.deps, id, host.deps.clock.nowMs() + laterMs),
  };
}

it("a task may read another service's repository, but not change it", async () => {
  const { order, save } = await withTasks();
  const list = { ...order, does: 'list' };
  const tasks = [save, { ...list, of: 'live' }, { ...list, of: 'live\nUser=root' }, { ...save, of: 'live' }];
  expect(tasks.map(isSnapshotTask)).toEqual([true, true, false, false]);
});

it('a restored environment file lacks the variables that the leader withholds', async () => {
  const { conductor } = await withTasks();
  const files = { 'secrets.json': Buffer.from('{}'), environment: Buffer.from('DATABASE_URL=old\nMAIL="a b"\n') };
  restoreSecrets(conductor, files, ['DATABASE_URL']);
  expect(readEnvFile(conductor.envFile).values).toEqual({ MAIL: 'a b' });
});

it('a task starts once, and neither after its stop nor after a power cut', async () => {
  const host = await withTasks();
  const start = vi.spyOn(host.deps.unit.snapshots ?? expect.unreachable(), 'start');
  expect(await host.stop(first)).toMatchObject({ state: 'failed', why: 'not started: it was cancelled' });
  writeMark(host.deps, second, { does: 'save', bootId: 'boot-0' });
  for (const id of [first, second]) await host.begin(host.save, id);
  expect(await host.ended(second)).toMatchObject({ state: 'unknown', why: 'the host rebooted while it ran' });
  await host.begin(host.save, await host.begin(host.save));
  expect(start).toHaveBeenCalledOnce();
});

it('a save protects its release, lets only lists pass, and cleans up before and after itself', async () => {
  const host = await withTasks();
  const work = join(host.conductor.store, 'work');
  writeFiles(work, { leftover: '' });
  const id = await host.begin(host.save);
  await expect.poll(host.steps).toEqual(['dump']);
  expect(readdirSync(work)).toEqual(['dumps']);
  expect([host.seen(id)?.state, host.seen(id, 11_000)]).toEqual(['running', null]);
  await applyRequest(host.deps, { verb: 'import', release: host.v2 });
  expect(host.prune).toHaveBeenLastCalledWith(expect.arrayContaining([host.v1]));
  const next = await host.begin({ ...host.order, does: 'open', create: false });
  await expect.poll(() => host.seen(next)).toMatchObject({ progress: { step: 'waiting for another snapshot task' } });
  await host.begin({ ...host.order, does: 'list' });
  expect(await host.stop(id)).toMatchObject({ state: 'failed', why: 'stopped before it finished' });
  await expect.poll(host.steps).toEqual(['dump', 'list', 'open']);
  expect(existsSync(work)).toBe(false);
});

it('the plan of a restore first frees the space of a download that a power cut has ended', async () => {
  const host = await withTasks();
  writeFiles(join(host.conductor.store, 'work'), { leftover: '' });
  await host.begin({ ...host.order, does: 'describe', snapshot: host.v1 });
  await expect.poll(host.steps).toEqual(['read']);
  expect(readdirSync(host.conductor.store)).toEqual([]);
});

it('a rehearsal gives way to the snapshot before a migration, and leaves no copy', async () => {
  const host = await withTasks();
  const id = await host.begin({ does: 'rehearse', release: host.v2, secrets: '', domains: [] });
  await expect.poll(host.steps).toEqual(['dump']);
  await host.begin({ ...host.save, reason: 'migration' });
  await expect.poll(() => host.seen(id)).toMatchObject({ state: 'failed', why: 'stopped before it finished' });
  expect(existsSync(join(host.conductor.store, 'work', id))).toBe(false);
});

it('a task ends at its time limit', async () => {
  const host = await withTasks();
  let nowMs = 0;
  host.conductor.clock = { ...host.deps.clock, nowMs: () => (nowMs += 3_600_000) };
  await expect(host.perform({ ...host.order, does: 'list' })).rejects.toThrow('timed out after 10 minutes');
});

it("the failure of a task quotes neither the repository's password nor the environment file", async () => {
  const host = await withTasks();
  host.step.mockRejectedValue(new Error('refused swordfish and mysql://secret'));
  writeFiles(host.conductor.state, { '../shop.env': 'URL=mysql://secret' });
  await expect(host.perform(host.save)).rejects.toThrow('refused *** and ***');
});

it('a swap leaves the data of a running service alone, and confirms what it has', async () => {
  const host = await withTasks();
  await host.fetched(first, 'new');
  await expect(host.swap(first, 'restored')).rejects.toThrow('shop is not stopped');
  await host.swap(first, 'replaced');
  expect([host.data(), host.database.stop.mock.calls]).toEqual(['old', []]);
});

it('a swap ends runs, saves and the database first, and lets nothing start meanwhile', async () => {
  const host = await withTasks();
  const { deps } = host;
  const runs = new Set<string>();
  deps.unit.runs = {
    start: async ({ id }) => void runs.add(id),
    stop: async (id) => void (runs.delete(id) && afterRun(deps, id, { how: 'requested', exitCode: 0, signal: null })),
    isRunning: async (id) => runs.has(id),
  };
  await host.fetched(first, 'new');
  await applyRequest(deps, { verb: 'start-one-off', id: first });
  const save = await host.begin(host.save);
  await host.stopService();
  host.database.stop.mockImplementation(async () => {
    expect([runs.size, host.seen(save)?.state, host.data()]).toEqual([0, 'failed', 'old']);
    await expect(applyRequest(deps, { verb: 'start-one-off', id: second })).rejects.toThrow('is being restored');
    await expect(host.ask('start')).rejects.toThrow('is being restored');
  });
  await host.swap(first, 'restored');
  expect([host.data(), host.database.stop.mock.calls.length]).toEqual(['new', 1]);
});

it('a swap that is cut at any change of the disk loses neither side, and its repetition completes it', async () => {
  const host = await withTasks();
  await host.fetched(first, 'new');
  await host.stopService();
  const afterCuts = new Set<string>();
  for (let cutAt = 0, left = -1; left < 0; cutAt += 1) {
    left = cutAt;
    host.conductor.disk = createDisk((_, path) => {
      if (!path.includes('/run/') && left-- <= 0) throw new Error('power cut');
    });
    await host.swap(first, 'restored').catch(() => afterCuts.add(`${host.data()} ${host.data(first)}`));
    host.conductor.disk = host.deps.disk;
    await host.swap(first, 'restored');
    expect([host.data(), host.data(first)]).toEqual(['new', 'old']);
    await host.swap(first, 'replaced');
  }
  host.database.stop.mockRejectedValueOnce(new Error('power cut'));
  await host.swap(first, 'restored').catch(() => afterCuts.add(`${host.data()} ${host.data(first)}`));
  expect([...afterCuts].sort()).toEqual(['new old', 'old new']);
});

it('swaps are undone in any order, and not after a discard', async () => {
  const host = await withTasks();
  await host.fetched(first, 'one');
  await host.fetched(second, 'two');
  await host.stopService();
  for (const id of [first, second]) await host.swap(id, 'restored');
  for (const id of [first, first]) await host.swap(id, 'replaced');
  expect([host.data(), host.data(first), host.data(second)]).toEqual(['old', 'two', 'one']);
  for (const data of ['two', 'old']) {
    await host.perform({ does: 'swap', aside: first, to: 'restored', asItIs: true });
    await host.swap(first, 'replaced');
    expect(host.data()).toBe(data);
  }
  for (const aside of [first, first, second]) await host.perform({ does: 'discard', aside });
  await expect(host.swap(first, 'restored')).rejects.toThrow('is no longer in');
  expect([host.data(), readdirSync(host.conductor.store)]).toEqual(['old', []]);
});

it('the save of a removal starts neither before the stop nor after the deletion', async () => {
  const host = await withTasks();
  const final = { ...host.save, final: { release: host.v1 } };
  await expect(host.perform(final)).rejects.toThrow('is not stopped');
  await host.deps.releases.removeAll(false);
  await expect(host.perform(final)).rejects.toThrow('does not have the release');
});

it('the removal of a service waits for a restore, and ends a save', async () => {
  const host = await withTasks();
  await host.deps.releases.removeAll(true);
  rmSync(host.conductor.state, { recursive: true });
  const id = await host.begin({ ...host.order, does: 'fetch', snapshot: host.v1, release: true, secrets: true });
  await expect(applyRequest(host.deps, { verb: 'remove' })).rejects.toThrow('is being restored');
  await host.stop(id);
  await host.begin(host.save);
  await applyRequest(host.deps, { verb: 'remove' });
  expect([host.running.size, existsSync(host.base)]).toEqual([0, false]);
});

it.each([
  { does: 'discard', aside: '../state' },
  { does: 'swap', aside: first },
  { does: 'list' },
  { does: 'toString' },
])('root refuses the task %j', (task) => {
  expect(parseQueueRequest(JSON.stringify({ verb: 'start-snapshot-task', id: first, task }))).toBe(
    'its task is invalid',
  );
});

it('a swap that would take a linked volume away is refused, and so is its undo while the service still runs', async () => {
  const host = await withTasks();
  await host.fetched(first, 'new');
  symlinkSync(tempDir('volume'), join(host.conductor.state, 'videos'));
  await expect(host.swap(first, 'restored')).rejects.toThrow(/videos.* is a link/);
  const beforeUndo = host.perform({ does: 'swap', aside: first, to: 'restored', asItIs: true });
  await expect(beforeUndo).rejects.toThrow(/videos.* is a link/);
  await host.stopService();
  await expect(host.swap(first, 'replaced')).rejects.toThrow(/videos.* is a link/);
  expect([host.data(), host.data(first)]).toEqual(['old,videos', 'new']);
});

it('a link to files that the service may have written stops a save, unless a migration waits for it', async () => {
  const host = await withTasks();
  host.step.mockRejectedValue(new Error('the dump has begun'));
  symlinkSync(tempDir('volume'), join(host.conductor.state, 'videos'));
  await expect(host.perform(host.save)).rejects.toThrow(/videos.* is a link/);
  await expect(host.perform({ ...host.save, reason: 'migration' })).rejects.toThrow('the dump has begun');
  host.conductor.isConfined = () => true;
  await expect(host.perform(host.save)).rejects.toThrow('the dump has begun');
  await host.activate(addServiceRelease(host.base, { v: 2, version: '3.0.0', data: ['uploads'] }));
  host.start();
  await host.commit();
  symlinkSync(tempDir('volume'), dataRoot(host.conductor.state));
  await expect(host.perform(host.save)).rejects.toThrow(/claudecluster-data.* is a link/);
});

it('a link whose target is gone does not stop a swap', async () => {
  const host = await withTasks();
  await host.fetched(first, 'new');
  symlinkSync('/nonexistent/volume', join(host.conductor.state, '.claudecluster-postgres'));
  await host.stopService();
  await host.swap(first, 'restored');
  expect(host.data()).toBe('new');
});

it('a host whose data a move has put aside no longer has a release for commands', async () => {
  const host = await withTasks();
  const record = join(host.deps.base, 'data/unstarted.json');
  writeSeal(host.deps, { move: first, to: 'n2' });
  recordUnstarted(host.deps, { release: 'c'.repeat(64) });
  expect(existsSync(record)).toBe(true);

  await host.perform({ does: 'set-aside', move: first });

  expect([host.data(first), existsSync(record)]).toEqual(['old', false]);
});
