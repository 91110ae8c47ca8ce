/** Address changes, and a voter that dies during an update. The store stays available throughout. */
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { startWriteProbe, type WriteProbe } from '../support/write-probe.ts';
import { etcdMembers, joinCluster, state, statusOf, useHosts, waitUntilHealthy } from './support/cluster.ts';
import type { Host } from './support/host.ts';

const { at, fleet, logs } = useHosts(4, { voters: 3 });
const token = async (role: string): Promise<string> =>
  (await at(1).ok(['claudecluster', 'token', 'create', '--role', role])).trim();

beforeAll(async () => {
  expect((await joinCluster(at(3), at(0), await token('worker'))).code).toBe(0);
  await waitUntilHealthy(at(1), 4);
});

/** Replaces the host's IP address. */
async function move(host: Host, to: string): Promise<void> {
  await host.ok(['ip', 'address', 'add', `${to}/24`, 'dev', 'eth0']);
  await host.ok(['ip', 'address', 'del', `${host.address}/24`, 'dev', 'eth0']);
  // By default, Linux deletes secondary addresses together with the primary one.
  await host.run(['ip', 'address', 'replace', `${to}/24`, 'dev', 'eth0']);
  host.address = to;
}

/** Writes through these voters from outside the cluster. */
function client(...voters: Host[]): Promise<WriteProbe> {
  const tls = state(at(1), 'node/data/tls/etcd');
  const files = { ca: join(tls, 'ca.pem'), cert: join(tls, 'etcd.pem'), key: join(tls, 'etcd.key') };
  return startWriteProbe(
    { endpoints: voters.map(({ address }) => `${address}:2379`), tls: files },
    {},
    fleet().nodeInLan,
  );
}

const addressesIn = async (host: Host): Promise<string[]> =>
  (await statusOf(host)).nodes.map(({ address }) => address).sort();

describe('a host that got another address', () => {
  it('returns as a voter without lost writes', async () => {
    const probe = await client(at(1), at(2));
    await move(at(0), '10.77.0.101');
    const { code, stdout, stderr } = await at(0).run(['claudecluster', 'node', 'readvertise', '10.77.0.101']);
    expect(code, stdout + stderr + (await logs())).toBe(0);
    await waitUntilHealthy(at(1), 4);
    const { acknowledged, lost } = await probe.stop();
    expect({ lost, wrote: acknowledged > 100 }).toEqual({ lost: 0, wrote: true });
    expect(await addressesIn(at(1))).toContain('10.77.0.101:7420');
    expect(await etcdMembers(at(0))).toContainEqual(
      expect.objectContaining({ name: 'host1', peerURLs: ['https://10.77.0.101:2380'] }),
    );
    // The voter hold is released, and the CLI on that host still finds the cluster.
    expect((await statusOf(at(0))).byHand).toBeUndefined();
  });

  it('returns as a worker', async () => {
    await move(at(3), '10.77.0.104');
    const { code, stdout, stderr } = await at(3).run(['claudecluster', 'node', 'readvertise', '10.77.0.104']);
    expect(code, stdout + stderr + (await logs())).toBe(0);
    expect(await addressesIn(at(1))).toContain('10.77.0.104:7420');
    await waitUntilHealthy(at(1), 4);
  });
});

describe('while an update runs', () => {
  it('readvertise and replace are refused; afterwards a dead voter is replaced without lost writes', async () => {
    const asked = ['claudecluster', 'update', '/packages/good-1.tar.gz', '--yes', '--canary', '--json'];
    const running = at(0).run(asked, { timeoutMs: 200_000 });
    const paused = async (): Promise<boolean> => {
      const { update } = await statusOf(at(0));
      return update?.tasks.some(({ phase }) => phase === 'committed') === true;
    };
    await waitFor('the canary to be committed', paused, { timeoutMs: 120_000 });
    const moves = await at(0).run(['claudecluster', 'node', 'readvertise', '10.77.0.101']);
    expect([moves.code === 0, moves.stderr]).toEqual([false, expect.stringContaining('an update is running')]);
    await at(2).cutPower();
    const replace = ['claudecluster', 'nodes', 'replace', 'host3', '--with', 'host4'];
    const isOffline = async (): Promise<boolean> =>
      (await statusOf(at(0))).nodes.some(({ nodeId, status }) => nodeId === 'host3' && status === 'offline');
    await waitFor('host3 to be offline', isOffline, { timeoutMs: 30_000 });
    const early = await at(0).run(replace);
    expect([early.code === 0, early.stderr]).toEqual([false, expect.stringContaining('an update is running')]);
    await at(0).ok(['claudecluster', 'updates', 'abort']);
    await running;
    const probe = await client(at(0), at(1));
    await at(3).ok(['claudecluster', 'leave']);
    const successor = await at(0).ok(replace);
    const { code, stderr } = await joinCluster(at(3), at(0), successor);
    expect(code, stderr + (await logs())).toBe(0);
    const { acknowledged, lost } = await probe.stop();
    expect({ lost, wrote: acknowledged > 100 }).toEqual({ lost: 0, wrote: true });
    expect((await etcdMembers(at(0))).map(({ name }) => name).sort()).toEqual(['host1', 'host2', 'host4']);
  });
});
