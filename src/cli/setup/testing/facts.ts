/** Facts of hosts for tests. Host N is hostN at 10.0.0.N, and ssh reaches it as root@hostN. */
import type { NodeRole } from '../../../ports/membership.ts';
import type { HostFacts } from '../host-facts.ts';

export const own = { version: '0.9.1', buildHash: 'a'.repeat(64), builtAt: '2026-02-01T00:00:00.000Z', id: 'own' };
export const older = { version: '0.9.0', buildHash: 'b'.repeat(64), builtAt: '2026-01-01T00:00:00.000Z', id: 'older' };

export const bareHost = (number: number, change: Partial<HostFacts> = {}): HostFacts => ({
  destination: `root@host${number}`,
  machine: `machine ${number}`,
  hostname: `host${number}`,
  system: { id: 'debian', version: '12', name: 'Debian 12' },
  hasSystemd: true,
  arch: 'amd64',
  freeBytes: 2 ** 34,
  memoryBytes: 2 ** 32,
  clockAheadMs: 0,
  portsInUse: [22],
  interfaces: [{ name: 'eth0', address: `10.0.0.${number}` }],
  sshAddresses: [],
  etcdVersion: null,
  runsDebianEtcd: false,
  debianPackages: ['restic', 'skopeo', 'passt', 'nftables'],
  unattendedUpgrades: 'on',
  package: null,
  isFromTarball: false,
  closesPorts: false,
  isBusy: false,
  hasKey: false,
  hasInterruptedInit: false,
  retirement: null,
  node: null,
  ...change,
});

export const nodeFacts = (number: number, role: NodeRole): NonNullable<HostFacts['node']> => ({
  clusterId: 'one',
  nodeId: `host${number}`,
  role,
  hasPublicAddress: false,
  isRunning: true,
  isPromoting: false,
  isDemoting: false,
  certificate: '',
  release: own,
});
