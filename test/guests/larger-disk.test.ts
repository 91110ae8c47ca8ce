/** Follows docs/operating/larger-disk.md with a real second disk. The second test continues from the first. */
import { execFileSync } from 'node:child_process';
import { expect, it } from 'vitest';
import { readDocument } from '../support/manual.ts';
import { waitFor } from '../support/wait.ts';
import { failedUnits, slowly } from './support/observe.ts';
import { useGuest } from './support/user.ts';

const { guest, type, deploy, get } = useGuest('amd64', undefined, { also: ['apparmor'] }, 'attached');
const sh = (script: string): Promise<string> => guest().sh(script);

const states = '/var/lib/private/claudecluster-services';
const blocks = [...readDocument('docs/operating/larger-disk.md').matchAll(/^```sh\n(.*?)^```/gms)];
const [copy = '', change = '', cleanUp = '', mountLate = ''] = blocks.map(([, script]) => script);

const acknowledged: number[] = [];
let attempts = 0;

async function write(): Promise<boolean> {
  attempts += 1;
  const number = attempts;
  const isWritten = (await get(`/write/${number}`).catch(() => '')) === 'written';
  if (isWritten) acknowledged.push(number);
  return isWritten;
}

/** Writes before, during and after `work`. */
async function underWrites(work: () => Promise<unknown>): Promise<void> {
  await waitFor('a write', write, slowly);
  let isOver = false;
  const writeUntilOver = () => write().then(() => isOver);
  const writing = waitFor('the end of the work', writeUntilOver, { timeoutMs: 900_000, everyMs: 300 });
  await work().finally(() => (isOver = true));
  await writing;
  await waitFor('a write', write, slowly);
}

async function expectAllWrites(): Promise<void> {
  const files = await sh(`ls ${states}/shop/.claudecluster-data/uploads`);
  const rows = await sh(`psql -At -U app -h ${states}/shop/.claudecluster-postgres -c 'TABLE writes'`);
  for (const stored of [files, rows])
    expect(stored.split('\n').map(Number)).toEqual(expect.arrayContaining(acknowledged));
  console.log(`${acknowledged.length} of ${attempts} writes were acknowledged, and all are stored`);
}

const snapshots = (): Promise<string> => sh('ls /var/backups/shop/snapshots');

it('the guide moves the data to a second disk under writes, and loses none', async () => {
  expect(blocks).toHaveLength(4);
  await type(['setup', 'root@server', '--yes']);
  await deploy('1.0.0', { data: ['uploads'], database: 'postgres' });
  await sh(`psql -U app -h ${states}/shop/.claudecluster-postgres -c 'CREATE TABLE writes (number int)'`);
  await type(['snapshots', 'setup', 'shop', '--repository=/var/backups/shop', '--restore-file=../restore', '--yes']);
  await underWrites(async () => {
    // The guest has no e2fsprogs, so the first command runs outside, on the file behind its disk.
    const [format = '', ...rest] = copy.trim().split('\n');
    execFileSync('sh', ['-c', format.replace('/dev/sdb', guest().volume)]);
    await sh('udevadm trigger --settle /dev/vda');
    // The guide allows rsync's warning about vanished files.
    await sh(`${rest.join('\n')} || [ $? = 24 ]`);
    await waitFor('a write that the first copy lacks', write, slowly);
    await sh(change);
  });
  await sh(cleanUp);
  expect(await sh(`df --output=source ${states}/shop; ls /var/lib/private`)).toMatch(/vda\nclaudecluster-services$/);
  await expectAllWrites();
  await type(['snapshots', 'save', 'shop']);
  expect(await failedUnits(guest())).toBe('');
});

it('a boot without the disk starts and saves nothing, and the service returns with the disk', async () => {
  const { boot, whenDown, attachVolume } = guest();
  // A snapshot may be due.
  await sh("systemctl stop claudecluster 'claudecluster-snapshot@*' 'claudecluster-rounds@*'");
  const before = await snapshots();
  await sh('systemd-run --on-active=1 systemctl poweroff');
  await whenDown();
  await boot('detached');
  const status = () => sh('claudecluster status 2>&1 || true');
  await waitFor('the condition', async () => (await status()).includes(states), slowly);
  console.log(await status());
  expect(await write()).toBe(false);
  expect(await sh('! claudecluster snapshots save shop 2>&1')).toContain(states);
  expect(await snapshots()).toBe(before);
  expect(await sh(`find ${states} -name '.claudecluster-postgres*' -o -name uploads`)).toBe('');

  await attachVolume();
  await waitFor('the disk', () => sh('ls /dev/disk/by-label/cc-data'), slowly);
  const uptime = async (): Promise<number> => Number.parseFloat(await sh('cat /proc/uptime'));
  await sh(mountLate);
  const mountedAt = await uptime();
  await waitFor('a write', write, slowly);
  console.log(`the service wrote again ${Math.round((await uptime()) - mountedAt)}s after the mount`);
  await expectAllWrites();
  await waitFor('the end of the condition', async () => !(await status()).includes('service.data-missing'), slowly);
  await type(['snapshots', 'save', 'shop']);
  await type(['snapshots', 'restore', 'shop', '--yes']);
  await expectAllWrites();
});
