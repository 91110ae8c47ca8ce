/** A host moves between 0.7.0, which knows no layers, and this build. Each test continues from the one before. */
import { copyFileSync, existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, inject, it } from 'vitest';
import type { Project } from '../apps/support/project.ts';
import { patience } from '../support/patience.ts';
import { waitFor } from '../support/wait.ts';
import { packageOf } from '../versions/support/build.ts';
import { releaseNamed } from '../versions/support/select-releases.ts';
import { initCluster, installedOn, state, statusOf, update, waitUntilHealthy } from './support/cluster.ts';
import { expectNoFailure, localSite, type Site, waitForSite } from './support/domains.ts';
import { type Fleet, startFleet } from './support/fleet.ts';
import type { Host } from './support/host.ts';
import { withSsh } from './support/laptop.ts';
import { createFlows, expectSameView, formOf, layersOn, releaseOn, viewOfFlows, writeFlows } from './support/layers.ts';
import { architecture } from './support/packages.ts';
import { type App, change, deploy, expectCommitted } from './support/services.ts';

const installOlder = ['apt-get', 'install', '-qq', '-y', '--allow-downgrades', '/opt/older.deb'];
const installThis = ['apt-get', 'install', '-qq', '-y', '/packages/this.deb'];

let fleet: Fleet;
let host: Host;
let project: Project;
let site: Site;
let olderDaemon: string;
let running: App;

beforeAll(async () => {
  const older = await packageOf(releaseNamed('0.7.0-560a35c7'), architecture());
  project = await createFlows();
  fleet = await startFleet(1, { packages: inject('packages'), also: withSsh, diskMiB: 1_200 });
  host = fleet.hosts[0] as Host;
  copyFileSync(older, join(host.root, 'opt/older.deb'));
  await host.ok(installOlder);
  await host.ok(['tee', '/etc/claudecluster/defaults.yaml'], { input: 'heartbeatMs: 1000\nprobationMs: 2000\n' });
  await initCluster(host);
  await waitUntilHealthy(host, 1);
  olderDaemon = installedOn(host);
}, 600_000 * patience);

afterAll(() => fleet?.stop());

const brokenFlows = (): App => writeFlows(project, '1.1.0', { run: 'node --eval process.exitCode=1' });

const underRequests = (work: () => Promise<unknown>): Promise<unknown> =>
  expectNoFailure(fleet, { hosts: [host], tls: site, perSecond: 10, files: ['/'] }, work);

/** Returns how the host has stored the release. */
async function deployFlows(version: string): Promise<string> {
  running = writeFlows(project, version);
  expectCommitted(await deploy(host, running));
  return formOf(host, 'flows');
}

async function updateTo(source: string): Promise<void> {
  const { outcome, ran } = await update(host, '', source, '--accept-downtime');
  expect(outcome, ran.stdout.slice(-2_000) + ran.stderr).toBe('committed');
  await waitFor('the end of the probation', () => !existsSync(state(host, 'probation.json')), { timeoutMs: 60_000 });
}

async function expectNoDamage(): Promise<void> {
  await host.ok(['systemctl', 'start', 'claudecluster-verify@flows.service']);
  expect(existsSync(state(host, 'services/flows/data/damaged.json'))).toBe(false);
}

/** Leaves enough for etcd, and too little for flattening. */
async function withFullDisk(work: () => Promise<void>): Promise<void> {
  const fill = 'cd /var/lib/claudecluster; fallocate -l $(($(df -B1 --output=avail . | tail -1) - 8000000)) filler';
  await host.ok(['systemctl', 'start', 'claudecluster-sweep']);
  await host.ok(['sh', '-ec', fill]);
  await work().finally(() => rmSync(state(host, 'filler')));
}

it('a host uses layers only with the new package and daemon, and a release that 0.7.0 blocked stays blocked', async () => {
  expect((await deploy(host, brokenFlows())).code).toBe(4);
  await host.ok(installThis);
  expect(await deployFlows('1.0.0')).toBe('flat');
  site = await localSite(host, 'flows.test');
  await updateTo('--installed');
  expect(await deployFlows('2.0.0')).toBe('layered');
  expect(await deploy(host, brokenFlows())).toMatchObject({
    code: 3,
    text: expect.stringMatching(/blocked|quarantined/),
  });
});

it('an update to 0.7.0 flattens the release under requests, and the application sees the same tree', async () => {
  const layered = await viewOfFlows(host);
  await underRequests(() => updateTo(olderDaemon));
  const journal = await host.ok(['journalctl', '--merge', '--output=cat']);
  expect(journal.slice(journal.indexOf('flattened release'))).toContain('Stopping claudecluster.service');
  expect(formOf(host, 'flows')).toBe('flat');
  await expectSameView(host, layered);
});

it('a full disk refuses the downgrade of the package, and the host keeps using layers', async () => {
  await updateTo('--installed');
  expect(await deployFlows('3.0.0')).toBe('layered');
  const installed = (): Promise<string> => host.ok(['dpkg-query', '--status', 'claudecluster']);
  const before = await installed();
  await withFullDisk(async () => {
    const { code, stdout, stderr } = await host.run(installOlder);
    expect([code, stdout + stderr]).toEqual([100, expect.stringContaining('releases of flows: the disk is full')]);
  });
  expect(await installed()).toBe(before);
  expect(await deployFlows('4.0.0')).toBe('layered');
});

it('a downgrade of the package flattens all kept releases under requests, and 0.7.0 rolls back and boots', async () => {
  const newest = releaseOn(host, 'flows');
  await underRequests(async () => {
    await host.ok(installOlder);
    expectCommitted(await change(host, 'rollback', 'flows'));
  });
  expect([formOf(host, 'flows', newest), formOf(host, 'flows')]).toEqual(['flat', 'flat']);
  await host.cutPower();
  await host.boot();
  await waitForSite(host, site, { ...running, version: '3.0.0' });
  expect(layersOn(host, 'flows')).toEqual([]);
  await expectNoDamage();
});

it('layers return with the new package, and outlast a boot', async () => {
  await host.ok(installThis);
  await waitUntilHealthy(host, 1);
  expect(await deployFlows('5.0.0')).toBe('layered');
  await host.cutPower();
  await host.boot();
  await waitForSite(host, site, running);
});

it('the removal of the package flattens too, because the next one may be older', async () => {
  await host.ok(['systemctl', 'stop', 'claudecluster', 'claudecluster-process-*@flows.service']);
  await host.ok(['apt-get', 'remove', '-qq', '-y', 'claudecluster']);
  expect(formOf(host, 'flows')).toBe('flat');
  await host.ok(installThis);
  await host.ok(['systemctl', 'enable', '--now', 'claudecluster']);
  await waitUntilHealthy(host, 1);
  await waitForSite(host, site, running);
  expect(await deployFlows('6.0.0')).toBe('layered');
});

it('the guard starts 0.7.0 for a damaged release despite a full disk, and root flattens once there is space', async () => {
  // etcd frees 64 MB when it stops.
  await host.ok(['systemctl', 'stop', 'claudecluster']);
  await withFullDisk(async () => {
    rmSync(state(host, 'dist/index.js'));
    await host.ok(['systemctl', 'start', 'claudecluster']);
    const isOlder = async (): Promise<boolean> => (await statusOf(host)).nodes[0]?.release?.buildHash === olderDaemon;
    await waitFor('the daemon of 0.7.0', isOlder, { timeoutMs: 60_000, everyMs: 1_000 });
    await waitForFlattening('the disk is full');
  });
  await underRequests(() => waitForFlattening(`flattened release ${releaseOn(host, 'flows').slice(0, 12)}`));
  expect(formOf(host, 'flows')).toBe('flat');
  await expectNoDamage();
});

async function waitForFlattening(line: string): Promise<void> {
  const isLogged = async (): Promise<boolean> =>
    (await host.ok(['journalctl', '--merge', '--unit=claudecluster-flatten'])).includes(line);
  await waitFor(`"${line}" in the journal`, isLogged, { timeoutMs: 60_000, everyMs: 1_000 });
}
