/** A host with the package of an earlier release is upgraded, deploys a service, and returns to that release. */
import { copyFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, inject, it, onTestFinished } from 'vitest';
import { patience } from '../support/patience.ts';
import { waitFor } from '../support/wait.ts';
import { packageOf } from '../versions/support/build.ts';
import { expectDataRoundTrip } from '../versions/support/data-round-trip.ts';
import { releaseNamed } from '../versions/support/select-releases.ts';
import { initCluster, installedOn, journal, property, update, waitUntilHealthy } from './support/cluster.ts';
import { behindProxy, localSite, waitForSite } from './support/domains.ts';
import { startFleet } from './support/fleet.ts';
import type { Host, Ran } from './support/host.ts';
import {
  type App,
  answerOf,
  change,
  dataOf,
  deploy,
  deployGood,
  deployWords,
  expectCommitted,
  greetingOf,
  resultOf,
  setSecret,
  unitOf,
  waitForAnswer,
  waitForState,
  writeApp,
} from './support/services.ts';

const thisArchive = '/packages/this-release.tar.gz';

async function hostOfOlderPackage(name: string, also: string[] = []): Promise<Host> {
  const fleet = await startFleet(1, { packages: inject('packages'), also });
  onTestFinished(() => fleet.stop());
  const host = fleet.hosts[0] as Host;
  const arch = (await host.ok(['dpkg', '--print-architecture'])).trim();
  copyFileSync(await packageOf(releaseNamed(name), arch), join(host.root, 'opt/older.deb'));
  await host.ok(['apt-get', 'install', '-qq', '-y', '/opt/older.deb']);
  await host.ok(['tee', '/etc/claudecluster/defaults.yaml'], { input: 'heartbeatMs: 1000\n' });
  await initCluster(host);
  await waitUntilHealthy(host, 1);
  await host.ok(['cp', '-a', '/usr/lib/claudecluster/release', '/root/older']);
  return host;
}

async function updateTo(host: Host, source: string): Promise<void> {
  const { outcome, ran } = await update(host, '', source, '--accept-downtime');
  expect(outcome, ran.stdout.slice(-2_000) + ran.stderr + (await journal(host))).toBe('committed');
  await waitUntilHealthy(host, 1);
}

/** Deploys with the command line of this build, whatever the package is. */
const deployWithThisBuild = (host: Host, app: App, ...flags: string[]): Promise<Ran> =>
  host.run([
    '/usr/lib/claudecluster/node',
    '/packages/scratch/release/index.js',
    ...deployWords(app),
    '--yes',
    ...flags,
  ]);

const formatOn = async (host: Host): Promise<number> =>
  JSON.parse(await host.ok(['cat', '/var/lib/claudecluster/services/shop/dist/.claudecluster/service.json'])).v;

it('a host with the package of 5aa8a9fa runs format 1 until it is upgraded, and returns to that release with its service', {
  timeout: 600_000 * patience,
}, async () => {
  const host = await hostOfOlderPackage('0.4.0-5aa8a9fa');
  const older = installedOn(host);
  const manifest = { data: ['uploads'], requires: ['TOKEN'] };
  const first = "fs.appendFileSync('uploads/starts', process.env.TOKEN + ' ');";
  expectCommitted(await setSecret(host, 'shop', 'TOKEN', 'hunter2'));
  const packedByOlder = await deployGood(host, { manifest, first });

  await updateTo(host, thisArchive);
  const needsFormat2 = writeApp(host, { manifest: { ...manifest, stopSignal: 'SIGINT' }, first });
  const refused = await deployWithThisBuild(host, needsFormat2);
  expect([refused.code, refused.stderr]).toEqual([3, expect.stringMatching(/stopSignal.*package.* on host1/s)]);
  expectCommitted(resultOf(await deployWithThisBuild(host, writeApp(host, { manifest, first }), '--json')));
  expect(await formatOn(host)).toBe(1);

  await host.ok(['dpkg', '--install', '--force-confold', '/packages/this.deb']);
  const isAccepted = async (): Promise<boolean> =>
    (await deployWithThisBuild(host, needsFormat2, '--dry-run')).code === 0;
  await waitFor('the new package to be reported', isAccepted, { timeoutMs: 60_000, everyMs: 500 });
  expectCommitted(await deploy(host, needsFormat2));
  expect(await formatOn(host)).toBe(2);
  const { ran } = await update(host, '', '/root/older', '--accept-downtime');
  expect([ran.code, ran.stdout]).toEqual([3, expect.stringContaining('the service shop')]);

  expectCommitted(await change(host, 'rollback', 'shop', packedByOlder.version));
  await updateTo(host, '/root/older');
  expect([installedOn(host), await answerOf(host)]).toEqual([older, greetingOf(packedByOlder)]);
  await deployGood(host, { manifest, first });
  expect(await formatOn(host)).toBe(1);
  expect(readFileSync(dataOf(host, 'shop', '.claudecluster-data/uploads/starts'), 'utf8')).toBe('hunter2 '.repeat(5));
});

it('a host with the package of 0.5.0 deploys its site with each pair of release and package, and `smoke` needs both new', {
  timeout: 600_000 * patience,
}, async () => {
  const host = await hostOfOlderPackage('0.5.0-0c338abc', ['haproxy']);
  const shop = (more = {}) => behindProxy('shop.test', { manifest: { data: ['uploads'], overlap: true, ...more } });
  const deploySite = async (more = {}): Promise<void> => {
    const app = await deployGood(host, shop(more));
    await waitForSite(host, await localSite(host, 'shop.test'), app);
  };
  await deploySite();
  await updateTo(host, thisArchive);
  await deploySite();
  const withSmoke = writeApp(host, shop({ smoke: ['/'] }));
  const refused = await deployWithThisBuild(host, withSmoke);
  expect([refused.code, refused.stderr]).toEqual([3, expect.stringMatching(/`smoke`.*package.* on host1/s)]);

  await host.ok(['dpkg', '--install', '--force-confold', '/packages/this.deb']);
  const isAccepted = async (): Promise<boolean> => (await deployWithThisBuild(host, withSmoke, '--dry-run')).code === 0;
  await waitFor('the new package to be reported', isAccepted, { timeoutMs: 60_000, everyMs: 500 });
  await deploySite({ smoke: ['/'] });
  const { ran } = await update(host, '', '/root/older');
  expect([ran.code, ran.stdout]).toEqual([3, expect.stringContaining('with `smoke`')]);

  expectCommitted(await change(host, 'rollback', 'shop'));
  await updateTo(host, '/root/older');
  await deploySite();
  await deploySite({ overlap: false });
});

it('a database, its snapshots and its restores survive an upgrade from the package of 0.6.0 and the return', {
  timeout: 900_000 * patience,
}, async () => {
  const host = await hostOfOlderPackage('0.6.0-5dbb63d5', ['postgresql', 'restic']);
  const releases = { old: '/root/older', new: '/packages/scratch/release' };
  await expectDataRoundTrip({
    dir: '/var/backups',
    cli: (whose, words) =>
      host.ok(['/usr/lib/claudecluster/node', `${releases[whose]}/index.js`, ...words], { timeoutMs: 200_000 }),
    project: (manifest) => deployWords(writeApp(host, { manifest })),
    update: (to) => updateTo(host, to === 'new' ? thisArchive : releases.old),
    async replaceHost(by) {
      await host.ok(['dpkg', '--install', '--force-confold', by === 'old' ? '/opt/older.deb' : '/packages/this.deb']);
      await host.reboot();
      await waitUntilHealthy(host, 1);
      await waitForState(host, 'shop', 'healthy');
    },
  });
});

it('a service survives a return to 8e8ad94, and is managed again after the next update', {
  timeout: 600_000 * patience,
}, async () => {
  const host = await hostOfOlderPackage('0.4.0-8e8ad94');
  const older = installedOn(host);
  const app = writeApp(host);
  const expectRefusal = async (reason: RegExp): Promise<void> => {
    const { code, stdout, stderr } = await deployWithThisBuild(host, app);
    expect([code, stdout + stderr]).toEqual([3, expect.stringMatching(reason)]);
  };
  const needsUpdate = /host1 runs a release .* does not support services.*claudecluster update/s;

  await expectRefusal(needsUpdate);
  await updateTo(host, thisArchive);
  await expectRefusal(/host1 is too old.*claudecluster setup/s);
  await host.ok(['dpkg', '--install', '--force-confold', '/packages/this.deb']);
  expectCommitted(await deploy(host, app, '--format', '1'));
  const pid = (): Promise<string> => property(host, unitOf('shop'), 'MainPID');
  const first = await pid();

  await updateTo(host, '/root/older');
  expect([installedOn(host), await pid(), await answerOf(host)]).toEqual([older, first, greetingOf(app)]);
  await expectRefusal(needsUpdate);
  await host.reboot();
  await waitForAnswer(host, app);
  await waitUntilHealthy(host, 1);
  const second = await pid();

  await updateTo(host, '--installed');
  expect((await waitForState(host, 'shop', 'healthy')).release?.version).toBe(app.version);
  expect(await pid()).toBe(second);
  const next = await deployGood(host);
  expect(await answerOf(host)).toBe(greetingOf(next));
});
