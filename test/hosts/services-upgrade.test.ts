/** A host of the last release without services is upgraded, deploys one, returns to that release, and comes back. */
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, inject, onTestFinished } from 'vitest';
import { patience } from '../support/patience.ts';
import { packageOf, type Release } from '../versions/support/build.ts';
import { allReleases } from '../versions/support/releases.ts';
import { initCluster, installedOn, journal, property, update, waitUntilHealthy } from './support/cluster.ts';
import { startFleet } from './support/fleet.ts';
import type { Host } from './support/host.ts';
import { longest } from './support/longer.ts';
import {
  answerOf,
  deploy,
  deployGood,
  deployWords,
  expectCommitted,
  greetingOf,
  unitOf,
  waitForAnswer,
  waitForState,
  writeApp,
} from './support/services.ts';

async function hostOfOlderPackage(): Promise<Host> {
  const fleet = await startFleet(1, { packages: inject('packages') });
  onTestFinished(() => fleet.stop());
  const host = fleet.hosts[0] as Host;
  const release = allReleases().find(({ name }) => name === '0.4.0-8e8ad94') as Release;
  const arch = (await host.ok(['dpkg', '--print-architecture'])).trim();
  copyFileSync(await packageOf(release, arch), join(host.root, 'opt/older.deb'));
  await host.ok(['apt-get', 'install', '-qq', '-y', '/opt/older.deb']);
  await host.ok(['tee', '/etc/claudecluster/defaults.yaml'], { input: 'heartbeatMs: 1000\n' });
  await initCluster(host);
  await waitUntilHealthy(host, 1);
  return host;
}

longest(
  'a service survives a return to 8e8ad94, and is managed again after the next update',
  { timeout: 600_000 * patience },
  async () => {
    const host = await hostOfOlderPackage();
    const older = installedOn(host);
    await host.ok(['cp', '-a', '/usr/lib/claudecluster/release', '/root/older']);
    const updateTo = async (source: string): Promise<void> => {
      const { outcome, ran } = await update(host, '', source, '--accept-downtime');
      expect(outcome, ran.stdout.slice(-2_000) + ran.stderr + (await journal(host))).toBe('committed');
      await waitUntilHealthy(host, 1);
    };
    const app = writeApp(host);
    const expectRefusal = async (reason: RegExp): Promise<void> => {
      const client = ['/usr/lib/claudecluster/node', '/packages/scratch/release/index.js'];
      const { code, stdout, stderr } = await host.run([...client, ...deployWords(app), '--yes']);
      expect([code, stdout + stderr]).toEqual([3, expect.stringMatching(reason)]);
    };
    const needsUpdate = /host1 runs a release .* does not support services.*claudecluster update/s;

    await expectRefusal(needsUpdate);
    await updateTo('/packages/good-1.tar.gz');
    await expectRefusal(/host1.*apt install/s);
    await host.ok(['dpkg', '--install', '--force-confold', '/packages/this.deb']);
    expectCommitted(await deploy(host, app));
    const pid = (): Promise<string> => property(host, unitOf('shop'), 'MainPID');
    const first = await pid();

    await updateTo('/root/older');
    expect([installedOn(host), await pid(), await answerOf(host)]).toEqual([older, first, greetingOf(app)]);
    await expectRefusal(needsUpdate);
    await host.reboot();
    await waitForAnswer(host, app);
    await waitUntilHealthy(host, 1);
    const second = await pid();

    await updateTo('--installed');
    expect((await waitForState(host, 'shop', 'healthy')).release?.version).toBe(app.version);
    expect(await pid()).toBe(second);
    const next = await deployGood(host);
    expect(await answerOf(host)).toBe(greetingOf(next));
  },
);
