/** A service with several processes under systemd, on one host. */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, it, onTestFinished } from 'vitest';
import { readTextOrNull } from '../../src/base/files.ts';
import { waitFor } from '../support/wait.ts';
import { addWorkerScript, eventsOf, work } from '../support/workers.ts';
import { property, useHosts } from './support/cluster.ts';
import type { Host } from './support/host.ts';
import {
  type App,
  type AppOptions,
  change,
  dataOf,
  deploy,
  expectCommitted,
  isOnTrial,
  openGate,
  recoverAfterFailures,
  setSecret,
  unitOf,
  waitForAnswer,
  waitForResult,
  waitForStart,
  waitForState,
  writeApp,
} from './support/services.ts';

const { hosts, at } = useHosts(1);
recoverAfterFailures(hosts);

let host: Host;
beforeAll(() => {
  host = at(0);
});

const usual = { worker: { run: work, count: 2, stop: '5m' }, beat: { run: work, singleton: true } };
const replicas = ['worker.1', 'worker.2', 'beat.1'];

function release(processes: object = usual, manifest: object = {}, options: AppOptions = {}): App {
  const app = writeApp(host, { ...options, manifest: { name: 'shop', processes, ...manifest } });
  addWorkerScript(join(host.root, app.dir));
  return app;
}
async function deployed(...args: Parameters<typeof release>): Promise<App> {
  const app = release(...args);
  expectCommitted(await deploy(host, app));
  return app;
}

const replicaUnit = (replica: string): string => `claudecluster-process-${replica}@shop.service`;
const fileOf = (file: string): string => dataOf(host, 'shop', file);
const traceOf = (replica: string): string[] => eventsOf(readTextOrNull(fileOf('trace')) ?? '', replica);
const until = (what: string, condition: () => unknown) => waitFor(what, condition, { timeoutMs: 90_000, everyMs: 200 });
const allRun = ({ version }: App) =>
  until(`all replicas to run ${version}`, () => replicas.every((one) => traceOf(one).at(-1) === `starts ${version}`));
const pids = (): Promise<string[]> =>
  Promise.all([unitOf('shop'), ...replicas.map(replicaUnit)].map((unit) => property(host, unit, 'MainPID')));
const changedSince = async (before: string[]): Promise<boolean[]> =>
  (await pids()).map((pid, index) => pid !== before[index]);

it('a worker that crashes on trial rolls back web and the other processes, without the daemon', async () => {
  const good = await deployed();
  const wait = 'until [ -e "$STATE_DIRECTORY/crash" ]; do sleep 0.1; done; BROKEN=1 exec ./work';
  const bad = release({ ...usual, mail: { run: ['sh', '-c', wait] } }, { soak: '2m' });
  await deploy(host, bad, '--detach');
  await waitForAnswer(host, bad);
  await allRun(bad);
  await host.ok(['systemctl', 'stop', 'claudecluster']);
  writeFileSync(fileOf('crash'), '');
  await waitForAnswer(host, good);
  await allRun(good);
  expect(await property(host, replicaUnit('mail.1'), 'MainPID')).toBe('0');

  await host.ok(['systemctl', 'start', 'claudecluster']);
  const { failure, text } = await waitForResult(host, 'shop');
  expect(failure?.seen, text).toBe('mail.1 started 3 times, exit code 3');
  expect(failure?.evidence).toContain('mail.1: cannot import tasks');
});

it('a worker that crashes at once is not committed although its launch takes longer than the soak', async () => {
  const launcher = '/usr/lib/claudecluster/service-launch';
  await host.ok(['sed', '-i', '1a sleep 5', launcher]);
  onTestFinished(async () => void (await host.ok(['sed', '-i', '2d', launcher])));
  const { failure, text } = await deploy(host, release({ worker: { run: ['false'] } }, { soak: '2s' }));
  expect(failure?.seen, text).toMatch(/worker\.1 started 3 times|then (failed|ended)/);
});

it("replicas have the service's user, sandbox, secrets and drop-ins, and their own limits", async () => {
  const dropIns = join(host.root, `etc/systemd/system/${unitOf('shop')}.d`);
  mkdirSync(dropIns);
  writeFileSync(join(dropIns, 'override.conf'), '[Service]\nEnvironment=QUEUE=operator\n');
  await host.ok(['systemctl', 'daemon-reload']);
  const check = 'test "$CLAUDECLUSTER_PROCESS" = worker && touch cache/checked';
  const worker = { ...usual.worker, limits: { tasks: 50 }, health: { exec: ['sh', '-c', check] } };
  const app = release({ ...usual, worker }, { writable: ['cache'] });
  mkdirSync(join(host.root, app.dir, 'cache'));
  writeFileSync(join(host.root, app.dir, 'cache/page'), '');
  expectCommitted(await deploy(host, app));
  expectCommitted(await setSecret(host, 'shop', 'TOKEN', 'twelve chars'));
  expect(await host.ok(['claudecluster', 'logs', 'shop', '--process', 'worker'])).toContain(
    'I am worker.2, port none, queue operator, token 12',
  );
  const sandbox = '--property=UID,Slice,ProtectSystem,SystemCallFilter,InaccessiblePaths,BindPaths,NoNewPrivileges';
  const shown = (unit: string): Promise<string> => host.ok(['systemctl', 'show', sandbox, unit]);
  expect(await shown(replicaUnit('worker.2'))).toBe(await shown(unitOf('shop')));
  expect(await property(host, replicaUnit('worker.2'), 'TasksMax')).toBe('50');
  expect(await property(host, replicaUnit('beat.1'), 'TasksMax')).toBe('1024');
});

it('workers that exit with 0 after 5 s pass the soak and count no restarts, unlike one that forks', async () => {
  const recycles = ['sh', '-c', 'echo started >> "$STATE_DIRECTORY/starts"; sleep 5'];
  await deployed({ worker: { run: recycles, count: 2, health: { exec: ['true'] } } }, { soak: '25s' });
  expect(readTextOrNull(fileOf('starts'))?.match(/started/g)?.length).toBeGreaterThan(4);
  expect(await host.ok(['claudecluster', 'services', 'show', 'shop', '--json'])).not.toContain('exit code 0');
  // Its child delays the end of the unit beyond 5 s.
  const forks = { run: ['sh', '-c', 'trap "" TERM; sleep 60 & exit 0'], stop: '6s' };
  const { failure, text } = await deploy(host, release({ worker: forks }, { soak: '25s' }));
  expect(JSON.stringify(failure), text).toContain('exit code 0');
  const manifest = { name: 'queue', run: recycles, port: undefined, health: undefined, soak: '25s' };
  expectCommitted(await deploy(host, writeApp(host, { manifest })));
  expectCommitted(await change(host, 'services', 'remove', 'queue'));
});

it('after the commit each process restarts alone', async () => {
  await deployed();
  for (const [index, unit] of [unitOf('shop'), replicaUnit('worker.1')].entries()) {
    const before = await pids();
    await host.ok(['systemctl', 'kill', '--signal=KILL', unit]);
    await until('the restart', async () => ![before[index], '0'].includes((await pids())[index]));
    await waitForState(host, 'shop', 'healthy');
    expect(await changedSince(before)).toEqual(before.map((_, other) => other === index));
  }
  const before = await pids();
  await host.ok(['systemctl', 'start', replicaUnit('worker.1')]);
  await host.ok(['systemctl', 'stop', replicaUnit('worker.2')]);
  await waitForState(host, 'shop', 'unhealthy');
  expectCommitted(await change(host, 'start', 'shop'));
  expectCommitted(await change(host, 'restart', 'shop', '--process', 'beat'));
  expect(await changedSince(before)).toEqual([false, false, true, true]);
});

it('a worker finishes its task during a deployment, while the new web process serves', async () => {
  const first = await deployed();
  const second = release({ ...usual, worker: { run: work, count: 2, stop: '1s' } }, { ready: '8s' });
  writeFileSync(fileOf('busy-worker.1'), '');
  const deployment = deploy(host, second);
  await waitForAnswer(host, second);
  // The task outlasts `ready`, and the `stop` of the new release.
  const sinceMs = performance.now();
  await until('a long task', () => performance.now() - sinceMs > 12_000);
  rmSync(fileOf('busy-worker.1'));
  expectCommitted(await deployment);
  expect(traceOf('worker.1').slice(-3)).toEqual([
    `stops ${first.version}`,
    `ends ${first.version}`,
    `starts ${second.version}`,
  ]);
});

it('all processes return after a power cut during a trial, and follow a local rollback', async () => {
  const first = await deployed();
  const second = release(usual, {}, { gated: true });
  await deploy(host, second, '--detach');
  await waitForStart([host], second);
  await allRun(second);
  await host.cutPower();
  rmSync(fileOf('trace'));
  await host.boot();
  await allRun(second);
  expect(isOnTrial(host, 'shop')).toBe(true);
  openGate(host, second);
  expectCommitted(await waitForResult(host, 'shop'));

  await host.ok(['systemctl', 'stop', 'claudecluster']);
  await host.ok(['claudecluster', 'rollback', 'shop', '--local', '--yes']);
  await allRun(first);
  await host.ok(['systemctl', 'start', 'claudecluster']);
  await waitForState(host, 'shop', 'healthy');
});

it('a service without web survives a reboot and a package upgrade, and leaves no unit behind', async () => {
  const worker = { ...usual.worker, health: { exec: ['sh', '-c', 'test -n "$TOKEN"'] } };
  expectCommitted(await setSecret(host, 'shop', 'TOKEN', 'another one'));
  const app = await deployed({ ...usual, worker }, { run: undefined, port: undefined, health: undefined });
  await host.reboot();
  await waitForState(host, 'shop', 'healthy');
  await allRun(app);
  const before = await pids();
  expect(before[0]).toBe('0');
  await host.ok(['dpkg', '-i', '/packages/this.deb']);
  const removal = await host.run(['dpkg', '-r', 'claudecluster']);
  expect(removal.stderr).toContain('service shop runs on this host');
  expect(await pids()).toEqual(before);

  expectCommitted(await change(host, 'stop', 'shop'));
  expect(await pids()).toEqual(['0', '0', '0', '0']);
  expectCommitted(await change(host, 'services', 'remove', 'shop'));
  const left = (): Promise<string> =>
    host.ok(['find', '/run/systemd/system', '/run/claudecluster-secrets', '-name', '*worker.*']);
  await until('its files to be deleted', async () => (await left()) === '');
});
