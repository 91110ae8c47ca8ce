/** A service with several processes in `dev up`, on a voter and a worker. */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { readTextOrNull } from '../../src/base/files.ts';
import { lockHolder } from '../../src/base/lock.ts';
import { supervisorPaths } from '../../src/supervisor/services/layout.ts';
import { application, type Client, clientOf, eventually, get, instanceProcesses } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { waitFor } from '../support/wait.ts';
import { addWorkerScript, eventsOf, work } from '../support/workers.ts';

const hosts = ['n1', 'w1'];
let cluster: DevCluster;
let client: Client;

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1, workers: 1, startMs: 180_000 });
  client = clientOf(cluster);
}, 400_000);
afterAll(() => cluster?.stop());

function release(name: string, version: string, processes: object, manifest: object = { hosts: ['n1'] }) {
  const app = application('node', version, { manifest: { name, processes, ...manifest } });
  addWorkerScript(app.path);
  return app;
}
const fileOf = (name: string, file: string, nodeId = 'n1'): string =>
  join(cluster.dir, nodeId, 'service-state', name, file);
const traceOf = (name: string, replica: string, nodeId?: string): string[] =>
  eventsOf(readTextOrNull(fileOf(name, 'trace', nodeId)) ?? '', replica);
const until = (what: string, condition: () => boolean) => waitFor(what, condition, { timeoutMs: 90_000 });

it('a worker that crashes on trial rolls back web and the other workers', async () => {
  const good = release('shop', '1.0.0', { worker: { run: work, count: 2, env: { QUEUE: 'mail' } } });
  await client.deploy(good);
  const { stdout } = await client.run(['logs', 'shop', '--process', 'worker']);
  expect(stdout).toContain('I am worker.2, port none, queue mail');

  const bad = release('shop', '2.0.0', { worker: work, mail: { run: work, env: { BROKEN: '1' } } });
  const { failure } = await client.deploy(bad, 4);
  expect(failure?.evidence).toContain('mail.1: cannot import tasks');
  const [url = ''] = await client.runsOn(good, ['n1']);
  expect(await get(url)).toBe('shop 1.0.0');
  for (const replica of ['worker.1', 'worker.2']) expect(traceOf('shop', replica).at(-1)).toBe('starts 1.0.0');
  expect((await client.deploy(bad, 3)).refusals).toMatchObject([{ code: 'quarantined' }]);
});

it('a worker finishes its task during a deployment, while the new web process serves', async () => {
  const version = (number: string) =>
    release('slow', number, { worker: { run: work, stop: '5m' } }, { hosts: ['n1'], ready: '4s' });
  const [first, second] = [version('1.0.0'), version('2.0.0')];
  await client.deploy(first);
  const [url = ''] = await client.runsOn(first, ['n1']);
  writeFileSync(fileOf('slow', 'busy-worker.1'), '');
  const deployment = client.deploy(second);
  await eventually('the new web process', async () => (await get(url)) === 'slow 2.0.0');
  // The task outlasts `ready`, and the time after which the leader would give up.
  const sinceMs = performance.now();
  await eventually('a long task', async () => (await get(url)) === 'slow 2.0.0' && performance.now() - sinceMs > 7_000);
  rmSync(fileOf('slow', 'busy-worker.1'));
  await deployment;
  expect(traceOf('slow', 'worker.1')).toEqual(['starts 1.0.0', 'stops 1.0.0', 'ends 1.0.0', 'starts 2.0.0']);
});

it('replicas restart alone, and follow restart, secrets, stop, start and remove', async () => {
  const health = { exec: ['sh', '-c', 'kill -0 "$(cat "$STATE_DIRECTORY/pid-mail.$CLAUDECLUSTER_REPLICA")"'] };
  const withoutWeb = { hosts: ['n1'], run: undefined, port: undefined, health: undefined };
  const app = release('queue', '1.0.0', { worker: { run: work, count: 2 }, mail: { run: work, health } }, withoutWeb);
  const starts = (): number[] =>
    ['worker.1', 'worker.2', 'mail.1'].map(
      (one) => traceOf('queue', one).filter((line) => /^starts/.test(line)).length,
    );
  await client.deploy(app);
  process.kill(Number(readFileSync(fileOf('queue', 'pid-worker.2'), 'utf8')), 'SIGKILL');
  await until('the restart', () => starts()[1] === 2);
  await client.runsOn(app, ['n1']);
  await client.run(['restart', 'queue', '--process', 'mail', '--yes']);
  expect(starts()).toEqual([1, 2, 2]);
  await client.run(['restart', 'queue', '--yes']);
  expect(starts()).toEqual([2, 3, 3]);
  const set = await cluster.cli(['secrets', 'set', 'queue', 'TOKEN', '--yes'], { stdin: 'twelve chars' });
  expect(set.code, set.stderr).toBe(0);
  expect((await client.run(['logs', 'queue', '--process', 'mail'])).stdout).toContain('token 12');
  await client.run(['stop', 'queue', '--yes']);
  expect(instanceProcesses(cluster, 'n1', 'queue')).toEqual([]);
  await client.run(['start', 'queue', '--yes']);
  expect(starts()).toEqual([4, 5, 5]);

  process.kill(lockHolder(supervisorPaths(join(cluster.dir, 'n1')).lock)?.pid ?? expect.unreachable(), 'SIGKILL');
  await until('the next supervisor', () => starts().join() === '5,6,6');
  await client.runsOn(app, ['n1']);
  await client.run(['services', 'remove', 'queue', '--yes']);
  expect(instanceProcesses(cluster, 'n1', 'queue')).toEqual([]);
});

it('a singleton starts on another host only when it has ended on its own', async () => {
  await client.run(['nodes', 'label', 'w1', 'tier=jobs']);
  const app = release('clock', '1.0.0', { beat: { run: work, singleton: true, hosts: 'tier=jobs', stop: '5m' } }, {});
  await client.deploy(app);
  await until('the singleton', () => traceOf('clock', 'beat.1', 'w1').length === 1);
  writeFileSync(fileOf('clock', 'busy-beat.1', 'w1'), '');
  await client.run(['nodes', 'label', 'n1', 'tier=jobs']);
  await client.run(['nodes', 'label', 'w1', 'tier-']);
  await until('its stop', () => traceOf('clock', 'beat.1', 'w1').length === 2);
  await eventually('the move', async () => (await client.show('clock')).singletons?.[0]?.state === 'moving');
  expect(existsSync(fileOf('clock', 'pid-beat.1'))).toBe(false);
  rmSync(fileOf('clock', 'busy-beat.1', 'w1'));
  await until('its start', () => traceOf('clock', 'beat.1').length === 1);
  await client.runsOn(app, hosts);
});
