import { createHash, generateKeyPairSync } from 'node:crypto';
import { describe, expect, it, vi } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { keys } from '../../base/store-keys.ts';
import { memoryStore } from '../../cluster/testing/memory-store.ts';
import { ClusterError } from '../../errors.ts';
import type { Logger } from '../../ports/logger.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { defaultProxySettings, type SealedCertificate, type Site } from '../../ports/proxy.ts';
import type { SiteSummary } from '../../ports/services.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import type { ServiceAgent } from '../../services/messages.ts';
import { isSite } from '../../services/site.ts';
import { type Definition, type KnownRelease, newDefinition, noRelease } from '../model/definition.ts';
import type { DeploymentRecord, HostTask } from '../model/record.ts';
import { addressesOf } from './addresses.ts';
import { layoutOf } from './plan-sites.ts';
import type { Certificates } from './ports.ts';
import { createSites } from './sites.ts';

const domain = 'shop.test';
const hash = 'a'.repeat(64);
const release: KnownRelease = { version: { ...noRelease.version, buildHash: hash }, settings: noRelease.settings };
const shop = (change: Partial<Definition> = {}): Definition => ({
  ...newDefinition('shop', '', null),
  current: hash,
  releases: [release],
  domains: [domain],
  generation: 0,
  ...change,
});
const only = (...names: string[]) => ({ names, roles: [] });
const nodeOf = (nodeId: string, change: Partial<NodeInfo> = {}): NodeInfo => ({
  nodeId,
  address: `${nodeId}:1`,
  role: 'voter',
  status: 'active',
  lastSeen: 0,
  lastSeenMsAgo: 0,
  incarnation: '1',
  heartbeatSeq: 1,
  release: null,
  trial: null,
  protocol: { min: 1, max: 4 },
  ...change,
});
const newHostKey = (): string => generateKeyPairSync('x25519').publicKey.export({ format: 'jwk' }).x ?? '';
/** Only the host with this public key accepts it. */
const wrappedFor = (publicKey: string): string => publicKey.padEnd(107, 'k');
const pem = '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n';

class Host {
  online = true;
  isFailing = false;
  release = hash;
  info: Partial<NodeInfo> = {};
  publicKey = newHostKey();
  site: Site | undefined;
  peer: SiteSummary['peer'];
  /** The ids of the certificates whose key it has. */
  readonly opened = new Set<string>();

  missing = (): string[] =>
    this.site?.certificates.filter(({ id }) => !this.opened.has(id)).map((one) => one.domain) ?? [];

  node(nodeId: string): NodeInfo {
    const site = this.site && {
      digest: this.site.digest,
      missing: this.missing(),
      ...(this.peer && { peer: this.peer }),
    };
    const services = {
      shop: { release: this.release, version: '1', state: 'healthy' as const, ...(site && { site }) },
    };
    return nodeOf(nodeId, { ...(this.online ? { services } : { status: 'offline' }), ...this.info });
  }
}

function cluster(first = shop(), names = ['h1', 'h2', 'h3']) {
  const clock = steppedClock();
  const memory = memoryStore();
  const hosts = new Map(names.map((name) => [name, new Host()]));
  const host = (name: string): Host => hosts.get(name) as Host;
  const state = { definitions: [first], certificate: undefined as SealedCertificate | undefined, ca: 'ca1', epoch: 1 };
  const calls: string[] = [];
  const agents = ({ nodeId }: { nodeId: string }): ServiceAgent => ({
    async call(_service, command, request: object): Promise<never> {
      const one = host(nodeId);
      calls.push(`${command} ${nodeId}`);
      if (!one.online || one.isFailing) throw new ClusterError('unavailable', 'no response');
      const { site, publicKey } = request as { site: Site; publicKey: string };
      if (command === 'hostKey') return { publicKey: one.publicKey } as never;
      if (command === 'shareCertificates')
        return { keys: Object.fromEntries([...one.opened].map((id) => [id, wrappedFor(publicKey)])) } as never;
      if (command === 'peerCertificate') {
        one.peer = { ca: state.ca, until: new Date(Date.parse(clock.wallIso()) + 365 * 86_400_000).toISOString() };
        return null as never;
      }
      expect(site).toSatisfy(isSite);
      one.site = site.domains.length === 0 ? undefined : site;
      for (const { id, key } of site.certificates)
        if (key.keys[one.publicKey] === wrappedFor(one.publicKey)) one.opened.add(id);
      return { missing: one.missing(), peerKey: nodeId } as never;
    },
  });
  const certificates = {
    tend: vi.fn(),
    read: vi.fn(async () => {
      const { certificate } = state;
      return () => (certificate ? { certificate } : {});
    }),
    reportLost: vi.fn(),
    issuePeer: async () => ({ chain: pem, ca: pem }),
    peerCa: () => state.ca,
  } satisfies Certificates;
  const quiet = (): void => undefined;
  const logger: Logger = { debug: quiet, info: quiet, warn: quiet, error: quiet, child: () => logger };
  const members = (): NodeInfo[] => [...hosts].map(([name, one]) => one.node(name));
  const lead = () =>
    createSites({
      store: memory.store,
      clock,
      logger,
      agents,
      certificates,
      selfNodeId: 'h1',
      heartbeatMs: 1_000,
      definitions: async () => state.definitions,
      membership: { getAllNodes: async () => members() },
      raft: { isLeader: () => true, leadership: async () => ({ leader: 'h1', epoch: state.epoch }) },
    });
  const world = {
    state,
    host,
    calls,
    clock,
    certificates,
    sites: lead(),
    elect(): void {
      state.epoch += 1;
      world.sites = lead();
    },
    /** Runs rounds of the leader's loop, and returns the calls to hosts. */
    async rounds(count = 3, everyMs = 2_000): Promise<string[]> {
      calls.length = 0;
      for (let round = 0; round < count; round++) {
        world.sites.tend(state.definitions, members(), state.epoch, new AbortController().signal);
        await clock.pass(everyMs);
      }
      return calls.toSorted();
    },
    /** Stores a certificate that only these hosts can decrypt. */
    issue(serial: string, ...recipients: string[]): string {
      const id = createHash('sha256').update(serial).digest('hex');
      const wrapped = recipients.map((name) => {
        const { publicKey } = host(name);
        memory.put(keys.hostKey(name), JSON.stringify({ publicKey, generation: 0 }));
        return [publicKey, wrappedFor(publicKey)];
      });
      state.certificate = { domain, id, chain: pem, key: { name: 'key', box: id, keys: Object.fromEntries(wrapped) } };
      return id;
    },
    domains: (): string => [...hosts.values()].map(({ site }) => site?.domains.join('+') ?? '-').join(' '),
  };
  return world;
}

describe('the layout of a service', () => {
  const nodes = Array.from({ length: 200 }, (_, at) => nodeOf(`n${at}`, { role: at < 20 ? 'voter' : 'worker' }));
  const processes = { web: { count: 1, hosts: { names: [], roles: ['voter' as const] } } };
  const webOnVoters = shop({ releases: [{ ...release, settings: { ...release.settings, processes } }] });

  it('lets every host forward to four others that have web, and those accept exactly these', () => {
    const hosts = layoutOf(webOnVoters, nodes);
    const forwards = [...hosts].flatMap(([from, { forwardTo }]) => forwardTo.map(({ nodeId }) => `${from} ${nodeId}`));
    const accepts = [...hosts].flatMap(([to, { acceptFrom }]) => acceptFrom.map((from) => `${from} ${to}`));
    expect(new Set(forwards).size).toBe(200 * 4);
    expect(accepts.sort()).toEqual(forwards.sort());
    expect(forwards.filter((pair) => !/ n1?\d$/.test(pair) || /^(\w+) \1$/.test(pair))).toEqual([]);
  });

  it('forwards to any host while none is selected for web, because the last ones keep it', () => {
    const hosts = layoutOf(webOnVoters, nodes.slice(20, 23));
    expect([...hosts.values()].map(({ forwardTo }) => forwardTo.length)).toEqual([2, 2, 2]);
  });

  it('stays the same when nodes go offline, and changes only for the neighbours of a new host', () => {
    const before = layoutOf(shop(), nodes);
    const offline = nodes.map((node, at): NodeInfo => (at % 2 ? node : { ...node, status: 'offline' }));
    expect(layoutOf(shop(), offline)).toEqual(before);
    const hosts = layoutOf(shop(), [...nodes, nodeOf('new')]);
    const changed = [...before].filter(([name, one]) => JSON.stringify(hosts.get(name)) !== JSON.stringify(one));
    expect(changed).toHaveLength(8);
  });

  it('leaves out a peer whose address is not safe in the configuration of a proxy', () => {
    const proxy = { ...defaultProxySettings, peer: ':9443' };
    const members = [
      nodeOf('h1'),
      nodeOf('h2', { address: 'x\n  server:1' }),
      nodeOf('h3', { address: '[::1]:1', proxy }),
    ];
    expect(layoutOf(shop(), members).get('h1')?.forwardTo).toEqual([{ nodeId: 'h3', host: '::1', port: 9443 }]);
  });
});

it.each([
  [{}, 'https://shop.test'],
  [{ https: '127.0.0.1:20443' }, 'https://shop.test:20443'],
  [{ https: null }, 'http://shop.test'],
  [{ https: null, http: ':8080' }, 'http://shop.test:8080'],
  [{ https: null, http: '127.0.0.1:8080' }, 'https://shop.test'],
])('with the proxy settings %j the URL of a service is %s', (settings, url) => {
  expect(
    addressesOf('shop', { domains: [domain] }, [nodeOf('h1', { proxy: { ...defaultProxySettings, ...settings } })])
      .urls,
  ).toEqual([url]);
});

describe('the leader', () => {
  it('sends each site and peer certificate once, and then nothing, also after a change of leader', async () => {
    const world = cluster();
    world.issue('1', 'h1', 'h2', 'h3');
    expect((await world.rounds()).join()).toBe(
      'peerCertificate h1,peerCertificate h2,peerCertificate h3,site h1,site h2,site h3',
    );
    world.certificates.read.mockClear();
    world.host('h2').online = false;
    expect(await world.rounds(10)).toEqual([]);
    expect(world.certificates.read).not.toHaveBeenCalled();
    world.elect();
    expect(await world.rounds()).toEqual([]);
  });

  it('reads nothing in a cluster without domains', async () => {
    const { domains: _, ...plain } = shop();
    const world = cluster(plain);
    expect(await world.rounds(3, 60_000)).toEqual([]);
    expect(world.certificates.read).not.toHaveBeenCalled();
  });

  it('gives nothing to a node that only reports an instance (P9)', async () => {
    const world = cluster(shop({ hosts: only('h1', 'h2') }));
    world.issue('1', 'h1');
    expect((await world.rounds()).filter((call) => call.endsWith('h3'))).toEqual([]);
    expect(await world.sites.deliver('shop', 1)).toEqual(['h1', 'h2']);
    expect(world.domains()).toBe('shop.test shop.test -');
    expect(world.host('h1').site?.acceptFrom).toEqual(['h2']);
  });

  it('keeps the site of a former host until its instance is retired, and gives it no new key', async () => {
    const world = cluster();
    await world.rounds();
    world.state.definitions = [shop({ hosts: only('h1', 'h2') })];
    world.issue('1', 'h1');
    await world.rounds();
    expect(world.host('h3').site).toMatchObject({ domains: [domain], certificates: [] });
    world.host('h3').release = emptyRelease;
    await world.rounds();
    expect(world.domains()).toBe('shop.test shop.test -');
  });

  it.each([
    ['a move', shop()],
    ['a first deployment', { ...newDefinition('shop', '', null), generation: 0 }],
  ])('keeps the site of a new host that stops matching during %s, before it reports its trial', async (_, before) => {
    const deploysTo = (...names: string[]) => ({
      ...before,
      hosts: only('h1'),
      running: { id: 'd1', port: null, hosts: only(...names), domains: [domain] },
    });
    const world = cluster(deploysTo('h2'));
    world.host('h2').release = emptyRelease;
    await world.rounds();
    world.state.definitions = [deploysTo('h3')];
    await world.rounds();
    expect(world.host('h2').site?.domains).toEqual([domain]);
  });

  it('refuses to start a new host without its site if no host matches any more', async () => {
    const running = { id: 'd1', port: null, hosts: only('gone'), domains: [domain] };
    const world = cluster(shop({ hosts: only('h1'), running }));
    world.host('h2').release = emptyRelease;
    const record = { service: 'shop', id: 'd1', epoch: 1, deployment: running } as unknown as DeploymentRecord;
    const change = (nodeId: string) => world.sites.beforeChange(record, { nodeId, to: hash } as HostTask);
    await expect(change('h2')).rejects.toMatchObject({ code: 'refused', message: 'no node matches `hosts` any more' });
    await change('h1');
    expect(world.domains()).toBe('shop.test - -');
  });

  it('sends the site again to a host that has deleted the service since, although no heartbeat showed that', async () => {
    const world = cluster(shop({ hosts: only('h1') }));
    const deploy = (id: string, buildHash: string) => {
      const running = { id, port: null, hosts: only('h1'), domains: [domain] };
      world.state.definitions = [shop({ hosts: only('h1'), running })];
      const record = { service: 'shop', id, epoch: 1, deployment: running } as unknown as DeploymentRecord;
      return world.sites.beforeChange(record, { nodeId: 'h1', from: { buildHash }, to: hash } as HostTask);
    };
    await deploy('d1', hash);
    Object.assign(world.host('h1'), { site: undefined, release: emptyRelease });
    await deploy('d2', emptyRelease);
    expect(world.domains()).toBe('shop.test - -');
  });

  it('serves the domains of before and after during a deployment, and those of before when it has failed', async () => {
    const world = cluster(shop({ hosts: only('h1') }));
    await world.rounds();
    world.host('h2').release = emptyRelease;
    const running = { id: 'd1', port: null, hosts: only('h2'), domains: ['new.test'] };
    world.state.definitions = [shop({ hosts: only('h1'), running })];
    const record = { service: 'shop', id: 'd1', epoch: 1, deployment: running } as unknown as DeploymentRecord;
    const change = () => world.sites.beforeChange(record, { nodeId: 'h2', to: hash } as HostTask);
    world.host('h2').isFailing = true;
    await expect(change()).rejects.toMatchObject({ code: 'unavailable' });
    world.host('h2').isFailing = false;
    await change();
    expect(world.domains()).toBe('shop.test shop.test+new.test -');
    world.calls.length = 0;
    await change();
    expect(world.calls).toEqual([]);
    world.state.definitions = [shop({ hosts: only('h1') })];
    await world.rounds();
    expect(world.domains()).toBe('shop.test - -');
  });

  it('asks a failing host less and less often', async () => {
    const world = cluster(shop(), ['h1']);
    world.host('h1').isFailing = true;
    expect(await world.rounds(60, 5_000)).toHaveLength(5);
    world.host('h1').isFailing = false;
    await world.rounds(2, 300_000);
    expect(world.domains()).toBe(domain);
  });

  it('renews peer certificates before they end, and when their CA has changed', async () => {
    const world = cluster();
    const renewed = async (): Promise<number> => (await world.rounds()).filter((one) => one.startsWith('peer')).length;
    expect(await renewed()).toBe(3);
    await world.clock.pass(200 * 86_400_000);
    expect(await renewed()).toBe(0);
    await world.clock.pass(50 * 86_400_000);
    expect(await renewed()).toBe(3);
    await world.clock.pass(60_000);
    world.state.ca = 'ca2';
    expect(await renewed()).toBe(3);
  });

  it.each([
    ['a recovered definition', [shop({ generation: null, domains: ['old.test'] })]],
    ['a definition that does not know their release', [shop({ releases: [], domains: ['old.test'] })]],
    ['no definition', []],
  ])('with %s leaves hosts the domains that they have', async (_, definitions) => {
    const world = cluster();
    await world.rounds();
    world.state.definitions = definitions;
    expect(await world.rounds()).toEqual([]);
  });

  it('replaces a damaged site, also after a recovery', async () => {
    const world = cluster(shop({ generation: null }));
    await world.rounds();
    Object.assign(world.host('h2').site ?? {}, { digest: 'invalid' });
    world.elect();
    expect(await world.rounds()).toEqual(['site h2']);
  });

  it('keeps renewing certificates after a recovery that has changed no domain', async () => {
    const world = cluster();
    await world.rounds();
    world.state.definitions = [shop({ generation: null })];
    const id = world.issue('2', 'h1');
    await world.sites.deliver('shop', 1);
    expect(world.host('h3').opened).toContain(id);
  });

  it('wants no certificate for hosts with plain HTTP, and sends them none', async () => {
    const world = cluster(shop(), ['h1', 'h2']);
    const plain = { proxy: { ...defaultProxySettings, https: null } };
    world.host('h2').info = plain;
    world.issue('1', 'h1', 'h2');
    await world.rounds();
    expect(world.host('h2').site?.certificates).toEqual([]);
    expect(world.certificates.tend.mock.lastCall?.[0]).toMatchObject([{ domain, service: 'shop' }]);
    world.host('h1').info = plain;
    await world.rounds();
    expect(world.certificates.tend.mock.lastCall?.[0]).toEqual([]);
  });
});

describe('the key of a certificate', () => {
  it('reaches all hosts through a recipient, even if that one is served last', async () => {
    const world = cluster();
    const id = world.issue('1', 'h3');
    expect(await world.sites.deliver('shop', 1)).toEqual(['h1', 'h2', 'h3']);
    for (const name of ['h1', 'h2']) expect(world.host(name).opened).toContain(id);
    expect(world.certificates.reportLost).not.toHaveBeenCalled();
  });

  it('comes from another host while the recipient is offline', async () => {
    const world = cluster();
    const id = world.issue('1', 'h3');
    await world.rounds();
    world.host('h3').online = false;
    world.host('h1').opened.clear();
    await world.rounds(5);
    expect(world.host('h1').opened).toContain(id);
  });

  it('does not go to a host whose key differs from the pinned one', async () => {
    const world = cluster();
    world.issue('1', 'h1', 'h2', 'h3');
    world.host('h2').publicKey = newHostKey();
    expect((await world.rounds()).filter((call) => call.startsWith('share'))).toEqual([]);
    expect(world.host('h2').missing()).toEqual([domain]);
  });

  it('is lost at once if no host has it, and only after a while if one that may have it is offline', async () => {
    const world = cluster();
    const first = world.issue('1');
    await world.rounds();
    expect(world.certificates.reportLost).toHaveBeenCalledWith(domain, first);
    world.certificates.reportLost.mockClear();
    const second = world.issue('2', 'h3');
    world.host('h3').online = false;
    await world.sites.deliver('shop', 1);
    await world.rounds(9, 60_000);
    expect(world.certificates.reportLost).not.toHaveBeenCalled();
    await world.rounds(6, 60_000);
    expect(world.certificates.reportLost).toHaveBeenCalledWith(domain, second);
  });
});
