/** The testbed for all update methods: a cluster of three hosts, and the operator's workstation. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { startFleet } from '../../test/hosts/support/fleet.ts';
import type { Host } from '../../test/hosts/support/host.ts';
import { waitFor } from '../../test/support/wait.ts';
import { type ProbeTarget, startWriteProbe, type WriteProbe } from '../../test/support/write-probe.ts';

/** Path at which every host sees the builds. */
export const builds = '/packages/builds';

export interface Testbed {
  /** The cluster's hosts. */
  hosts: Host[];
  /** The operator's workstation. */
  desk: Host;
  /** Starts a client that writes to the store from a separate host, with this pause after each write. */
  write(everyMs: number): Promise<WriteProbe>;
  stop(): Promise<void>;
}

/** A node's state, read from its metrics endpoint. */
export interface HostHealth {
  healthy: boolean;
  /** First 12 digits of the buildHash; '' if the node does not respond. */
  build: string;
}

const metrics = 'http://127.0.0.1:7424/metrics';

export async function readHealth(host: Host): Promise<HostHealth> {
  const { stdout } = await host.run(['curl', '-sf', '--max-time', '2', metrics], { timeoutMs: 5_000 });
  return {
    healthy: /^claudecluster_node_healthy 1$/m.test(stdout),
    build: /build_hash="(\w+)"/.exec(stdout)?.[1] ?? '',
  };
}

export async function allHealthy(hosts: Host[], timeoutMs = 120_000): Promise<void> {
  const healthy = async (): Promise<boolean> =>
    (await Promise.all(hosts.map(readHealth))).every((output) => output.healthy);
  await waitFor('three healthy hosts', healthy, { timeoutMs, everyMs: 250 });
}

export async function installPackage(host: Host): Promise<void> {
  await host.ok(['apt-get', 'install', '-qq', '-y', '/packages/this.deb']);
  const defaults = 'heartbeatMs: 1000\nmetrics: { listen: "127.0.0.1:7424" }\n';
  writeFileSync(join(host.root, 'etc/claudecluster/defaults.yaml'), defaults);
}

/** The hosts must serve their metrics. */
export async function formCluster(hosts: Host[]): Promise<void> {
  const [first, ...rest] = hosts as [Host, ...Host[]];
  const initOutput = await first.ok(['claudecluster', 'init', '--advertise', first.address, '--json']);
  const { token } = JSON.parse(initOutput) as { token: string };
  for (const next of rest) {
    await next.ok(['claudecluster', 'join', first.address, '--token-file', '-'], { input: token });
  }
  await allHealthy(hosts);
}

/** @param packages directory with `this.deb` and the builds */
export async function prepareTestbed(packages: string): Promise<Testbed> {
  const fleet = await startFleet(4, { packages, also: ['openssh-server', 'ansible-core'] });
  const [first, second, third, desk] = fleet.hosts as [Host, Host, Host, Host];
  const hosts = [first, second, third];
  try {
    await Promise.all(fleet.hosts.map(installPackage));
    await formCluster(hosts);
    await installSshKey(desk, hosts);
  } catch (thrown) {
    await fleet.stop();
    throw thrown;
  }
  const tls = join(first.root, 'var/lib/claudecluster/node/data/tls/etcd');
  const target: ProbeTarget = {
    endpoints: hosts.map(({ address }) => `${address}:2379`),
    tls: { ca: join(tls, 'ca.pem'), cert: join(tls, 'etcd.pem'), key: join(tls, 'etcd.key') },
  };
  let written = 0;
  return {
    hosts,
    desk,
    write(everyMs) {
      written += 1;
      return startWriteProbe(target, { prefix: `/bench/${written}/`, everyMs }, fleet.nodeInLan);
    },
    stop: fleet.stop,
  };
}

/** Sets up SSH keys as `ssh-keygen` and `ssh-copy-id` do. claudecluster does not need them. */
export async function installSshKey(desk: Host, hosts: Host[]): Promise<void> {
  await desk.ok(['ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', '/root/.ssh/id_ed25519']);
  const key = readFileSync(join(desk.root, 'root/.ssh/id_ed25519.pub'), 'utf8');
  for (const host of hosts) {
    await host.ok(['install', '-d', '-m', '700', '/root/.ssh']);
    writeFileSync(join(host.root, 'root/.ssh/authorized_keys'), key, { mode: 0o600 });
  }
  const quietly = 'StrictHostKeyChecking accept-new\nLogLevel ERROR\n';
  writeFileSync(join(desk.root, 'root/.ssh/config'), quietly, { mode: 0o600 });
  for (const host of hosts) await desk.ok(['ssh', `root@${host.address}`, 'true']);
}

const notCounted = ['iif lo accept', 'tcp dport { 2379, 2380 } accept', 'tcp sport { 2379, 2380 } accept'];

/** Starts counting the bytes that the host receives, excluding loopback and etcd traffic. */
export async function countBytes(host: Host): Promise<void> {
  await host.run(['nft', 'delete', 'table', 'inet', 'bench']);
  await host.ok(['nft', 'add', 'table', 'inet', 'bench']);
  await host.ok(['nft', 'add', 'chain', 'inet', 'bench', 'in', '{ type filter hook input priority 5; }']);
  for (const rule of [...notCounted, 'counter']) await host.ok(['nft', `add rule inet bench in ${rule}`]);
}

export async function bytesCounted(host: Host): Promise<number> {
  const output = await host.ok(['nft', 'list', 'chain', 'inet', 'bench', 'in']);
  return Number(/counter packets \d+ bytes (\d+)/.exec(output)?.[1] ?? Number.NaN);
}
