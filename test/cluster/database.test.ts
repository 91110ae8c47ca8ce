/** `database: postgres` in `dev up`. Each test continues from the one before. */

import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { type Application, application, type Client, clientOf, eventually } from '../support/applications.ts';
import { type DevCluster, type DevNode, startDevCluster } from '../support/dev-cluster.ts';
import { tempDir } from '../support/temp.ts';

let cluster: DevCluster;
let client: Client;
let home: DevNode;
let other: DevNode;

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1, workers: 1 });
  client = clientOf(cluster);
  [home, other] = cluster.nodes as [DevNode, DevNode];
});
afterAll(() => cluster?.stop());

const fields = {
  database: 'postgres',
  requires: ['DATABASE_URL', 'JDBC_DATABASE_URL'],
  releaseCommand: ['psql', '-c', 'CREATE TABLE IF NOT EXISTS kept AS SELECT 42'],
  env: { PRISMA_URL: { expand: 'postgresql://app@localhost/app?host=$PGHOST' } },
};
const shop = (version: string, manifest: object = {}): Application =>
  application('node', version, { manifest: { hosts: [home.nodeId], ...manifest } });
const shell = async (script: string): Promise<string> =>
  (await client.run(['run', 'shop', '--', 'sh', '-c', script])).stdout.trim();
const kept = (variable = 'DATABASE_URL'): Promise<string> => shell(`psql "$${variable}" -Atc "TABLE kept"`);
const files = (): string => join(home.base, 'service-state/shop/.claudecluster-postgres');
const lock = (): string => join(files(), 'postmaster.pid');
const serverPid = (): number => (existsSync(lock()) ? Number.parseInt(readFileSync(lock(), 'utf8'), 10) : 0);

it('a release without the line gets the database only after a commit with it', async () => {
  await client.deploy(shop('1.0.0'));
  await client.deploy(shop('1.1.0', { ...fields, run: 'false' }), 4);
  const pid = serverPid();
  expect(await shell('echo $DATABASE_URL')).toBe('');
  await client.deploy(shop('2.0.0', fields));
  expect([await kept(), await kept('PRISMA_URL')]).toEqual(['42', '42']);
  await client.run(['rollback', 'shop', '--yes']);
  expect([await shell('echo $DATABASE_URL'), serverPid()]).toEqual([expect.stringMatching(/^postgresql:/), pid]);
});

it('a move and a second host are refused', async () => {
  for (const hosts of [[other.nodeId], [home.nodeId, other.nodeId]]) {
    const { stdout, stderr } = await cluster.cli(['deploy', shop('3.0.0', { ...fields, hosts }).path, '--yes']);
    expect(stdout + stderr).toContain(hosts.length === 1 ? 'away from its database' : 'Patroni');
  }
});

it('logs, jobs and reports mask the password', async () => {
  const { password } = new URL(await shell('echo $DATABASE_URL'));
  const print = ['printenv', 'DATABASE_URL', 'JDBC_DATABASE_URL'];
  const failed = await cluster.cli([
    'deploy',
    shop('3.1.0', { ...fields, releaseCommand: print, run: print }).path,
    '--yes',
  ]);
  for (const { stdout, stderr } of [failed, await client.run(['logs', 'shop'])]) {
    expect(stdout + stderr).toContain('app:***@127.0.0.1');
    expect(stdout + stderr).not.toContain(password);
  }
});

it('the log of the database appears only on request', async () => {
  await shell('psql -c "TABLE misspelt"; true');
  const logs = async (...flags: string[]): Promise<string> => (await client.run(['logs', 'shop', ...flags])).stdout;
  expect(await logs('--process', 'postgres')).toMatch(/postgres \| .*relation "misspelt" does not exist/);
  expect(await logs()).not.toContain('misspelt');
});

it('the database restarts after a crash, and its port is never free', async () => {
  const url = await shell('echo $DATABASE_URL');
  const pid = serverPid();
  expect(pid).toBeGreaterThan(1);
  process.kill(pid, 'SIGKILL');
  await eventually('its end', () => !existsSync(`/proc/${pid}`));
  const rival = createServer()
    .listen(Number(new URL(url).port), '127.0.0.1')
    .unref();
  await expect(once(rival, 'listening')).rejects.toThrow('EADDRINUSE');
  await eventually('another server', () => serverPid() > 0 && serverPid() !== pid);
  expect([await shell('echo $DATABASE_URL'), await kept()]).toEqual([url, '42']);
});

it('a removal stops the database, and its files return on another port if theirs is taken', async () => {
  const { port } = new URL(await shell('echo $DATABASE_URL'));
  const { stdout, stderr } = await client.run(['services', 'remove', 'shop', '--yes']);
  expect(stdout + stderr).toContain(files());
  await eventually('its end', () => serverPid() === 0);
  const rival = createServer((socket) => socket.destroy());
  onTestFinished(() => void rival.close());
  await eventually('a free port', () =>
    once(rival.listen(Number(port), '127.0.0.1'), 'listening').then(Boolean, () => false),
  );
  await client.deploy(shop('4.0.0', { database: 'postgres' }));
  expect(await kept()).toBe('42');
});

it('its snapshots outlive the service, and move the database to another host', { timeout: 300_000 }, async () => {
  const dir = tempDir('snapshots');
  const file = join(dir, 'shop.restore');
  for (const words of [
    ['snapshots', 'setup', 'shop', '--repository', join(dir, 'repository'), '--restore-file', file],
    ['stop', 'shop'],
    ['snapshots', 'save', 'shop'],
    ['services', 'remove', 'shop'],
    ['snapshots', 'restore', 'shop', '--from', file, '--host', other.nodeId],
  ])
    await client.run([...words, '--yes']);
  expect([await shell('echo $CLAUDECLUSTER_NODE'), await kept()]).toEqual([other.nodeId, '42']);
});
