/** No user of a host gains more than its own privileges. All cases share two voters, because a fleet starts slowly. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { testRootHelper } from './privileges/root-helper.ts';
import { testSandboxes } from './privileges/sandboxes.ts';
import { property, useHosts } from './support/cluster.ts';
import { dataOf, deployGood, unitOf } from './support/services.ts';

const cluster = useHosts(2);

// These come first, because they expect a host with only its first release.
describe("root's helper", () => testRootHelper(cluster));
describe('the sandboxes', () => testSandboxes(cluster));

it('a service runs as its own user, and cannot read the files of the daemon or of another service', async () => {
  const host = cluster.at(0);
  const pidOf = (name: string) => property(host, unitOf(name), 'MainPID');
  await deployGood(host, { manifest: { hosts: [host.name] } });
  writeFileSync(dataOf(host, 'shop', 'orders'), 'three books', { mode: 0o644 });
  writeFileSync(join(host.root, 'etc/claudecluster/services/other.env'), 'A=1\n', { mode: 0o644 });
  const foreign = [
    '/etc/claudecluster/config.yaml',
    '/etc/claudecluster/services/other.env',
    '/var/lib/claudecluster/node/data/tls/node.key',
    '/var/lib/claudecluster/services/shop/dist/server.js',
    '/var/lib/private/claudecluster-services/shop/orders',
    `/proc/${await pidOf('shop')}/environ`,
  ];
  await host.ok(['ls', ...foreign]);
  const first = `
      const opens = (path) => { try { return fs.openSync(path) > 0; } catch { return false; } };
      const readable = ${JSON.stringify(['server.js', ...foreign])}.filter(opens);
      fs.writeFileSync(process.env.STATE_DIRECTORY + '/readable', readable.join());`;
  await deployGood(host, { first, manifest: { name: 'cart', port: 3001, hosts: [host.name] } });
  expect(readFileSync(dataOf(host, 'cart', 'readable'), 'utf8')).toBe('server.js');
  for (const name of ['shop', 'cart']) {
    expect((await host.ok(['ps', '-o', 'user:32=', '-p', await pidOf(name)])).trim()).toBe(`ccs-${name}`);
  }
  const releases = '/var/lib/claudecluster/services/cart/releases';
  expect(await host.ok(['find', releases, '!', '-user', 'root', '-o', '-perm', '/022'])).toBe('');
});
