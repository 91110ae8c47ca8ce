/** The guard inside root's queue, with a stand-in for systemctl. */
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { repoRoot } from '../../../test/support/cli.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { switchLink } from '../../base/files.ts';
import { readProcess } from '../../guard/service/files.ts';
import { endBeside, startBeside } from '../../guard/service/slots/slot-requests.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { createServiceBase } from '../../services/base-directory.ts';
import { addServiceRelease } from '../../services/testing/service-tree.ts';
import { eventFile, invocationsOf } from '../../systemd/events.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { eventsOf, replicaUnit, servicePaths, startUnit } from '../../systemd/service-paths.ts';
import { finishStops, withQueueGuard } from './queue-guard.ts';
import { prepareInstanceStart, withReplicas } from './replicas.ts';
import { createSystemdGuard, decidingMark, noReleaseWork } from './unit.ts';

const packaged = (name: string): string => join(repoRoot, `packaging/files/systemd/claudecluster-${name}@.service`);

function setUp() {
  const root = tempDir('queue-guard');
  onTestFinished(() => removeDir(root));
  const paths = servicePaths(hostPaths(root), 'shop');
  for (const path of [paths.base, paths.dropIns]) mkdirSync(dirname(path), { recursive: true });
  createServiceBase(paths.base);
  const events = eventsOf(paths, 'web.2');
  for (const dir of [events, invocationsOf(paths)]) mkdirSync(dir, { recursive: true });
  cpSync(packaged('service'), join(root, 'usr/lib/systemd/system/claudecluster-service@.service'));
  const linkOf = (unit: string): string => join(invocationsOf(paths), `invocation:${unit}`);
  const slotLink = linkOf(replicaUnit('shop', 'web.2'));
  /** What systemd and `service-event` leave in /run. */
  const traces = {
    process: () => symlinkSync('inv', slotLink),
    guard: () => symlinkSync('inv', linkOf(startUnit('shop', 'web.2'))),
    start: () => writeFileSync(eventFile(events, 'started'), `inv one ${'a'.repeat(64)} 7`),
    plan: () => writeFileSync(eventFile(events, 'plan'), 'one none'),
    request: () => writeFileSync(eventFile(events, 'requested'), ''),
  };
  const launch = (): void => {
    rmSync(eventFile(events, 'plan'));
    traces.process();
    traces.start();
    systemd.slot = 'active';
  };
  const mark = decidingMark(paths, 'web.2');
  const systemd = { slot: 'inactive', guard: 'inactive', job: '', loaded: '', before: async (_verb: string) => {} };
  const restarted: string[] = [];
  const changes: string[] = [];
  const systemctl = async ([verb = '', ...words]: string[]): Promise<string> => {
    await systemd.before(verb);
    if (verb === 'restart') restarted.push(...words);
    if (verb === 'list-units') return systemd.loaded;
    if (verb === 'restart') changes.push(existsSync(mark) ? 'start as planned' : 'restart with its guard');
    if (verb === 'stop' || verb === 'daemon-reload') changes.push(verb);
    const states = words.slice(0, -1).map((unit) => (unit.includes('start@') ? systemd.guard : systemd.slot));
    return states
      .map((one) => `ActiveState=${one}\nJob=${systemd.job}\nFragmentPath=${packaged('service')}\n`)
      .join('');
  };
  const releases = { ...noReleaseWork, verify: async () => {}, hash: async () => {} };
  const plain = createSystemdGuard(hostPaths(root), paths, releases, systemctl);
  const watcher = withReplicas({
    ...plain,
    clock: { ...plain.clock, sleep: () => new Promise((done) => setImmediate(done)) },
  });
  const queue = withQueueGuard(watcher, () => {});
  const start = (stopMs = 5_000): Promise<void> => {
    const release = addServiceRelease(paths.base, { v: 2, domain: ['shop.test'], port: null, stopMs });
    return startBeside(queue, { verb: 'start-beside', updateId: 'd1', epoch: 1, release, bootsMax: 3 });
  };
  const hasPlan = (): boolean => existsSync(eventFile(eventsOf(paths, 'web.2'), 'plan'));
  return {
    root,
    traces,
    launch,
    exit: () => rmSync(slotLink),
    queue,
    watcher,
    systemd,
    changes,
    restarted,
    mark,
    start,
    hasPlan,
    state: () => readProcess(queue, 'web.2')?.state,
  };
}

it("root's queue decides the start of an idle slot, and leaves later starts to the guard's unit", async () => {
  const { start, changes, state, hasPlan, mark } = setUp();
  await start();
  expect([changes, state(), hasPlan(), existsSync(mark)]).toEqual([['start as planned'], 'running', true, false]);
});

it.for([
  ['process', { slot: 'active' }],
  ['start', { slot: 'activating' }],
  ['guard', { guard: 'activating' }],
  ['plan', { job: '7' }],
  ['request', { job: '7' }],
] as const)("root's queue asks systemd about a slot with a %s, and decides no start with %o", async ([trace, busy]) => {
  const { start, changes, state, systemd, traces } = setUp();
  traces[trace]();
  Object.assign(systemd, busy);
  await start();
  expect([changes, state()]).toEqual([['restart with its guard'], undefined]);
});

it.for([
  ['etc/systemd/system/claudecluster-service@blog.service.d/own.conf', []],
  ['etc/systemd/system/claudecluster-service@shop.service.d/own.conf', ['show']],
  ['etc/systemd/system/claudecluster-service@shop.service', ['show']],
  ['etc/systemd/system.control/claudecluster-service@shop.service.d/50-CPUQuota.conf', ['show']],
  ['run/systemd/system/claudecluster-service@shop.service.d/override.conf', ['show']],
  ['usr/lib/systemd/system/claudecluster-service@.service.d/all.conf', ['show']],
] as const)("with /%s, root's queue needs the queries %j for a slot's unit", async ([file, queries]) => {
  const { root, start, systemd, launch } = setUp();
  cpSync(packaged('service'), join(root, file));
  const verbs: string[] = [];
  systemd.before = async (verb) => {
    verbs.push(verb);
    if (verb === 'restart') launch();
  };
  await start();
  expect(verbs).toEqual([...queries, 'list-units', 'restart']);
});

const withWorker: Partial<ServiceSpec> = {
  processes: { worker: { run: ['work'], count: 1, env: {}, health: { kind: 'process' }, limits: {}, stopMs: 9_000 } },
};

it.for([
  ['leaves the empty unit of web alone', {}, false],
  ['restarts the checks of replicas', withWorker, true],
] as const)("root's queue records a start of the instance, and %s", async ([, spec, restarts]) => {
  const { queue, restarted } = setUp();
  const release = addServiceRelease(queue.base, { v: 2, domain: ['shop.test'], port: null, ...spec });
  switchLink(join(queue.base, 'dist'), `releases/${release}`);
  await prepareInstanceStart(queue, () => {});
  const before = readProcess(queue)?.incarnation;
  await queue.unit.restart();
  expect(readProcess(queue)?.incarnation).not.toBe(before);
  expect(restarted.includes(queue.units.service)).toBe(restarts);
});

it('the watcher does not take a start that the queue is deciding for a cancelled one', async () => {
  const { start, state, systemd, watcher } = setUp();
  systemd.before = async (verb) => (verb === 'restart' ? watcher.unit.refresh?.() : undefined);
  await start();
  expect(state()).toBe('running');
});

it("root's queue stops the old slot once, and keeps its record until it has ended", async () => {
  const { start, launch, exit, queue, watcher, changes, state, hasPlan } = setUp();
  await start();
  launch();
  await endBeside(queue);
  await endBeside(queue);
  await finishStops(watcher, () => {});
  expect(state()).toBe('running');
  exit();
  await finishStops(watcher, () => {});
  expect([changes.slice(1), state(), hasPlan()]).toEqual([['stop'], undefined, false]);
});

it("a slot whose stop fails keeps its record until its guard's unit runs", async () => {
  const { start, launch, exit, queue, watcher, changes, state, systemd } = setUp();
  await start();
  launch();
  systemd.before = async (verb) => (verb === 'stop' ? Promise.reject(new Error('timed out')) : undefined);
  await endBeside(queue);
  exit();
  await finishStops(watcher, () => {});
  expect([changes.slice(1), state()]).toEqual([['restart with its guard'], 'running']);
});

it('a stop that systemd has never accepted is requested again', async () => {
  const { start, launch, queue, changes, systemd } = setUp();
  await start();
  launch();
  systemd.before = () => Promise.reject(new Error('timed out'));
  await expect(endBeside(queue)).rejects.toThrow('timed out');
  systemd.before = async () => {};
  await endBeside(queue);
  expect(changes.slice(1)).toEqual(['restart with its guard']);
});

it("new settings of a slot reload systemd only if it has the slot's unit in memory", async () => {
  const { start, changes, systemd } = setUp();
  for (const stopMs of [2_000, 3_000]) await start(stopMs);
  expect(changes).not.toContain('daemon-reload');
  systemd.loaded = 'claudecluster-process-web.2@shop.service loaded inactive dead';
  await start(4_000);
  expect(changes.slice(2)).toEqual(['daemon-reload', 'start as planned']);
});

it('a queue that hangs delays a restart by the watcher, but does not keep its guard from running', async () => {
  const { watcher, mark, changes, systemd } = setUp();
  writeFileSync(mark, '');
  let calls = 0;
  systemd.before = async () => void calls++;
  await watcher.unit.restartReplicas?.(['web.2']);
  expect([changes, calls > 10]).toEqual([['restart with its guard'], true]);
});

it("the guard's unit names the mark that the queue writes, and the queue's unit cleans up", () => {
  const mark = decidingMark(servicePaths(hostPaths(), 'shop'), 'web.2');
  const textOf = (name: string, instance: string) => readFileSync(packaged(name), 'utf8').replaceAll('%i', instance);
  expect(textOf('start', 'shop:web.2')).toContain(`ConditionPathExists=!${mark}\n`);
  expect(textOf('queue', 'shop')).toMatch(/^ExecStopPost=.*service-event queue-ended shop$/m);
});
