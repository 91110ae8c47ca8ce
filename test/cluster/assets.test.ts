/** A tab that was opened before a deployment still gets its scripts. The application itself serves none. */

import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { get } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { WebHost } from '../../scripts/lib/web-client.ts';
import { readBootId } from '../../src/base/boot.ts';
import { readLiveShare } from '../../src/guard/service/slots/slots.ts';
import { assetsRoot, keepsAssets, readKeptAssets } from '../../src/services/assets.ts';
import { scanProcesses } from '../../src/services/process-tracking.ts';
import { supervisorPaths } from '../../src/supervisor/services/layout.ts';
import { type Application, application, type Client, clientOf, eventually } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { hostsOfDomain } from '../support/domains.ts';

let cluster: DevCluster;
let client: Client;
let host: WebHost;
beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1 });
  client = clientOf(cluster);
});
afterAll(() => cluster?.stop());

const paths = () => supervisorPaths(join(cluster.dir, 'n1'));
const servers = (): number[] => scanProcesses().flatMap(({ mark, pid }) => (mark === paths().assetsMark ? pid : []));
const scriptOf = (major: number): string => `/assets/cart-4f9a1c0${major}.js`;

function release(major: number): Application {
  const assets = { '/assets': 'public/assets' };
  const app = application('node', `${major}.0.0`, {
    manifest: { name: 'shop', port: undefined, domain: 'shop.localhost', assets, writable: ['public'] },
  });
  mkdirSync(join(app.path, 'public/assets'), { recursive: true });
  for (const path of [scriptOf(major), '/assets/plain.js']) writeFileSync(join(app.path, 'public', path), `v${major}`);
  return app;
}

/** The body, or the status if it is not 200. */
const load = (path: string): Promise<unknown> =>
  new Promise((resolve, reject) => {
    get(host.url + path, { agent: host.agent }, (response) =>
      resolve(text(response).then((body) => (response.statusCode === 200 ? body : response.statusCode))),
    ).on('error', reject);
  });
const loadAll = (...majors: number[]) => Promise.all(['/assets/plain.js', ...majors.map(scriptOf)].map(load));

it('the scripts of the previous release are still served after a deployment', async () => {
  for (const major of [1, 2]) await client.deploy(release(major));
  [host] = (await hostsOfDomain(cluster, 'shop.localhost')) as [WebHost];
  expect(await loadAll(1, 2)).toEqual(['v2', 'v1', 'v2']);
});

it('a rollback restores the assets without a hash, and keeps the newer scripts', async () => {
  await client.run(['rollback', 'shop', '--yes']);
  expect(await loadAll(1, 2)).toEqual(['v1', 'v1', 'v2']);
});

it("the scripts of both releases are served during a canary's share", async () => {
  const id = (await client.deploy(release(3), 0, ['--canary-share', '1%', '--detach'])).updateId ?? '';
  const instance = { base: join(paths().services, 'shop'), bootId: readBootId() };
  await eventually('the share', () => readLiveShare(instance) !== null);
  const major = /(\d)\.0\.0/.exec(String(await load('/')))?.[1];
  expect(await loadAll(1, 3)).toEqual([`v${major}`, 'v1', 'v3']);
  for (const command of ['resume', 'watch']) await client.run(['updates', command, id]);
});

it('assets outlive their pruned release', async () => {
  const { services } = paths();
  const oldest = readKeptAssets(assetsRoot(services), 'shop').at(-1)?.release ?? expect.unreachable();
  for (let major = 4; existsSync(join(services, 'shop/releases', oldest)); major++) await client.deploy(release(major));
  expect((await loadAll(1, 2)).slice(1)).toEqual(['v1', 'v2']);
}, 300_000);

it('maintenance covers assets', async () => {
  await client.run(['maintenance', 'on', 'shop']);
  await eventually('the maintenance page', async () => (await load(scriptOf(1))) === 503);
  await client.run(['maintenance', 'off', 'shop']);
  await eventually('the script', async () => (await load(scriptOf(1))) === 'v1');
});

it('a killed assets server starts again', async () => {
  const [pid = Number.NaN] = servers();
  process.kill(pid, 'SIGKILL');
  await eventually('another server', () => servers().some((one) => one !== pid));
  await eventually('the script', async () => (await load(scriptOf(1))) === 'v1');
});

it('the assets and their server go with the service', async () => {
  await client.run(['services', 'remove', 'shop', '--yes']);
  await eventually('their removal', () => !keepsAssets(assetsRoot(paths().services)) && servers().length === 0);
});
