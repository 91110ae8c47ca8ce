/** The guard inside root's queue, with a stand-in for systemctl. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { repoRoot } from '../../../test/support/cli.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { switchLink } from '../../base/files.ts';
import { readProcess } from '../../guard/service/files.ts';
import { endBeside, startBeside } from '../../guard/service/slot-requests.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { createServiceBase } from '../../services/base-directory.ts';
import { addServiceRelease } from '../../services/testing/service-tree.ts';
import { eventFile } from '../../systemd/events.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { eventsOf, servicePaths } from '../../systemd/service-paths.ts';
import { withQueueGuard } from './queue-guard.ts';
import { prepareInstanceStart, withReplicas } from './replicas.ts';
import { createSystemdGuard, decidingMark, noReleaseWork } from './unit.ts';

const packaged = (name: string): string => join(repoRoot, `packaging/files/systemd/claudecluster-${name}@.service`);

function setUp() {
  const root = tempDir('queue-guard');
  onTestFinished(() => removeDir(root));
  const paths = servicePaths(hostPaths(root), 'shop');
  for (const path of [paths.base, paths.dropIns]) mkdirSync(dirname(path), { recursive: true });
  createServiceBase(paths.base);
  const mark = decidingMark(paths, 'web.2');
  const systemd = { slot: 'inactive', guard: 'inactive', job: '', loaded: '', before: async (_verb: string) => {} };
  const restarted: string[] = [];
  const changes: string[] = [];
  const systemctl = async ([verb = '', ...words]: string[]): Promise<string> => {
    await systemd.before(verb);
    if (verb === 'restart') restarted.push(...words);
    if (verb === 'list-units') return systemd.loaded;
    if (verb === 'stop') systemd.slot = 'inactive';
    if (verb === 'restart') changes.push(existsSync(mark) ? 'start as planned' : 'restart with its guard');
    if (verb === 'stop' || verb === 'daemon-reload') changes.push(verb);
    const states = words.slice(0, -1).map((unit) => (unit.includes('start@') ? systemd.guard : systemd.slot));
    return states
      .map((one) => `ActiveState=${one}\nJob=${systemd.job}\nFragmentPath=${packaged('service')}\n`)
      .join('');
  };
  const releases = { ...noReleaseWork, verify: async () => {}, hash: async () => {} };
  const plain = createSystemdGuard(hostPaths(root), paths, releases, systemctl);
  const watcher = withReplicas({ ...plain, clock: { ...plain.clock, sleep: () => new Promise(setImmediate) } });
  const queue = withQueueGuard(watcher, () => {});
  const start = (stopMs = 5_000): Promise<void> => {
    const release = addServiceRelease(paths.base, { v: 2, domain: ['shop.test'], port: null, stopMs });
    return startBeside(queue, { verb: 'start-beside', updateId: 'd1', epoch: 1, release, bootsMax: 3 });
  };
  const hasPlan = (): boolean => existsSync(eventFile(eventsOf(paths, 'web.2'), 'plan'));
  return {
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

it.for([{ slot: 'active' }, { slot: 'deactivating' }, { guard: 'activating' }, { job: '7' }])(
  "root's queue decides no start with %o",
  async (busy) => {
    const { start, changes, state, systemd } = setUp();
    Object.assign(systemd, busy);
    await start();
    expect([changes, state()]).toEqual([['restart with its guard'], undefined]);
  },
);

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

it("root's queue does not wait for the old slot, which keeps its record until its guard's unit runs", async () => {
  const { start, queue, changes, state, systemd } = setUp();
  await start();
  systemd.slot = 'active';
  await endBeside(queue);
  expect([changes.slice(1), state()]).toEqual([['restart with its guard'], 'running']);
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

it("the guard's unit and the queue's unit name the mark that the queue writes", () => {
  const mark = decidingMark(servicePaths(hostPaths(), 'shop'), 'web.2');
  const textOf = (name: string, instance: string) => readFileSync(packaged(name), 'utf8').replaceAll('%i', instance);
  expect(textOf('start', 'shop:web.2')).toContain(`ConditionPathExists=!${mark}\n`);
  expect(textOf('queue', 'shop')).toContain(`cd ${dirname(mark)} && rm -f ${basename(mark).replace('web.2', '*')}`);
});
