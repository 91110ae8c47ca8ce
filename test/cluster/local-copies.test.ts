/** The local copy before a migration in `dev up`, with PostgreSQL and SQLite. Each test continues from the one before. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { SnapshotInfo } from '../../src/ports/snapshots.ts';
import { type Application, application, type Client, clientOf } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { guideBlock } from '../support/manual.ts';

let cluster: DevCluster;
let client: Client;

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1 });
  client = clientOf(cluster);
});
afterAll(() => cluster?.stop());

const sqlite = (statement: string): string =>
  `/usr/bin/python3 -c 'import sqlite3, sys; print(*(row[0] for row in sqlite3.connect("db/shop.db", isolation_level=None).execute(sys.argv[1])))' "${statement}"`;
const shop = (version: string, job: string, script: string): Application =>
  application('node', version, { manifest: { data: ['db'], database: 'postgres', [job]: ['sh', '-ec', script] } });
const shell = async (script: string): Promise<string> =>
  (await client.run(['run', 'shop', '--', 'sh', '-ec', script])).stdout;
const rows = (): Promise<string> => shell(`psql -Atc 'TABLE users'; ${sqlite('select item from orders')}`);
const snapshots = (verb: string, args: string[] = [], code = 0) =>
  client.run(['snapshots', verb, 'shop', '--yes', ...args], code);

it('a restore takes back an afterCommand in both databases, and keeps the other files, also in its undo', async () => {
  const create = `psql -c "CREATE TABLE users AS SELECT 1 AS id, '555' AS phone"`;
  await client.deploy(
    shop('1.0.0', 'releaseCommand', `${create}; ${sqlite("create table orders as select 'tea' as item")}`),
  );
  const damage = `psql -c 'ALTER TABLE users DROP phone'; ${sqlite('delete from orders')}; exit 1`;
  const failed = await client.deploy(shop('2.0.0', 'afterCommand', damage), 4);
  await shell('echo later > db/upload');
  const listed = (await snapshots('list', ['--json'])).json.at(-1) as { snapshots: SnapshotInfo[] };
  expect(listed.snapshots).toMatchObject([{ id: failed.snapshotsAfter?.[0]?.id, version: '2.0.0', local: true }]);

  const block = guideBlock('migrations.md', 'Undoing a migration').replace('0d9a0d65', listed.snapshots[0]?.id ?? '');
  for (const line of block.trim().split('\n')) await client.run([...line.split(' ').slice(1), '--yes']);
  expect([await rows(), await shell('cat db/upload; echo last > db/other')]).toEqual(['1|555\ntea\n', 'later\n']);
  await snapshots('restore', ['--undo']);
  expect([await rows(), await shell('cat db/upload db/other')]).toEqual(['1\n\n', 'later\nlast\n']);
});

it('`status --disk` shows the copies, and the removal of the service deletes them', async () => {
  const dir = join(cluster.nodes[0]?.base ?? '', 'service-snapshots/shop/local-copies');
  expect((await client.run(['status', '--disk'])).stdout).toContain('local database copies of shop');
  expect(existsSync(dir)).toBe(true);
  await client.run(['services', 'remove', 'shop', '--yes']);
  expect(existsSync(dir)).toBe(false);
});
