/** Recovers a lost cluster's store into a new cluster. Uses etcd's own tool on the file layout of an installed host. */
import { generateKeyPairSync } from 'node:crypto';
import { copyFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { createEtcdMaintenance } from '../../src/adapters/etcd/maintenance.ts';
import { createEtcdSnapshots } from '../../src/adapters/etcd/snapshot.ts';
import { createEtcdStore } from '../../src/adapters/etcd/store.ts';
import { systemClock as clock } from '../../src/adapters/system-clock.ts';
import { clearMembers } from '../../src/agent/backup/database.ts';
import { saveBackup } from '../../src/agent/backup/save.ts';
import { minorOf, type SnapshotTool } from '../../src/agent/backup/snapshot-tool.ts';
import { loadTls, type Tls } from '../../src/api/tls.ts';
import { checkTrust, fingerprint, readTrust } from '../../src/api/trust.ts';
import { nodePaths } from '../../src/base/paths.ts';
import { keys } from '../../src/base/store-keys.ts';
import { createClusterFiles } from '../../src/cli/host/new-cluster.ts';
import { writeNodeFiles } from '../../src/cli/host/node-files.ts';
import { type PrepareRecoveryDeps, prepareRecovery, switchOver } from '../../src/cli/host/recover.ts';
import { prepareEtcdStart } from '../../src/cluster/members/bootstrap.ts';
import { bootstrapPaths } from '../../src/cluster/members/bootstrap-files.ts';
import { readGeneration } from '../../src/cluster/members/generation.ts';
import { etcdTlsPaths, loadNodeConfig } from '../../src/config/node.ts';
import { etcdArgv } from '../../src/daemon/etcd/argv.ts';
import { createEtcdMember } from '../../src/daemon/etcd/member.ts';
import { freshDir } from '../../src/operator/recover/progress.ts';
import { requireSnapshotTool } from '../../src/operator/recover/restore.ts';
import type { RaftMember } from '../../src/ports/raft.ts';
import type { Store } from '../../src/ports/store.ts';
import { hostPaths } from '../../src/systemd/host-paths.ts';
import { freePorts } from '../support/ports.ts';
import { removeDir, tempDir } from '../support/temp.ts';
import { silent } from './support/etcd.ts';

const root = tempDir('recover');
const paths = hostPaths(root);
const { data, run, log } = nodePaths(paths.own);
let deps: PrepareRecoveryDeps;
const output: string[] = [];
beforeAll(async () => {
  const [node, client, peer] = (await freePorts(3)).map((port) => `127.0.0.1:${port}`) as [string, string, string];
  const addresses = { nodeId: 'n1', node, join: '127.0.0.1:7421', etcdClient: client, etcdPeer: peer };
  const owner = { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 };
  writeNodeFiles(paths, owner, (await createClusterFiles('c1', addresses)).files);
  const config = loadNodeConfig(paths.nodeConfig);
  if (config.etcd === undefined || 'endpoints' in config.etcd) throw new Error('the node has no etcd member');
  const tool = (): Promise<SnapshotTool> => requireSnapshotTool({ path: 'etcd', version: null });
  const emit = async (text: string): Promise<void> => void output.push(text);
  deps = { config, etcd: config.etcd, paths, owner, id: 'first', generationId: 'aaaaaaaa', tool, report: emit };
});
afterAll(() => removeDir(root));

interface Served {
  store: Store;
  tls: Tls;
  members: RaftMember[];
}

/** Runs etcd as the daemon does, until `work` finishes. */
async function serving<T>(work: (served: Served) => Promise<T>): Promise<T> {
  const { config, etcd } = deps;
  const files = etcdTlsPaths(config);
  const tls = loadTls(files);
  const boot = bootstrapPaths(data);
  const member = createEtcdMember({
    clock,
    logger: silent,
    binary: 'etcd',
    argv: () => {
      const start = prepareEtcdStart(boot, 'n1', etcd.peer);
      if (start.kind === 'wait') throw new Error(start.reason);
      return etcdArgv({ name: 'n1', dataDir: boot.etcd, ...etcd, tls: files, start });
    },
    dataDir: boot.etcd,
    pidFile: join(run, 'etcd.pid'),
    logFile: join(log, 'etcd.log'),
    probe: { address: etcd.client, tls },
  });
  const endpoints = [etcd.client];
  const store = createEtcdStore({ endpoints, tls, clock });
  const admin = createEtcdMaintenance({ endpoints, tls, clock });
  try {
    await member.start();
    await member.ready(AbortSignal.timeout(30_000));
    return await work({ store, tls, members: await admin.members() });
  } finally {
    await Promise.all([store.close(), admin.close()]);
    await member.stop();
  }
}

it("recovery from a survivor's data keeps the keys, and creates a new Raft group and new certificates", async () => {
  const value = JSON.stringify({ clusterId: 'c1', createdAt: '2026-02-17T15:00:00Z' });
  const before = await serving(async ({ store, tls, members }) => {
    await store.put(keys.cluster, value);
    await store.put('/kept', 'x');
    return { tls, members, root: fingerprint(readTrust(data).root) };
  });
  // As after an outage: the last writes are in the log and not in the database.
  const database = join(data, 'etcd/member/snap/db');
  const behind = readFileSync(database);
  await serving(async ({ store }) => {
    await store.put('/last', 'y');
    expect(
      await store.txn(
        [{ key: '/last', modRevision: (await store.get('/last'))?.modRevision ?? 0 }],
        [{ put: '/last', value: 'z' }],
      ),
    ).toBeGreaterThan(0);
  });
  writeFileSync(database, behind);
  await prepareRecovery(deps, { kind: 'survivor' });
  expect(output).toEqual(["replaying 2 writes from etcd's write-ahead log"]);
  // The old members must be gone from the database, because etcd 3.6 relies on it. 3.4 restores it with no members,
  // later versions with the new member.
  const copy = join(root, 'restored.db');
  copyFileSync(join(freshDir(data), 'etcd/member/snap/db'), copy);
  expect(clearMembers(copy)).toBe(minorOf((await deps.tool()).version) >= 3005);
  const aside = await switchOver(deps);
  expect(existsSync(join(aside, 'etcd/member/wal'))).toBe(true);
  expect(readGeneration(data)).toBe('2-aaaaaaaa');
  const trust = readTrust(data);
  expect(fingerprint(trust.root)).not.toBe(before.root);
  checkTrust(trust, fingerprint(trust.root));
  await serving(async ({ store, members }) => {
    expect([(await store.get('/kept'))?.value, (await store.get('/last'))?.value]).toEqual(['x', 'z']);
    expect(members.map(({ name }) => name)).toEqual(['n1']);
    expect(members[0]?.memberId).not.toBe(before.members[0]?.memberId);
    const former = createEtcdStore({ endpoints: [deps.etcd.client], tls: before.tls, clock, requestTimeoutMs: 1_000 });
    await expect(former.get('/kept')).rejects.toThrow();
    await former.close();
  });
});

it('recovery from an encrypted backup drops later writes, and refuses a backup of another cluster', async () => {
  const { config, etcd } = deps;
  const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'prime256v1' });
  const key = join(root, 'backup.key');
  writeFileSync(key, privateKey.export({ type: 'pkcs8', format: 'pem' }));
  const sealedFor = String(publicKey.export({ type: 'spki', format: 'pem' }));
  const made = await serving(async ({ store, tls }) => {
    const source = createEtcdSnapshots(etcd.client, tls);
    const release = { buildHash: '', version: '', gitCommit: '' };
    const rules = { keep: 9, keepMs: 1e9 };
    const saved = await saveBackup(
      { own: config.own, nodeId: 'n1', release, store, source, clock, reserveBytes: 0, rules, publicKey: sealedFor },
      'by hand',
      10_000,
    );
    await store.put('/later', 'y');
    source.close();
    return saved;
  });
  const file = join(data, 'backups', made.file);
  const again = { ...deps, id: 'second', generationId: 'bbbbbbbb' };
  await expect(prepareRecovery(again, { kind: 'snapshot', file })).rejects.toThrow('is not an intact snapshot');
  await prepareRecovery(again, { kind: 'snapshot', file, key });
  await switchOver(again);
  expect(readGeneration(data)).toBe('3-bbbbbbbb');
  await serving(async ({ store }) => {
    expect([(await store.get('/kept'))?.value, await store.get('/later')]).toEqual(['x', null]);
  });
  const trust = readFileSync(join(data, 'trust.json'), 'utf8');
  const other = { ...deps, config: { ...config, own: join(root, 'other') } };
  const files = (
    await createClusterFiles('c2', { nodeId: 'n1', node: '127.0.0.1:1', join: '', etcdClient: '', etcdPeer: '' })
  ).files;
  writeNodeFiles({ ...paths, own: other.config.own, nodeConfig: join(root, 'other.yaml') }, deps.owner, files);
  await expect(prepareRecovery(other, { kind: 'snapshot', file, key })).rejects.toThrow(
    'does not belong to cluster c2',
  );
  expect(readFileSync(join(data, 'trust.json'), 'utf8')).toBe(trust);
});
