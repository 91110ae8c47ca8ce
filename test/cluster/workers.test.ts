/** Workers in a real cluster (design/membership.md) report to any voter and never connect to the store. */
import { readdirSync, readFileSync, readlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { createEtcdStore } from '../../src/adapters/etcd/store.ts';
import { loadProto } from '../../src/api/proto.ts';
import { loadTls } from '../../src/api/tls.ts';
import { connectVoter } from '../../src/api/voter-client.ts';
import { keys } from '../../src/base/store-keys.ts';
import { importHere } from '../../src/cli/compose/transfer.ts';
import type { NodeStatusView } from '../../src/cluster/control/status.ts';
import type { NodeRecord } from '../../src/cluster/members/records.ts';
import { loadNodeConfig } from '../../src/config/node.ts';
import type { Store } from '../../src/ports/store.ts';
import { makeBuild } from '../support/builds.ts';
import { cli } from '../support/cli.ts';
import { type DevCluster, type DevNode, startDevCluster } from '../support/dev-cluster.ts';
import { daemonOf, processesUsing } from '../support/processes.ts';
import { tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';
import { storeOptionsOf } from './support/store-access.ts';

const long = { timeoutMs: 60_000, everyMs: 100 };
const scratch = tempDir('workers');
let cluster: DevCluster;
let store: Store;

beforeAll(async () => {
  cluster = await startDevCluster({ workers: 2 });
  store = createEtcdStore(storeOptionsOf(nodeOf('n1')));
});
afterAll(async () => {
  await store?.close();
  await cluster?.stop();
});

function nodeOf(nodeId: string): DevNode {
  const found = cluster.nodes.find((node) => node.nodeId === nodeId);
  if (found === undefined) throw new Error(`no ${nodeId}`);
  return found;
}
const configOf = (nodeId: string): string => join(nodeOf(nodeId).base, 'config.yaml');
const pidOf = (nodeId: string): number => daemonOf(nodeOf(nodeId).base)?.pid ?? 0;
const recordOf = async (nodeId: string): Promise<NodeRecord | null> => {
  const kv = await store.get(keys.node(nodeId));
  return kv === null ? null : (JSON.parse(kv.value) as NodeRecord);
};
const seen = async (nodeId: string): Promise<NodeStatusView | undefined> =>
  (await cluster.status()).nodes.find((node) => node.nodeId === nodeId);
const waitForVoter = (nodeId: string, fits: (via: string) => boolean): Promise<string> =>
  waitFor(
    `${nodeId} to report to a voter`,
    async () => {
      const via = (await recordOf(nodeId))?.via;
      return via !== undefined && fits(via) && via;
    },
    long,
  );

describe('a worker', () => {
  it('reports to a voter and has no connection to etcd', async () => {
    const via = await waitForVoter('w1', () => true);
    expect(await seen('w1')).toMatchObject({ status: 'active', healthy: true, via });
    const ports = storeOptionsOf(nodeOf('n1')).endpoints.map((address) => Number(address.split(':')[1]));
    expect(ports).toHaveLength(3);
    expect(peerPorts(pidOf('n1')).some((port) => ports.includes(port))).toBe(true);
    const remote = peerPorts(pidOf('w1'));
    expect(remote).toContain(Number(nodeOf(via).address.split(':')[1]));
    expect(remote.filter((port) => ports.includes(port))).toEqual([]);
  });

  it('moves to another voter when its voter is killed', async () => {
    const via = await waitForVoter('w1', () => true);
    process.kill(pidOf(via), 'SIGKILL');
    await waitForVoter('w1', (now) => now !== via);
    expect((await recordOf('w1'))?.status).toBe('active');
    await waitFor(`${via} to be back`, async () => (await seen(via))?.healthy, long);
  });

  it('is handed over before its voter stops, and keeps its record throughout', async () => {
    const via = await waitForVoter('w1', () => true);
    let missingReads = 0;
    process.kill(pidOf(via), 'SIGTERM');
    const isElsewhere = async (): Promise<boolean> => {
      const record = await recordOf('w1');
      if (record === null) missingReads += 1;
      return record !== null && record.via !== via;
    };
    await waitFor('w1 to report to another voter', isElsewhere, { ...long, everyMs: 1 });
    expect(missingReads).toBe(0);
    await waitFor(`${via} to be back`, async () => (await seen(via))?.healthy, long);
  });

  it('moves to another voter when its voter is frozen, and stays there afterwards', async () => {
    const via = await waitForVoter('w1', () => true);
    const frozen = pidOf(via);
    process.kill(frozen, 'SIGSTOP');
    const next = await waitForVoter('w1', (now) => now !== via).finally(() => process.kill(frozen, 'SIGCONT'));
    await waitFor(`${via} to be back`, async () => (await seen(via))?.healthy, long);
    expect(await seen('w1')).toMatchObject({ status: 'active', via: next });
  });

  it('is offline while it does not report, and active when it reports again', async () => {
    const frozen = pidOf('w2');
    process.kill(frozen, 'SIGSTOP');
    await waitFor('w2 to be offline', async () => (await seen('w2'))?.status === 'offline', long).finally(() =>
      process.kill(frozen, 'SIGCONT'),
    );
    await waitFor('w2 to be back', async () => (await seen('w2'))?.status === 'active', long);
  });

  it('causes no store writes while idle', async () => {
    const beats = async () => {
      const { changed, revision } = await store.changes(keys.nodes, 0);
      const records = changed.map((kv) => JSON.parse(kv.value) as NodeRecord);
      const seqs = records.filter((one) => one.role === 'voter').map((one) => one.seq);
      return { revision, voters: seqs.reduce((sum, seq) => sum + seq, 0), workers: changed.slice(-2) };
    };
    /** True if only voter heartbeats were written between two reads. */
    const still = async (): Promise<boolean> => {
      const before = await beats();
      await waitFor('ten heartbeats of voters', async () => (await beats()).voters >= before.voters + 10, long);
      const after = await beats();
      expect(after.workers.map((kv) => kv.key)).toEqual([keys.node('w1'), keys.node('w2')]);
      return after.revision - before.revision === after.voters - before.voters;
    };
    await waitFor('a store that stands still', still, long);
    expect((await cluster.status()).nodes.map((node) => node.status)).toEqual(Array(5).fill('active'));
  });

  it('may report only for itself, and an operator may not report at all (P9)', async () => {
    const { address } = nodeOf('n1');
    const record = await recordOf('w2');
    if (record === null) throw new Error('no record of w2');
    const voter = connectVoter(loadProto(), address, loadTls(loadNodeConfig(configOf('w1')).tls), {});
    const stream = await voter.attach(5_000, 60_000);
    await expect(stream.report({ ...record, seq: record.seq + 1_000, address: 'nowhere:1' })).rejects.toMatchObject({
      code: 'denied',
      message: 'w1 may not report as w2',
    });
    voter.close();
    expect((await recordOf('w2'))?.address).toBe(record.address);
    const tls = { ca: 'ca.pem', cert: 'operator.pem', key: 'operator.key' };
    const dir = join(cluster.dir, 'tls');
    const operator = loadTls({ ca: join(dir, tls.ca), cert: join(dir, tls.cert), key: join(dir, tls.key) });
    const other = connectVoter(loadProto(), address, operator, {});
    await expect(other.attach(5_000, 60_000)).rejects.toMatchObject({ code: 'denied' });
    await expect(other.ask('{"ask":"epoch"}', 5_000)).rejects.toMatchObject({ code: 'denied' });
    other.close();
  });

  it('redirects cluster requests to the voters', async () => {
    const config = onlyAt('w1');
    expect(await cli(['status', '--json'], { config })).toMatchObject({
      code: 0,
      json: [expect.objectContaining({ cluster: expect.objectContaining({ voters: 3 }) })],
    });
    expect(await cli(['exec', 'n2', '--', 'echo', 'there'], { config })).toMatchObject({ code: 0, stdout: 'there\n' });
  });

  it('is updated with the other nodes, based on heartbeats that a voter records', async () => {
    const build = await makeBuild({ to: join(scratch, 'next'), note: 'next' });
    const { code, stderr } = await cluster.cli(['update', build.dir, '--yes', '--json']);
    expect(code, `${stderr}\n${cluster.logs()}`).toBe(0);
    const { nodes } = await cluster.status();
    expect(new Set(nodes.map((node) => node.release?.buildHash))).toEqual(new Set([build.version.buildHash]));
    expect((await cluster.record()).tasks.map((task) => task.phase)).toEqual(Array(5).fill('committed'));
    const watched = await cli(['updates', 'watch', '--json'], { config: onlyAt('w1') });
    expect(watched.code, watched.stderr).toBe(0);
  });

  it('does not stop when no voter answers (P1)', async () => {
    const { cluster: whole, nodes } = await cluster.status();
    const release = nodes.find((node) => node.nodeId === 'w1')?.release;
    const other = await makeBuild({ to: join(scratch, 'other'), note: 'other' });
    await importHere(nodeOf('w1').base, other.dir);
    const { buildHash } = other.version;
    const argv = ['node', 'activate', buildHash, '--update', 'by-hand', '--epoch', String(whole.epoch), '--json'];
    for (const { base, nodeId } of cluster.nodes) {
      if (!nodeId.startsWith('n')) continue;
      for (const { pid } of processesUsing(base)) process.kill(pid, 'SIGKILL');
    }
    const refused = {
      code: 1,
      json: [expect.objectContaining({ error: expect.objectContaining({ code: 'unavailable' }) })],
    };
    expect(await cli(argv, { config: configOf('w1') }), 'through its daemon').toMatchObject(refused);
    for (const { pid } of processesUsing(nodeOf('w1').base)) process.kill(pid, 'SIGKILL');
    expect(await cli(argv, { config: configOf('w1') }), 'by itself').toMatchObject(refused);
    expect(readlinkSync(join(nodeOf('w1').base, 'dist'))).toContain(release?.buildHash);
  });
});

/** A client's configuration that knows this node alone. */
function onlyAt(nodeId: string): string {
  const file = join(cluster.dir, `only-${nodeId}.yaml`);
  const tls = { ca: 'tls/ca.pem', cert: 'tls/operator.pem', key: 'tls/operator.key' };
  writeFileSync(file, JSON.stringify({ addresses: [nodeOf(nodeId).address], tls }));
  return file;
}

/** Ports that this process is connected to, from /proc: its sockets by inode. */
function peerPorts(pid: number): number[] {
  const dir = `/proc/${pid}/fd`;
  const inodes = readdirSync(dir).flatMap((fd) => {
    try {
      return /^socket:\[(\d+)\]$/.exec(readlinkSync(join(dir, fd)))?.[1] ?? [];
    } catch {
      return []; // closed meanwhile
    }
  });
  return ['tcp', 'tcp6'].flatMap((kind) =>
    readFileSync(`/proc/${pid}/net/${kind}`, 'utf8')
      .split('\n')
      .slice(1)
      .map((line) => line.trim().split(/\s+/))
      .filter((fields) => inodes.includes(fields[9] ?? ''))
      .map((fields) => Number.parseInt((fields[2] ?? '').split(':')[1] ?? '0', 16)),
  );
}
