/**
 * A host of 0.8.0 stores an image with a layer, takes this build with apt, and returns. last-release.test.ts has the
 * rollbacks, the move and the restore. Each test continues from the one before.
 */
import { copyFileSync, existsSync, mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, inject, it } from 'vitest';
import { layerEntriesMin } from '../../src/release/choose-layers.ts';
import { createUsers, listImageFiles, sql, writeImageShop } from '../support/image-shop.ts';
import { patience } from '../support/patience.ts';
import { waitFor } from '../support/wait.ts';
import { packageOf } from '../versions/support/build.ts';
import { releaseNamed } from '../versions/support/select-releases.ts';
import { initCluster, installedOn, state, update, waitUntilHealthy } from './support/cluster.ts';
import { expectNoFailure, fetchFrom, localSite, type Site } from './support/domains.ts';
import { type Fleet, startFleet } from './support/fleet.ts';
import type { Host } from './support/host.ts';
import { layersOn } from './support/layers.ts';
import { networkPackages } from './support/network-images.ts';
import { architecture } from './support/packages.ts';
import { change, deploy, expectCommitted, type Result, waitForState } from './support/services.ts';

let fleet: Fleet;
let host: Host;
let site: Site;
let olderDaemon: string;
let storedByOlder: { files: string; layers: string[] };

const install = (file: string): Promise<string> =>
  host.ok(['apt-get', 'install', '-qq', '-y', '--allow-downgrades', file]);
const run = async (script: string): Promise<string> =>
  (await host.ok(['claudecluster', 'run', 'shop', '--', 'sh', '-ec', script])).trim();
const underRequests = (work: () => Promise<unknown>): Promise<unknown> =>
  expectNoFailure(fleet, { hosts: [host], tls: site, perSecond: 10, files: ['/'] }, work);
const rollBackTo = async (version: string): Promise<void> =>
  expectCommitted(await change(host, 'rollback', 'shop', version));

function deployShop(version: string, migration = createUsers, fields = {}): Promise<Result> {
  const dir = `/root/shop-${version}`;
  mkdirSync(join(host.root, dir));
  const manifest = { domain: 'shop.test', ...fields };
  writeImageShop(join(host.root, dir), { version, migration, manifest, systemFiles: layerEntriesMin });
  return deploy(host, { name: 'shop', version, dir });
}

async function updateTo(source: string): Promise<void> {
  const { outcome, ran } = await update(host, '', source, '--accept-downtime');
  expect(outcome, ran.stdout.slice(-2_000) + ran.stderr).toBe('committed');
}

/** Expects the site, the data, every file of the image, and the layer of 0.8.0. Only 2.0.0 lacks the write bits. */
async function expectWhole(version: string): Promise<void> {
  const answers = async (): Promise<boolean> => (await fetchFrom(host, site)) === 'hello';
  await waitFor('the site', answers, { timeoutMs: 90_000, everyMs: 500 });
  await waitForState(host, 'shop', 'healthy');
  expect(await run(`echo $EDITION files/* $(${sql('SELECT name FROM users')})`)).toBe(
    `edition-${version} files/photo ann`,
  );
  const writable = storedByOlder.files.replace(/^555,/gm, '755,').replace(/^444,/gm, '644,');
  expect(await run(listImageFiles)).toBe(version === '2.0.0' ? storedByOlder.files : writable);
  expect(layersOn(host, 'shop')).toEqual(expect.arrayContaining(storedByOlder.layers));
  expect(readdirSync(state(host, 'services/shop/dist/_image/usr')), 'the mount point of the layer').toEqual([]);
  await host.ok(['systemctl', 'start', 'claudecluster-verify@shop.service']);
  expect(existsSync(state(host, 'services/shop/data/damaged.json'))).toBe(false);
}

beforeAll(async () => {
  const older = await packageOf(releaseNamed('0.8.0-5ce70289'), architecture());
  fleet = await startFleet(1, {
    packages: inject('packages'),
    also: networkPackages,
    privateNetworks: true,
  });
  host = fleet.hosts[0] as Host;
  copyFileSync(older, join(host.root, 'opt/older.deb'));
  await install('/opt/older.deb');
  await host.ok(['tee', '/etc/claudecluster/defaults.yaml'], { input: 'heartbeatMs: 1000\n' });
  await initCluster(host);
  await waitUntilHealthy(host, 1);
  olderDaemon = installedOn(host);
  expectCommitted(await deployShop('2.0.0'));
  site = await localSite(host, 'shop.test');
  await run(`touch files/photo; ${sql("INSERT INTO users (name) VALUES ('ann')")}`);
  storedByOlder = { files: await run(listImageFiles), layers: layersOn(host, 'shop') };
  expect(storedByOlder.files).toContain(`/usr/share/shop/${layerEntriesMin - 1}\n`);
  expect(storedByOlder.layers).toHaveLength(1);
  await expectWhole('2.0.0');
}, 600_000 * patience);

afterAll(() => fleet?.stop());

it('the image keeps serving through the upgrade, and a rehearsal judges the queries that it sent before', async () => {
  await underRequests(async () => {
    await install('/packages/this.deb');
    await updateTo('--installed');
  });
  expect(await deployShop('2.1.0', sql('ALTER TABLE users DROP name'))).toMatchObject({
    code: 3,
    text: expect.stringContaining('breaks the running release 2.0.0, judged by its queries'),
  });
  await expectWhole('2.0.0');
});

it('the releases of this build have write bits, and share one new layer, also with `image.port`', async () => {
  expectCommitted(await deployShop('3.0.0'));
  await expectWhole('3.0.0');
  expectCommitted(await deployShop('4.0.0', createUsers, { image: { archive: 'shop.tar', port: 80 } }));
  await expectWhole('4.0.0');
  expect(layersOn(host, 'shop')).toHaveLength(2);
});

it('0.8.0 keeps the layers after the return, and boots the image that this build has stored', async () => {
  // The return is refused while `image.port` is in use.
  await rollBackTo('2.0.0');
  await underRequests(async () => {
    await updateTo(olderDaemon);
    await install('/opt/older.deb');
    await rollBackTo('3.0.0');
  });
  await host.ok(['sync']);
  await host.cutPower();
  await host.boot();
  await expectWhole('3.0.0');
  expect(layersOn(host, 'shop')).toHaveLength(2);
});
