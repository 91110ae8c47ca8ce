/** An installed host keeps a service with its files. Each test continues from the one before. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { busyboxImage, withoutOverlayNote, writeImage } from '../support/images.ts';
import { patience } from '../support/patience.ts';
import { useHosts } from './support/cluster.ts';
import { networkPackages } from './support/network-images.ts';

const { at } = useHosts(1, { also: networkPackages, plainDisk: true, privateNetworks: true });
const timeout = 400_000 * patience;
const data = '/var/lib/private/claudecluster-services/wiki/.claudecluster-data';

const sh = (script: string): Promise<string> => at(0).ok(['sh', '-ec', script], { timeoutMs: timeout });
async function attempt(script: string): Promise<string> {
  const { stdout } = await at(0).run(['sh', '-c', `${script} 2>&1`], { timeoutMs: timeout });
  return withoutOverlayNote(stdout).replace(/\s+/g, ' ');
}
const inside = (script: string): Promise<string> => attempt(`claudecluster run wiki -- sh -ec '${script}'`);

/** Returns the output, and the exit code as its last word. */
function deploy(fields: object, flags = ''): Promise<string> {
  const manifest = { name: 'wiki', image: { archive: 'image.tar' }, run: 'sleep 100000', soak: '0s', ...fields };
  writeFileSync(join(at(0).root, 'root/wiki/claudecluster.yaml'), JSON.stringify(manifest));
  return attempt(`claudecluster deploy /root/wiki --yes ${flags} 2>&1; echo $?`);
}
const succeeded = / 0 $/;

it('a directory keeps its files under another spelling, in a new parent, and in a rollback', { timeout }, async () => {
  const dir = join(at(0).root, 'root/wiki');
  mkdirSync(dir);
  const files = { 'app/var/settings': 'default\n' };
  writeImage(join(dir, 'image.tar'), busyboxImage(files, { Cmd: ['sleep', '100000'], WorkingDir: '/app' }));
  expect(await deploy({ data: ['var/db', 'unused'] })).toMatch(succeeded);
  await inside('echo 1 >> var/db/rows');
  expect(await deploy({ data: ['/app/var/db'] })).toMatch(succeeded);
  await inside('echo 2 >> var/db/rows');
  expect(await deploy({ data: ['/app/var'] })).toMatch(succeeded);
  expect(await inside('echo 3 >> var/db/rows; cat var/db/rows var/settings')).toBe('1 2 3 default ');
  await sh('claudecluster rollback wiki --yes');
  expect(await inside('cat var/db/rows')).toBe('1 2 3 ');
});

it('a deployment that leaves files behind is refused, also through HOME', { timeout }, async () => {
  expect(await deploy({ data: ['media'] })).toMatch(
    /its files in \/app\/var\/db on host1 (?!\(host1).*--accept-empty-data.* 3 $/,
  );
  const home = { data: ['/app/var/db'], env: { HOME: '/tmp' } };
  expect(await deploy(home, '--dry-run')).toMatch(succeeded);
  await inside('echo key > ~/.key');
  expect(await deploy(home)).toMatch(/HOME changes.* 3 $/);
  expect(await deploy(home, '--accept-empty-data')).toMatch(succeeded);
});

it('outdated files below the mount point of a unit are neither served nor saved to', { timeout }, async () => {
  const mount = (path: string, source: string): string => `cp -a ${path} ${source}
    unit=$(systemd-escape -p --suffix=mount ${path})
    printf '[Mount]\\nWhat=${source}\\nWhere=${path}\\nOptions=bind\\n' > "/etc/systemd/system/$unit"
    systemctl daemon-reload; systemctl start "$unit"`;
  await sh(`claudecluster snapshots setup wiki --repository /mnt/disk/wiki --restore-file /root/wiki.restore --yes
    claudecluster stop wiki --yes
    ${mount(data, '/srv/data-volume')}
    ${mount('/mnt/disk', '/srv/backup-volume')}
    claudecluster start wiki --yes
    claudecluster run wiki -- sh -c 'echo 4 >> var/db/rows'
    claudecluster snapshots save wiki
    systemctl stop /mnt/disk`);
  expect(await attempt('claudecluster snapshots save wiki')).toContain('/mnt/disk is not mounted');

  await sh(`claudecluster stop wiki --yes; systemctl stop ${data}`);
  expect(await attempt('claudecluster start wiki --yes')).toContain(`the volume of ${data} is not mounted`);
  await sh(`systemctl start ${data} /mnt/disk; claudecluster start wiki --yes; claudecluster snapshots save wiki`);
  expect(await inside('cat var/db/rows')).toBe('1 2 3 4 ');
});
