/** Hosts that answer the commands of setup from memory, and refuse what real ones would. */
import { parse } from 'yaml';
import { operatorFileOf } from '../../../client/testing/operator-file.ts';
import { ClusterError } from '../../../errors.ts';
import type { NodeRole } from '../../../ports/membership.ts';
import type { HostFacts } from '../host-facts.ts';
import type { RemoteOptions, RootShell } from '../root-shell.ts';
import type { SetupDeps } from '../run-setup.ts';
import type { NodeView } from '../survey.ts';
import { bareHost, nodeFacts, own } from './facts.ts';

export const recoveryKey = 'ABCD-EFGH-JKLM';

export interface FakeHosts {
  deps: Omit<SetupDeps, 'signal'>;
  facts: Map<string, HostFacts>;
  /** All commands except probes, as text. */
  commands: string[];
  /** The ids of valid tokens. */
  tokens: Set<string>;
  /** Destinations that ssh cannot reach. */
  down: Set<string>;
  /** The connection is lost after the command with this index has had its effect. */
  cutAt?: number;
  refusesJoin?: boolean;
  lacksNftables?: boolean;
  /** The cluster of host1 has other CAs than before. */
  isRecovered?: boolean;
  nodes(): string[];
  remove(nodeId: string): void;
}

const operatorFiles = new Map(
  await Promise.all(
    ['of-host1', 'of-host2', 'recovered'].map(
      async (id) => [id, await operatorFileOf(id === 'recovered' ? 'of-host1' : id)] as const,
    ),
  ),
);

export function fakeHosts(): FakeHosts {
  let records: (NodeView & { clusterId: string })[] = [];
  const grants = new Map<string, { clusterId: string; role: NodeRole }>();
  const keyFiles = new Map<HostFacts, object>();
  const numberOf = (text: string): number => Number(text.replace(/\D/g, ''));

  function factsOf(destination: string): HostFacts {
    return fake.facts.getOrInsertComputed(destination, () => bareHost(numberOf(destination)));
  }

  const fileOf = (clusterId: string): string => operatorFiles.get(fake.isRecovered ? 'recovered' : clusterId) ?? '';

  function createToken(clusterId: string, role: NodeRole): string {
    const id = String(grants.size).padStart(12, '0');
    grants.set(id, { clusterId, role });
    fake.tokens.add(id);
    return `CC1.${'0'.repeat(64)}.${id}.${'0'.repeat(40)}`;
  }

  function redeem({ input }: RemoteOptions): { clusterId: string; role: NodeRole } {
    const id = String(input).split('.')[2] ?? '';
    const grant = grants.get(id);
    if (grant === undefined || !fake.tokens.delete(id)) throw new Error('invalid token');
    return grant;
  }

  function becomeNode(
    host: HostFacts,
    { clusterId, role }: { clusterId: string; role: NodeRole },
    address: string,
  ): object {
    if (host.package === null || host.node !== null) throw new Error('the host cannot become a node');
    host.node = { ...nodeFacts(numberOf(host.hostname), role), clusterId };
    const state = { status: 'active', release: own, healthy: true, reasons: [] };
    records.push({ clusterId, nodeId: host.hostname, role, address: `${address}:7420`, ...state });
    return {};
  }

  /** Returns standard output, or its document. */
  function answer(host: HostFacts, argv: string[], options: RemoteOptions): unknown {
    const isScript = (word: string): boolean => /[\n;]/.test(word) && !word.includes('firewall sync');
    const command = argv.map((word) => (isScript(word) ? 'SCRIPT' : word)).join(' ');
    const after = (flag: string): string => argv[argv.indexOf(flag) + 1] ?? '';
    const clusterId = host.node?.clusterId ?? (argv.includes('--cluster') ? after('--cluster') : `of-${host.hostname}`);
    const record = records.find(({ nodeId }) => nodeId === host.hostname) ?? {};
    const handlers: Record<string, () => unknown> = {
      'claudecluster status': () => ({ nodes: records.filter((one) => one.clusterId === clusterId), update: null }),
      'services list': () => ({ services: [] }),
      'nodes list': () => ({ nodes: [] }),
      'token create': () => ({ token: createToken(clusterId, after('--role') as NodeRole) }),
      'token revoke': () => fake.tokens.delete(after('revoke')),
      'operator create': () => fileOf(clusterId),
      'claudecluster init': () => {
        keyFiles.set(host, { token: createToken(clusterId, 'voter'), recoveryKey, rootKey: '/root.key' });
        return becomeNode(host, { clusterId, role: 'voter' }, after('--advertise'));
      },
      'claudecluster join': () => {
        if (!records.some(({ address }) => address === `${after('join')}:7420`)) throw new Error('no voter is there');
        return becomeNode(host, redeem(options), after('--advertise'));
      },
      'claudecluster leave': () => Object.assign(host, { node: null }),
      'node readvertise': () => Object.assign(record, { address: `${after('readvertise')}:7420` }),
      'node promote': () => Object.assign(host.node ?? {}, { role: Object.assign(record, redeem(options)).role }),
      'cat /run': () => keyFiles.get(host),
      'rm -f /run': () => keyFiles.delete(host),
      'SCRIPT /var/log': () =>
        host.debianPackages.push(...argv.slice(argv.findIndex((one) => one.endsWith('.log')) + 1)),
      'firewall sync': () => Object.assign(host, { closesPorts: true }),
      'install it': () => Object.assign(host, { package: own }),
    };
    const [, handle] = Object.entries(handlers).find(([words]) => command.includes(words)) ?? [];
    if (handle === undefined) throw new Error(`unknown command: ${command}`);
    return handle();
  }

  const shell =
    (destination: string): RootShell =>
    async (argv, options = {}) => {
      if (argv[0] === 'perl') {
        const targets = typeof options.input === 'string' ? options.input.trim().split('\n') : [];
        return {
          code: 0,
          stdout: targets.map((_, at) => `${at} 10.0.0.${numberOf(destination)}\n`).join(''),
          stderr: '',
        };
      }
      const isCut = fake.commands.push(argv.join(' ')) - 1 === fake.cutAt;

      if (fake.refusesJoin && argv.includes('join'))
        return { code: 3, stdout: JSON.stringify({ error: { code: 'refused', message: 'no room' } }), stderr: '' };
      if (fake.lacksNftables && argv.join(' ').includes('firewall sync'))
        return { code: 1, stdout: '', stderr: 'this kernel has no nftables\n' };
      const output = answer(factsOf(destination), argv, options);
      if (isCut) throw new ClusterError('unavailable', `the connection to ${destination} was lost`);
      return { code: 0, stdout: typeof output === 'string' ? output : JSON.stringify(output), stderr: '' };
    };

  const fake: FakeHosts = {
    facts: new Map(),
    commands: [],
    tokens: new Set(),
    down: new Set(),
    nodes: () => records.map(({ nodeId, role, address }) => `${nodeId} ${role} ${address.replace(':7420', '')}`),
    remove(removed) {
      records = records.filter(({ nodeId }) => nodeId !== removed);
    },
    deps: {
      hostPackage: {
        ...own,
        prepare: async () => undefined,
        install: (on) => on(['install', 'it']).then(() => []),
      },
      hosts: {
        shell,
        async facts(destination) {
          if (fake.down.has(destination)) throw new ClusterError('unavailable', `ssh cannot log in to ${destination}`);
          const facts = factsOf(destination);
          const node = facts.node && { ...facts.node, certificate: parse(fileOf(facts.node.clusterId)).tls.cert };
          return { ...structuredClone(facts), node, hasKey: keyFiles.has(facts) };
        },
      },
    },
  };
  return fake;
}
