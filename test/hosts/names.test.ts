/** Hosts that use only host names, with no IP address in any certificate or file. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { startWriteProbe } from '../support/write-probe.ts';
import {
  etcdMembers,
  initCluster,
  installedOn,
  joinCluster,
  renumber,
  state,
  statusOf,
  update,
  useHosts,
  waitUntilHealthy,
} from './support/cluster.ts';

const { hosts, at, logs, fleet } = useHosts(4, { by: 'name', voters: 0 });

describe('hosts that know each other by name', () => {
  it('become a cluster of three voters and a worker', async () => {
    const voters = await initCluster(at(0));
    const joins = async (number: number, token: string): Promise<void> => {
      const { code, stderr } = await joinCluster(at(number), at(0), token, '--advertise', at(number).address);
      expect(code, stderr + (await logs())).toBe(0);
    };
    for (const number of [1, 2]) await joins(number, voters);
    await joins(3, (await at(0).ok(['claudecluster', 'token', 'create', '--role', 'worker'])).trim());
    await waitUntilHealthy(at(0), 4);
    const { nodes } = await statusOf(at(3));
    expect(nodes.map(({ address }) => address).sort()).toEqual(hosts.map(({ address }) => `${address}:7420`));
  });

  it('reach etcd by name and store no IP address', async () => {
    for (const asked of hosts.slice(0, 3)) {
      const members = await etcdMembers(at(1), asked);
      expect(members.flatMap(({ peerURLs }) => peerURLs).sort()).toEqual(
        hosts.slice(0, 3).map(({ address }) => `https://${address}:2380`),
      );
    }
    for (const host of hosts) {
      const noted = ['/etc/claudecluster', '/var/lib/claudecluster/node/data', '--include=*.json', '--include=*.yaml'];
      expect((await host.run(['grep', '-rF', '10.77.0.', ...noted])).stdout).toBe('');
    }
  });

  it('are updated without losing writes', async () => {
    const tls = state(at(0), 'node/data/tls/etcd');
    const files = { ca: join(tls, 'ca.pem'), cert: join(tls, 'etcd.pem'), key: join(tls, 'etcd.key') };
    const endpoints = hosts.slice(0, 3).map(({ address }) => `${address}:2379`);
    const probe = await startWriteProbe({ endpoints, tls: files }, {}, fleet().nodeInLan);
    const before = installedOn(at(0));
    const { outcome, ran } = await update(at(1), 'good-1');
    const { acknowledged, lost } = await probe.stop();
    expect(outcome, ran.stderr + (await logs())).toBe('committed');
    expect({ lost, wrote: acknowledged > 100 }).toEqual({ lost: 0, wrote: true });
    expect(hosts.map(installedOn)).toEqual(hosts.map(() => installedOn(at(0))));
    expect(installedOn(at(0))).not.toBe(before);
    await waitUntilHealthy(at(0), 4);
  });

  it('find a host whose IP address changed, without reconfiguration', async () => {
    await renumber(at(2), '10.77.0.3', '10.77.0.103');
    const isOffline = async (): Promise<boolean> =>
      (await statusOf(at(0))).nodes.some(({ nodeId, status }) => nodeId === 'host3' && status === 'offline');
    await waitFor('host3 to be offline', isOffline, { timeoutMs: 60_000 });
    for (const host of hosts) {
      const names = join(host.root, 'etc/hosts');
      writeFileSync(names, readFileSync(names, 'utf8').replace('10.77.0.3 ', '10.77.0.103 '));
    }
    await waitUntilHealthy(at(0), 4);
  });
});
