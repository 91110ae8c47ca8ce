/** The leader keeps the proxies of three nodes up to date while the hosts and the names of a service change. */
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { ask, type WebHost } from '../../scripts/lib/web-client.ts';
import type { DomainsView } from '../../src/deploy/domains/certificates/api.ts';
import {
  type Application,
  application,
  type Client,
  clientOf,
  deployArgs,
  eventually,
} from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { hostsOfDomain, proxyPort } from '../support/domains.ts';

let cluster: DevCluster;
let client: Client;

const release = (name: string, version: string, domain: string, hosts: string[]): Application =>
  application('node', version, {
    manifest: { name, port: undefined, domain, hosts },
    after: `server.removeAllListeners('request').on('request', (_, response) => response.end('${name} ${version}'));`,
  });
const servedOn = (domain: string, ...names: string[]): Promise<WebHost[]> =>
  hostsOfDomain(cluster, domain, { nodes: cluster.nodes.filter(({ nodeId }) => names.includes(nodeId)) });
const answersOf = (hosts: WebHost[]) => Promise.all(hosts.map(({ url, agent }) => ask(url, agent)));
const areGone = async (hosts: WebHost[]): Promise<boolean> => (await answersOf(hosts)).every((one) => one === null);
const domains = async (): Promise<DomainsView['domains']> =>
  JSON.parse((await client.run(['domains', '--json'])).stdout).domains;

describe('the sites of a service', () => {
  beforeAll(async () => {
    cluster = await startDevCluster({ nodes: 3 });
    client = clientOf(cluster);
  });
  afterAll(() => cluster?.stop());

  it('move to other hosts with the same certificate, whose key the former host shares', async () => {
    await client.deploy(release('shop', '1.0.0', 'shop.localhost', ['n1']));
    const first = await domains();
    expect(first).toMatchObject([{ domain: 'shop.localhost', service: 'shop', certificate: { state: 'valid' } }]);
    const former = await servedOn('shop.localhost', 'n1');
    await client.deploy(release('shop', '2.0.0', 'shop.localhost', ['n2', 'n3']));
    expect(await answersOf(await servedOn('shop.localhost', 'n2', 'n3'))).toEqual(['shop 2.0.0', 'shop 2.0.0']);
    expect(await domains()).toEqual(first);
    await eventually('the end of the site on n1', () => areGone(former));
    const port = proxyPort(cluster.nodes[1]?.base ?? '');
    expect((await client.show('shop')).urls).toEqual([`https://shop.localhost:${port}`]);
  });

  it('stay on the host with the data after it has lost its label, and the manifest its `hosts`', async () => {
    const manifest = { name: 'wiki', port: undefined, domain: 'wiki.localhost', data: ['var'] };
    const output = async (words: string): Promise<string> => (await client.run(words.split(' '))).stdout;
    await output('nodes label n2 tier=wiki');
    await client.deploy(application('node', '1.0.0', { manifest: { ...manifest, hosts: 'tier=wiki' } }));
    await servedOn('wiki.localhost', 'n2');
    const expiresAt = (await client.show('wiki')).certificates?.[0]?.expiresAt;
    expect((await client.run(['nodes', 'label', 'n2', 'tier-'], 3)).stderr).toContain('takes wiki off n2');
    await output('nodes label n2 tier- --accept-empty-data');
    await eventually('the expiry in `services`', async () =>
      (await output('services')).includes(`expires at ${expiresAt}.`),
    );

    await client.deploy(application('node', '2.0.0', { manifest }));
    await output('rollback wiki --yes');
    expect((await client.show('wiki')).nodes).toMatchObject([{ nodeId: 'n2' }]);
    expect(await output('services')).toContain('n1, n3 are left out');
  });

  it('give a name to another service only after its owner has dropped it', async () => {
    const blog = release('blog', '1.0.0', 'shop.localhost', ['n3']);
    const refused = await client.run(deployArgs(blog), 3);
    expect(refused.stdout).toContain('shop.localhost belongs to shop');
    const former = await servedOn('shop.localhost', 'n2');
    await client.deploy(release('shop', '3.0.0', 'store.localhost', ['n2', 'n3']));
    await client.deploy(blog);
    await client.run(['rollback', 'shop', '--yes']);
    expect(await answersOf(await servedOn('store.localhost', 'n2', 'n3'))).toEqual(['shop 2.0.0', 'shop 2.0.0']);
    expect(await answersOf(await servedOn('shop.localhost', 'n3'))).toEqual(['blog 1.0.0']);
    await eventually('the end of the name on n2', () => areGone(former));
  });
});
