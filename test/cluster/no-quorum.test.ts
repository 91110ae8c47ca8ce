/** Two of three voters are gone. The cases follow one outage from its beginning to its end. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { createFaultInjector, type FaultInjector } from '../faults/support/fault-injector.ts';
import { application, type Client, clientOf, eventually, get } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';

let cluster: DevCluster;
let client: Client;
let faults: FaultInjector;
let url = '';
const users = { viewer: ['--role', 'viewer'], ci: ['--role', 'app-deployer', '--service', 'shop'] };
const as = (user: keyof typeof users): Client => clientOf(cluster, join(cluster.dir, `${user}.yaml`));
const onN1 = (): Client => clientOf(cluster, join(cluster.dir, 'n1/config.yaml'));

beforeAll(async () => {
  cluster = await startDevCluster({ startMs: 180_000 });
  client = clientOf(cluster);
  faults = createFaultInjector(cluster.nodes);
  const shop = (version: string) => application('node', version, { manifest: { hosts: ['n1', 'n2'], atOnce: 2 } });
  await client.deploy(shop('1.0.0'));
  await client.deploy(shop('2.0.0'));
  await client.deploy(application('node', '1.0.0', { manifest: { name: 'blog', hosts: ['n1'] } }));
  [url = ''] = await client.runsOn({ name: 'shop', version: '2.0.0' }, ['n1', 'n2']);
  for (const [user, flags] of Object.entries(users))
    writeFileSync(join(cluster.dir, `${user}.yaml`), (await client.run(['operator', 'create', user, ...flags])).stdout);
  faults.powerOff('n2', 'n3');
}, 400_000);
afterAll(() => cluster?.stop());

const partial = { reason: 'quorum lost: 1 of 3 voters responds', unreachable: ['n2', 'n3'] };

it('`services` and `logs` show what the responding host knows, and other commands name the quorum', async () => {
  const [list, logs, rollback] = await Promise.all([
    client.run(['services', '--json']),
    client.run(['logs', 'shop']),
    client.run(['rollback', 'shop', '--yes'], 1),
  ]);
  const nodes = [{ nodeId: 'n1', healthy: true, url }];
  expect(list.json).toMatchObject([{ partial, services: [{ name: 'blog' }, { name: 'shop', nodes }] }]);
  expect(logs.stdout).toContain('n1 2.0.0 | shop 2.0.0 listens');
  expect(logs.stderr).toMatch(/^Partial view \(quorum lost.*n2 and n3/);
  expect(rollback.stderr).toMatch(/quorum lost: 1 of 3.*claudecluster logs NAME.*rollback NAME --local/s);
});

it('every command that needs the store names the quorum', async () => {
  const commands = [
    'status',
    'restart shop --yes',
    'secrets list shop',
    'updates list',
    'releases list',
    'nodes label n1 a=b',
    'token create',
    'notify list',
    'services create cart',
  ];
  for (const words of commands) expect((await client.run(words.split(' '), 1)).stderr, words).toContain('quorum lost');
});

it('roles keep their limits, and a relay still works', async () => {
  expect((await as('ci').run(['services', '--json'])).json).toMatchObject([{ partial, services: [{ name: 'shop' }] }]);
  expect((await as('ci').run(['logs', 'shop'])).stdout).toContain('shop 2.0.0 listens');
  expect((await as('ci').run(['logs', 'blog'], 1)).stderr).toContain('may not access the service blog');
  expect((await as('viewer').run(['services', 'show', 'blog'])).stdout).toMatch(/^Partial view.*n1 +1\.0\.0/s);
  expect((await as('viewer').run(['logs', 'shop'], 1)).stderr).toContain('may not call');
  expect((await client.run(['logs', 'shop', '--via', 'n1'])).stdout).toContain('shop 2.0.0 listens');
});

it('`rollback --local` changes one host, which the cluster then leaves alone until the next deployment', async () => {
  const rollback = ['rollback', 'shop', '--local'];
  expect((await onN1().run(rollback, 2)).stderr).toContain('cannot ask for confirmation');
  expect((await onN1().run([...rollback, '--yes'])).stdout).toMatch(/from 2\.0\.0 to 1\.0\.0 on n1.*\(healthy\)/s);
  expect(await get(url)).toBe('shop 1.0.0');
  expect((await onN1().run(['audit', 'tail'])).stdout).toContain('rollback --local');

  faults.mend();
  await eventually('the cluster to report n1', async () => {
    const { nodes, deployment } = await client.show('shop');
    expect(nodes).toMatchObject([{ rolledBackLocally: true, release: { version: '1.0.0' } }, { healthy: true }]);
    return deployment?.outcome === 'committed';
  });
  await client.run(['restart', 'shop', '--yes']);
  expect(await get(url)).toBe('shop 1.0.0');
  await client.run(['rollback', 'shop', '2.0.0', '--yes']);
  expect(await get(url)).toBe('shop 2.0.0');
  expect((await client.run(['services'])).stdout).not.toContain('locally');
});
