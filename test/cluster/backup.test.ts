/** Backups of a real store: manual and pre-update backups, a restore with etcd's own tool, and damage detection. */
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect } from 'vitest';
import type { BackupManifest } from '../../src/agent/backup/files.ts';
import { makeBuild } from '../support/builds.ts';
import { type CliResult, cli } from '../support/cli.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { itWithOwnEtcd } from '../support/own-etcd.ts';
import { removeDir, tempDir } from '../support/temp.ts';

const work = tempDir('backup');
let cluster: DevCluster;
beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1, heartbeatMs: 1000 });
}, 180_000);
afterAll(async () => {
  await cluster?.stop();
  removeDir(work);
}, 60_000);

const base = (): string => cluster.nodes[0]?.base ?? '';
const backup = (...argv: string[]): Promise<CliResult> =>
  cli(['backup', ...argv, '--json', '--config', join(base(), 'config.yaml')]);
const listed = async (): Promise<BackupManifest[]> => (await backup('list')).json.at(-1) as BackupManifest[];

itWithOwnEtcd('a manual backup is listed, verified, and restored by etcd', async () => {
  const saved = await backup('save');
  expect(saved.code, saved.stderr).toBe(0);
  const [made] = await listed();
  expect(saved.json).toEqual([made]);
  expect(made).toMatchObject({ nodeId: 'n1', why: 'by hand', clusterId: (await cluster.status()).cluster.id });
  expect(made?.revision).toBeGreaterThan(1);
  const verified = await backup('verify');
  expect(verified.code, verified.stdout).toBe(0);
  const file = join(base(), 'data', 'backups', made?.file ?? '');
  const restore = ['snapshot', 'restore', file, '--data-dir', join(work, 'restored')];
  execFileSync('etcdctl', restore, { stdio: 'ignore', env: { ...process.env, ETCDCTL_API: '3' } });
});

itWithOwnEtcd('`backup verify` detects a backup that changed on disk', async () => {
  const [made] = await listed();
  const file = join(base(), 'data', 'backups', made?.file ?? '');
  const good = readFileSync(file);
  const bad = Buffer.from(good);
  bad[good.length >> 1] = (bad[good.length >> 1] ?? 0) ^ 1;
  writeFileSync(file, bad);
  const { code, json } = await backup('verify', made?.id ?? '');
  expect([code, json]).toEqual([4, [[expect.objectContaining({ ok: false })]]]);
  writeFileSync(file, good);
  expect((await backup('verify')).code).toBe(0);
});

itWithOwnEtcd(
  'an update starts with an automatic backup, and the status names it',
  async () => {
    const next = await makeBuild({ to: join(work, 'next'), note: 'next' });
    const updated = await cluster.cli(['update', next.dir, '--yes', '--accept-downtime', '--json']);
    expect(updated.code, updated.stderr).toBe(0);
    const [newest] = await listed();
    expect(newest?.why).toBe('before an update');
    expect((await cluster.status()).backup).toMatchObject({ last: { id: newest?.id, nodeId: 'n1' }, problem: null });
  },
  120_000,
);
