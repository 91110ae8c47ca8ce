/** The snapshots of an application with SQLite in `dev up`. Each test continues from the one before. */
import { appendFileSync, chmodSync, existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Client as McpClient } from '@modelcontextprotocol/client';
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import type { SnapshotInfo } from '../../src/ports/snapshots.ts';
import { type Application, application, type Client, clientOf, eventually } from '../support/applications.ts';
import { dist } from '../support/cli.ts';
import { type DevCluster, type DevNode, startDevCluster } from '../support/dev-cluster.ts';
import { alive, daemonOf, killHard } from '../support/processes.ts';
import { tempDir } from '../support/temp.ts';

let cluster: DevCluster;
let client: Client;
let node: DevNode;

const dir = tempDir('snapshots');
const restoreFile = join(dir, 'shop.restore');
const sql = (statement: string): string[] => [
  '/usr/bin/python3',
  '-c',
  'import sqlite3, sys; print(*(row[0] for row in sqlite3.connect("db/shop.db", isolation_level=None).execute(sys.argv[1])))',
  statement,
];
const shop = (version: string, manifest: object): Application =>
  application('node', version, { manifest: { data: ['db'], ...manifest } });
const inShop = async (argv: string[]): Promise<string> =>
  (await client.run(['run', 'shop', '--', ...argv])).stdout.trim();
const orders = (): Promise<string> => inShop(sql('select item from orders'));
const snapshots = (verb: string, ...args: string[]) => client.run(['snapshots', verb, 'shop', '--yes', ...args]);
const list = async (): Promise<SnapshotInfo[]> =>
  ((await snapshots('list', '--json')).json.at(-1) as { snapshots: SnapshotInfo[] }).snapshots;

async function startCluster(): Promise<void> {
  cluster = await startDevCluster({ nodes: 1 });
  client = clientOf(cluster);
  [node] = cluster.nodes as [DevNode];
}
beforeAll(startCluster);
afterAll(() => cluster?.stop());

it('the snapshot before a bad migration brings data and release back, and the restore can be undone', async () => {
  const good = shop('1.0.0', { releaseCommand: sql("create table orders as select 'tea' as item") });
  await client.deploy(good);
  await snapshots('setup', '--repository', join(dir, 'repository'), '--restore-file', restoreFile);
  await snapshots('save');
  await inShop(sql("insert into orders values ('milk')"));
  const bad = shop('2.0.0', { releaseCommand: sql("update orders set item = 'lost'") });
  await client.deploy(bad);
  const before = (await list()).find(({ reason }) => reason === 'migration');

  await snapshots('restore', before?.id.slice(0, 8) ?? expect.unreachable());
  expect(await orders()).toBe('tea milk');
  await client.runsOn(good, [node.nodeId]);
  await snapshots('restore', '--undo');
  expect(await orders()).toBe('lost lost');
  await client.runsOn(bad, [node.nodeId]);
});

it("with --no-start, `run` changes the data in the snapshot's release, and `start` starts that release", async () => {
  const release = (): Promise<string> => inShop(['pwd', '-P']);
  const second = await release();
  const { stdout } = await snapshots('restore', '--no-start');
  expect(stdout).toContain('holds the state directory with db; 1 SQLite file');
  await inShop(sql("delete from orders where item = 'tea'"));
  const restored = await release();
  expect((await client.show('shop')).nodes).toMatchObject([{ state: 'stopped' }]);
  await client.run(['start', 'shop', '--yes']);
  await client.runsOn({ name: 'shop', version: '1.0.0' }, [node.nodeId]);
  expect([await orders(), await release()]).toEqual(['milk', restored]);
  await snapshots('restore', '--undo', '--no-start');
  expect([await orders(), await release()]).toEqual(['lost lost', second]);
});

it('a save outlives the daemon', async () => {
  const [began, go] = [join(dir, 'began'), join(dir, 'go')];
  const dump = ['sh', '-c', `touch ${began}; until [ -e ${go} ]; do sleep 0.1; done`];
  await client.deploy(shop('3.0.0', { snapshots: { dump } }));
  const saving = cluster.cli(['snapshots', 'save', 'shop']);
  await eventually('the dump to begin', () => existsSync(began));
  killHard(daemonOf(node.base)?.pid);
  writeFileSync(go, '');
  expect(await saving).toMatchObject({ code: 0 });
  expect((await list())[0]).toMatchObject({ version: '3.0.0', reason: 'manual' });
});

it("an agent with a deployer's file saves and lists snapshots, and the cluster refuses that file a restore", async () => {
  const config = join(dir, 'agent.yaml');
  writeFileSync(config, (await client.run(['operator', 'create', 'agent', '--role', 'deployer'])).stdout);
  const agent = new McpClient({ name: 'test', version: '1' });
  const args = [join(dist, 'index.js'), 'mcp', '--config', config];
  await agent.connect(new StdioClientTransport({ command: process.execPath, args }));
  onTestFinished(() => agent.close());
  await agent.listTools();
  const call = async (name: string, more = {}) =>
    (await agent.callTool({ name, arguments: { service: 'shop', ...more } })).structuredContent;

  const saved = (await call('save_snapshot')) as { tasks: [{ id: string; result: { snapshot: SnapshotInfo } }] };
  const [{ id: taskId, result }] = saved.tasks;
  expect(await call('save_snapshot', { taskId })).toEqual(saved);
  const { snapshots: listed, state } = (await call('list_snapshots')) as { snapshots: SnapshotInfo[]; state: object };
  expect(listed).toContainEqual(result.snapshot);
  expect(state).toMatchObject({ hosts: [{ nodeId: node.nodeId, problem: '' }] });
  expect(await call('list_secrets')).toEqual({ service: 'shop', secrets: [] });

  const inShell = clientOf(cluster, config);
  expect((await inShell.run(['snapshots', 'status', 'shop'])).stdout).toContain('Last restore');
  for (const verb of [['restore'], ['restore', '--undo'], ['discard'], ['off']]) {
    const { stderr } = await cluster.cli(['snapshots', ...verb, 'shop', '--yes', '--config', config]);
    expect(stderr).toContain('deployer agent may only list and save the snapshots of shop');
  }
});

it('a restore ends a one-off command', async () => {
  await client.run(['run', 'shop', '--detach', '--', 'sh', '-c', 'echo $$ > db/pid; exec sleep 600']);
  const pid = Number(await eventually('the command to start', () => inShop(['cat', 'db/pid'])));
  await snapshots('restore');
  expect(alive(pid)).toBe(false);
  expect((await snapshots('discard')).stdout).toContain('Deleted');
});

it('a new cluster restores the snapshot of a stopped service from the restore file, and saves and tests again', async () => {
  expect((await cluster.cli(['secrets', 'set', 'shop', 'TOKEN', '--yes'], { stdin: 'swordfish' })).code).toBe(0);
  await client.run(['stop', 'shop', '--yes']);
  await snapshots('save');
  await cluster.stop();
  await startCluster();
  await snapshots('restore', '--from', restoreFile);
  await client.runsOn({ name: 'shop', version: '3.0.0' }, [node.nodeId]);
  expect([await orders(), await inShop(['printenv', 'TOKEN'])]).toEqual(['lost lost', 'swordfish']);
  await snapshots('save');
  expect((await snapshots('test')).stdout).toMatch(/data (and last round )?verified, not started/);
});

it('a snapshot with a damaged release still gives a new service its data', async () => {
  const file = join(node.base, 'services/shop/dist/server.js');
  chmodSync(file, 0o644);
  appendFileSync(file, ' ');
  expect((await snapshots('save')).stdout).toContain('is damaged');
  await client.run(['services', 'remove', 'shop', '--yes']);
  const { stdout, stderr } = await client.run(['snapshots', 'restore', 'shop', '--from', restoreFile, '--yes'], 5);
  expect(stdout + stderr).toContain('needs a new release: the snapshot has no valid release/server.js');
  await client.deploy(shop('3.1.0', {}));
  expect(await orders()).toBe('lost lost');
});

it('a damaged upload is saved with a note and fails the test, and a failed dump has its output only in the log', async () => {
  await inShop(['sh', '-c', 'head -c 5000 db/shop.db > db/upload']);
  const outcome = async (verb: string) => {
    const { code, stdout, stderr } = await cluster.cli(['snapshots', verb, 'shop']);
    return [code, stdout + stderr];
  };
  expect(await outcome('save')).toEqual([0, expect.stringContaining('in "db" is damaged')]);
  expect(await outcome('test')).toEqual([4, expect.stringContaining('in "db" is damaged')]);
  await client.deploy(shop('4.0.0', { snapshots: { dump: ['sh', '-c', 'echo rejected $TOKEN; exit 3'] } }));
  const failed = await outcome('save');
  expect(failed).toEqual([4, expect.stringMatching(/exit code 3.*claudecluster logs shop/s)]);
  expect(failed[1]).not.toContain('rejected');
  expect((await client.run(['logs', 'shop'])).stdout).toContain('rejected ***');
});
