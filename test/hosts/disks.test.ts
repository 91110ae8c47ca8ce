/** Root's part in watching disks. conditions.test.ts has the notifications. Each test continues from the one before. */
import { existsSync } from 'node:fs';
import { beforeAll, expect, it } from 'vitest';
import type { Condition } from '../../src/ports/conditions.ts';
import { waitFor } from '../support/wait.ts';
import { state, useHosts } from './support/cluster.ts';
import { withSsh } from './support/laptop.ts';
import { deployGood } from './support/services.ts';

const { at } = useHosts(1, { diskMiB: 1_500, also: withSsh });
const shell = (script: string): Promise<string> => at(0).ok(['sh', '-ec', script]);
const base = '/var/lib/claudecluster';
const uploads = '/var/lib/private/claudecluster-services/shop/my uploads';
const hasCache = (): boolean => existsSync(state(at(0), 'services/shop/builds/cache'));
const patiently = { timeoutMs: 90_000, everyMs: 1_000 };

async function lowDisks(): Promise<string> {
  const conditions: Condition[] = JSON.parse(await shell('claudecluster status --json')).conditions;
  return conditions
    .flatMap(({ code, values }) => (code === 'node.disk-low' ? `${values.path} ${values.lacks}` : []))
    .sort()
    .join();
}

beforeAll(async () => {
  await deployGood(at(0), {
    manifest: {
      data: ['files'],
      runtime: 'none',
      build: 'mkdir -p "$XDG_CACHE_HOME"; head -c 60M /dev/zero > "$XDG_CACHE_HOME/file"',
    },
  });
  await waitFor('the cache', hasCache, patiently);
});

it('root measures a host only on request', async () => {
  await shell('claudecluster status');
  expect(await shell('systemctl show --value -p ActiveState claudecluster-disks.service')).toContain('inactive');
  expect(await shell('claudecluster status --disk')).toMatch(/build caches +6\d\.\d MB/);
});

it('a build cache gives way on a low disk, so no warning is needed', async () => {
  await shell(`fallocate -l $(($(df -m --output=avail ${base} | tail -1) - 280))M ${base}/filler`);
  await waitFor('the cache to go', () => !hasCache(), patiently);
  expect(await lowDisks()).toBe('');
  await shell(`rm ${base}/filler`);
});

it("a mount in a service's data and a local repository are watched", async () => {
  await shell(`mkdir /mnt/backups; mount -t tmpfs -o size=100M,mode=755 backups /mnt/backups
    cd /root; claudecluster snapshots setup shop --repository /mnt/backups/shop --restore-file shop.restore
    fallocate -l 85M /mnt/backups/filler
    mkdir '${uploads}'; mount -t tmpfs -o size=10M,nr_inodes=100 uploads '${uploads}'
    cd '${uploads}'; touch $(seq 85)`);
  await waitFor('both', async () => (await lowDisks()) === `/mnt/backups bytes,${uploads} inodes`, patiently);
  const shown = await shell('claudecluster status --disk');
  expect(shown).toMatch(/data of shop +0 B +86\n/);
  expect(shown).toContain('snapshots of shop');
  await shell(`rm /mnt/backups/filler '${uploads}'/*`);
  await waitFor('their end', async () => (await lowDisks()) === '', patiently);
});

it('status --disk works on a full disk that has stopped the store', async () => {
  await shell(`systemctl stop claudecluster-disks.service
    kill -STOP $(pgrep -x etcd)
    cat /dev/zero > ${base}/filler || true`);
  const { code, stdout, stderr } = await at(0).run(['claudecluster', 'status', '--disk']);
  expect(stdout, stderr).toMatch(/ 0 B of 1\.6 GB free.*releases/s);
  expect(code).not.toBe(0);
});
