/** Restores in `dev up`, on a machine that gets PostgreSQL 18 beside its own. Each test continues from the one before. */
import { rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { debianMajors } from '../../src/services/postgres-major.ts';
import { application, type Client, clientOf } from '../support/applications.ts';
import { condaProgram } from '../support/conda.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { tempDir } from '../support/temp.ts';

const newer = condaProgram('postgres', '18', 'postgresql');
const own = Math.max(...debianMajors());
const dir = tempDir('versions');
const slow = { timeout: 300_000 };

let cluster: DevCluster;
let client: Client;
let oldSnapshot = '';

beforeAll(async () => {
  vi.stubEnv('PATH', `${process.env.PATH}:${dir}`);
  cluster = await startDevCluster({ nodes: 1 });
  client = clientOf(cluster);
});
afterAll(() => cluster?.stop());

const showMajor = "SELECT current_setting('server_version_num')::int / 10000";
const major = async (): Promise<number> =>
  Number((await client.run(['run', 'shop', '--', 'psql', '-Atc', `${showMajor} FROM notes LIMIT 1`])).stdout);

async function restore(words: string[], code = 0): Promise<string> {
  const { stdout, stderr } = await client.run(['snapshots', 'restore', 'shop', ...words, '--yes'], code);
  return (stdout + stderr).replace(/\s+/g, ' ');
}

it('a rehearsal and the restore of a local copy keep the version beside a newer one', slow, async () => {
  const migration = `CREATE TABLE IF NOT EXISTS notes AS SELECT 1; SELECT 'version ' || (${showMajor})`;
  const manifest = { database: 'postgres', releaseCommand: ['psql', '-Atc', migration] };
  await client.deploy(application('node', '1.0.0', { manifest }));
  symlinkSync(newer, join(dir, 'postgres'));
  await client.deploy(application('node', '2.0.0', { manifest: { ...manifest, rehearse: true } }));
  expect((await client.run(['logs', 'shop'])).stdout).toContain(`rehearsal | version ${own}`);
  expect(await restore(['--postgres', '18', '--dry-run'])).toContain(`changes from version ${own} to 18`);
  expect(await restore([])).not.toContain('PostgreSQL changes');
  expect(await major()).toBe(own);
});

it('the restore of a snapshot upgrades only on request', slow, async () => {
  const files = ['--repository', join(dir, 'all'), '--restore-file', join(dir, 'file')];
  await client.run(['snapshots', 'setup', 'shop', ...files, '--every', 'off', '--yes']);
  await client.run(['snapshots', 'save', 'shop']);
  const plan = (await client.run(['snapshots', 'restore', 'shop', '--dry-run', '--json'])).json.at(-1);
  expect(plan).toMatchObject({ postgres: { major: own, saved: own, current: own } });
  oldSnapshot = (plan as { snapshot: { id: string } }).snapshot.id;
  expect(await restore(['--postgres', '44'], 3)).toContain('install postgresql-44');
  expect(await restore(['--postgres', '18'])).toContain(`changes from version ${own} to 18, as you have asked`);
  expect(await major()).toBe(18);
});

it('an older snapshot undoes the upgrade only if the newer version is gone', slow, async () => {
  expect(await restore([oldSnapshot])).toContain(`shop keeps PostgreSQL 18, which loads this data of version ${own}`);
  expect(await major()).toBe(18);
  rmSync(join(dir, 'postgres'));
  expect(await restore([oldSnapshot])).toMatch(new RegExp(`from version 18 to ${own}, because \\S+ lacks version 18`));
  expect(await major()).toBe(own);
});
