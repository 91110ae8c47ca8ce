/** Installs the package on hosts, forms a cluster and inspects it as an operator would. */
import { randomBytes } from 'node:crypto';
import { readFileSync, readlinkSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, inject } from 'vitest';
import { patience } from '../../support/patience.ts';
import { waitFor } from '../../support/wait.ts';
import { type Fleet, type FleetOptions, startFleet } from './fleet.ts';
import type { Host, Ran } from './host.ts';

export const state = (host: Host, path = ''): string => join(host.root, 'var/lib/claudecluster', path);

/** The buildHash of the host's installed release, read from its file system. */
export const installedOn = (host: Host): string => basename(readlinkSync(state(host, 'dist')));

/** Starts hosts that have the package installed but run no node yet. */
export async function installedHosts(
  count: number,
  { defaults = '', ...options }: Omit<FleetOptions, 'packages'> & { defaults?: string } = {},
): Promise<Fleet> {
  const fleet = await startFleet(count, { packages: inject('packages'), ...options });
  try {
    await Promise.all(
      fleet.hosts.map(async (host) => {
        await host.ok(['apt-get', 'install', '-qq', '-y', '/packages/this.deb']);
        // An update waits for three heartbeats of each node.
        writeFileSync(join(host.root, 'etc/claudecluster/defaults.yaml'), `heartbeatMs: 1000\n${defaults}`);
      }),
    );
    return fleet;
  } catch (thrown) {
    await fleet.stop();
    throw thrown;
  }
}

/** Runs `init` on the host. Returns the token for two more voters. */
export async function initCluster(host: Host): Promise<string> {
  const output = await host.ok(['claudecluster', 'init', '--advertise', host.address, '--json']);
  return (JSON.parse(output) as { token: string }).token;
}

export function joinCluster(host: Host, voter: Host, token: string, ...flags: string[]): Promise<Ran> {
  return host.run(['claudecluster', 'join', voter.address, '--token-file', '-', ...flags], { input: token });
}

export interface HostsOptions extends Omit<FleetOptions, 'packages'> {
  /** How many hosts form a cluster before the first test. Default: all. With 0, only the package is installed. */
  voters?: number;
  /** More lines of /etc/claudecluster/defaults.yaml. */
  defaults?: string;
}

export interface Hosts {
  /** Empty until the first case. */
  hosts: Host[];
  at(number: number): Host;
  fleet(): Fleet;
  /** The current leader and two other hosts. */
  roles(): Promise<{ leads: Host; victim: Host; other: Host }>;
  /** The journals of all hosts, for failure messages. */
  logs(): Promise<string>;
}

/** Starts `count` hosts before the file's first test and stops them after its last. */
export function useHosts(count: number, { voters = count, ...options }: HostsOptions = {}): Hosts {
  const hosts: Host[] = [];
  const at = (number: number): Host => hosts[number] as Host;
  let starting: Promise<Fleet> | undefined;
  let fleet: Fleet | undefined;
  beforeAll(async () => {
    starting = installedHosts(count, options);
    fleet = await starting;
    hosts.push(...fleet.hosts);
    if (voters > 0) await becomeCluster(hosts.slice(0, voters));
  });
  // Also stop hosts that finished booting after the hook timed out.
  afterAll(async () => {
    const started = await starting?.catch(() => undefined);
    await started?.stop();
  });
  return {
    hosts,
    at,
    fleet: () => fleet as Fleet,
    async roles() {
      const { cluster } = await statusOf(at(0));
      const leads = hosts.find(({ name }) => name === cluster.leader) as Host;
      const [victim, other] = hosts.filter((host) => host !== leads) as [Host, Host];
      return { leads, victim, other };
    },
    logs: async () => (await Promise.all(hosts.map(journal))).join('\n'),
  };
}

async function becomeCluster(hosts: Host[]): Promise<void> {
  const [first, ...rest] = hosts as [Host, ...Host[]];
  const token = await initCluster(first);
  for (const next of rest) {
    const { code, stderr } = await joinCluster(next, first, token);
    if (code !== 0) throw new Error(`${next.name} did not join\n${stderr}\n${await journal(next)}`);
  }
  await waitUntilHealthy(first, hosts.length);
}

export interface Status {
  cluster: { leader: string | null; epoch: number; voters: number; healthyVoters: number };
  nodes: {
    nodeId: string;
    role: string;
    status: string;
    address: string;
    healthy: boolean;
    release: { buildHash: string } | null;
  }[];
  update: { tasks: { nodeId: string; phase: string }[] } | null;
  byHand?: { nodeId: string };
}

export async function statusOf(host: Host): Promise<Status> {
  return JSON.parse(await host.ok(['claudecluster', 'status', '--json'])) as Status;
}

/** Waits until every node is healthy and none is on trial. */
export async function waitUntilHealthy(host: Host, count: number): Promise<void> {
  await waitFor(
    `${count} healthy nodes`,
    async () => {
      const { nodes, cluster } = await statusOf(host);
      const healthyCount = nodes.filter((node) => node.healthy && node.status === 'active').length;
      return cluster.leader !== null && healthyCount === count && nodes.length === count;
    },
    // Each poll starts a process, which competes with the nodes for CPU.
    { timeoutMs: 90_000, everyMs: 1_500 },
  );
}

const seconds = { health: 12, stabilize: 15, trial: 40, rollback: 60 };
const within = (what: keyof typeof seconds): string => `${seconds[what] * patience}s`;
/** Short timeouts, because a bad build uses them up. */
const quick = [
  ...['--health-timeout', within('health'), '--stabilize-timeout', within('stabilize')],
  ...['--trial', within('trial'), '--rollback-timeout', within('rollback')],
];

/** The file to which `update` streams its events as JSON lines. */
export const eventLogOf = (host: Host): string => join(host.root, 'root/story');

/** Runs an update and returns the outcome from its last line. */
export async function update(host: Host, what: string, ...flags: string[]): Promise<{ outcome: string; ran: Ran }> {
  const release = what === '' ? [] : [`/packages/${what}.tar.gz`];
  const argv = ['claudecluster', 'update', ...release, '--yes', '--json', ...quick, ...flags];
  const kept = ['sh', '-c', '"$@" > /root/story; code=$?; cat /root/story; exit "$code"', 'sh'];
  const ran = await host.run([...kept, ...argv], { timeoutMs: 230_000 });
  const last = ran.stdout.trim().split('\n').at(-1) ?? '{}';
  return { outcome: (JSON.parse(last || '{}') as { outcome?: string }).outcome ?? '', ran };
}

/** A new host starts with the package's release. Waits until the leader has updated it to that of `voter`. */
export async function waitUntilUpdated(host: Host, voter: Host): Promise<void> {
  const isUpdated = async () => installedOn(host) === installedOn(voter) && (await statusOf(voter)).update === null;
  await waitFor(`the update of ${host.name}`, isUpdated, { timeoutMs: 120_000, everyMs: 1_000 });
}

export interface Command {
  ended: Promise<Ran>;
  signal(name: 'INT' | 'KILL'): Promise<unknown>;
}

/** Starts a command that the test can send signals to. */
export function startCommand(host: Host, argv: string[]): Command {
  const file = `/run/command-${randomBytes(4).toString('hex')}`;
  const ended = host.run(['sh', '-c', 'echo $$ >"$0"; exec "$@"', file, ...argv], { timeoutMs: 200_000 });
  return { ended, signal: (name) => host.ok(['sh', '-c', 'kill "-$1" "$(cat "$0")"', file, name]) };
}

/** Replaces the host's IPv4 address. */
export async function renumber(host: Host, from: string, to: string): Promise<void> {
  await host.ok(['ip', 'address', 'add', `${to}/24`, 'dev', 'eth0']);
  await host.ok(['ip', 'address', 'del', `${from}/24`, 'dev', 'eth0']);
  // By default, Linux deletes secondary addresses together with the primary one.
  await host.run(['ip', 'address', 'replace', `${to}/24`, 'dev', 'eth0']);
}

/** Reads a property of a systemd unit. */
export async function property(host: Host, unit: string, name: string): Promise<string> {
  return (await host.ok(['systemctl', 'show', '--value', `--property=${name}`, unit])).trim();
}

/** Queries the etcd of `asked` with the certificates of `host`. */
async function etcdctl(host: Host, asked: Host, ...words: string[]): Promise<string> {
  const tls = '/var/lib/claudecluster/node/data/tls/etcd';
  const files = [`--cacert=${tls}/ca.pem`, `--cert=${tls}/etcd.pem`, `--key=${tls}/etcd.key`];
  const endpoints = `--endpoints=https://${asked.address}:2379`;
  return host.ok(['env', 'ETCDCTL_API=3', 'etcdctl', endpoints, ...files, ...words, '-w', 'json']);
}

export async function etcdMembers(
  host: Host,
  asked: Host = host,
): Promise<{ name: string; isLearner: boolean; peerURLs: string[] }[]> {
  const { members } = JSON.parse(await etcdctl(host, asked, 'member', 'list')) as {
    members: { name?: string; isLearner?: boolean; peerURLs: string[] }[];
  };
  return members.map(({ name = '', isLearner = false, peerURLs }) => ({ name, isLearner, peerURLs }));
}

/** The value of a store key, or null if it does not exist. */
export async function storeValue(host: Host, key: string): Promise<string | null> {
  const { kvs = [] } = JSON.parse(await etcdctl(host, host, 'get', key)) as { kvs?: { value: string }[] };
  return kvs[0] === undefined ? null : Buffer.from(kvs[0].value, 'base64').toString();
}

/** The last journal lines of the host's units, for failure messages. */
export async function journal(host: Host): Promise<string> {
  const { stdout } = await host.run(['journalctl', '--no-pager', '-o', 'cat', '-n', '60', '-u', 'claudecluster*']);
  return `--- ${host.name}\n${stdout}\n${readFileSync(join(host.root, '..', 'console.log'), 'utf8').slice(-500)}`;
}
