/** The overlays of an image on an installed host. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, statfsSync } from 'node:fs';
import { basename, join } from 'node:path';
import { beforeAll, expect, it } from 'vitest';
import { createNotes, handleOtherWrites, keepForgottenData, type OverlayStage } from '../support/overlay-data.ts';
import { tempDir } from '../support/temp.ts';
import { initCluster, useHosts, waitUntilHealthy } from './support/cluster.ts';
import { networkPackages } from './support/network-images.ts';
import { recoverAfterFailures } from './support/services.ts';

const { hosts, at } = useHosts(1, { voters: 0, also: networkPackages, plainDisk: true, privateNetworks: true });
recoverAfterFailures(hosts);

beforeAll(async () => {
  await initCluster(at(0));
  await waitUntilHealthy(at(0), 1);
}, 400_000);

const stage: OverlayStage = {
  async cli(args, code, input = '') {
    const result = await at(0).run(['claudecluster', ...args], { input, timeoutMs: 200_000 });
    expect(result.code, `${args.join(' ')}\n${result.stdout}${result.stderr}`).toBe(code);
    return result;
  },
  createProject() {
    const dir = mkdtempSync(join(at(0).root, 'root/notes-'));
    return { dir, path: `/root/${basename(dir)}` };
  },
};

const store = '/var/lib/claudecluster/services/.overlays';
const shell = (script: string): Promise<string> => at(0).ok(['sh', '-ec', script]);
const patiently = { timeout: 120_000, interval: 1_000 };

it('a process keeps its overlay but no pid file through a crash and a power cut, and its check sees it', {
  timeout: 600_000,
}, async () => {
  const { deploy, inside, both } = createNotes(stage, 'board');
  const health = { exec: ['grep', '-q', 'rendered', '/app/index.html'] };
  await deploy('1.0.0', { health, env: { LOCKS: 'yes' }, processes: { worker: { run: 'obey worker', health } } });
  expect(await inside('1.0.0', 'awk \'$2 == "/" { print $3 }\' /proc/mounts; echo 1 > store/note; sync')).toBe(
    'overlay\n',
  );

  await shell("systemctl kill --signal=KILL 'claudecluster-process-web.*@board.service'");
  await expect.poll(() => inside('1.0.0', 'cat /var/starts store/note'), patiently).toBe('start\nstart\n1\n');
  await at(0).cutPower();
  await at(0).boot();
  await waitUntilHealthy(at(0), 1);
  await expect.poll(() => inside('1.0.0', 'cat /var/starts store/note'), patiently).toBe('start\nstart\nstart\n1\n');
  expect(await shell('cat /var/lib/claudecluster/services/board/dist/_image/app/index.html')).toBe('template\n');

  // The overlay with data outlasts its release, and that of the worker does not.
  await both(['services', 'remove', 'board', '--keep-data', '--yes']);
  await expect.poll(() => shell(`ls ${store}/board | sed s/.*_//`), patiently).toBe('web\n');
  expect(await deploy('2.0.0', {}, { code: 3 })).toContain('`data: [store]`');
  await deploy('2.0.0', { data: ['store'] });
  expect(await inside('2.0.0', 'cat store/note')).toBe('1\n');
  await both(['services', 'remove', 'board', '--yes']);
  await expect
    .poll(() => shell(`ls ${store}; grep -c claudecluster-overlays /proc/1/mounts || true`), patiently)
    .toBe('0\n');
});

it('a rehearsal writes to fresh overlays, which it leaves nowhere', { timeout: 600_000 }, async () => {
  const { deploy, both } = createNotes(stage, 'ledger');
  await deploy('1.0.0', { data: ['store'] });
  const isOverlay = `[ "$(awk '$2 == "/" { print $3 }' /proc/mounts)" = overlay ]`;
  const fields = { data: ['store'], rehearse: true, releaseCommand: ['sh', '-ec', isOverlay] };
  expect(await deploy('1.1.0', fields)).toContain('Rehearsed on a copy');
  expect(await shell(`ls ${store}/ledger /run/claudecluster-overlays/ledger`)).not.toMatch(/run\+|copy-/);
  await both(['services', 'remove', 'ledger', '--yes']);
});

it('an image without a `data` line loses nothing', { timeout: 900_000 }, () => keepForgottenData(stage));

it('late writes, false alarms and the files of a job each have a way out', { timeout: 900_000 }, () =>
  handleOtherWrites(stage),
);

it("an overlay cannot use root's reserve, and a purge keeps it", { timeout: 600_000 }, async () => {
  const disk = join(tempDir('small-disk'), 'disk');
  execFileSync('mke2fs', ['-q', '-t', 'ext4', '-m', '25', disk, '32M']);
  const point = join(at(0).root, store, 'album');
  mkdirSync(point, { recursive: true });
  await at(0).cutPower();
  execFileSync('mount', ['-o', 'loop', disk, point]);
  await at(0).boot();
  await waitUntilHealthy(at(0), 1);
  const { deploy, inside } = createNotes(stage, 'album');
  await deploy('1.0.0');
  expect(await inside('1.0.0', 'cat /dev/zero > store/photo || true')).toContain('No space left');
  expect(statfsSync(point).bfree * statfsSync(point).bsize).toBeGreaterThan(7 * 2 ** 20);

  await at(0).cutPower();
  execFileSync('umount', [point]);
  await at(0).boot();
  await shell("systemctl stop 'claudecluster-service@*' 'claudecluster-process-*'");
  expect(await at(0).ok(['apt-get', 'purge', '-qq', '-y', 'claudecluster'])).toContain('kept the files that images');
  expect(await shell('ls /var/lib/private/claudecluster-overlays.*/services')).toContain('album');
});
