/** An image's own network under a real kernel, where Debian's profile confines pasta and systemd restricts devices. */
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { echoPage, writeStackArchive } from '../hosts/support/network-images.ts';
import { useGuest } from './support/user.ts';

const { guest, project, type, deploy, get } = useGuest('amd64', undefined, { also: ['apparmor'] });

const fields = { run: undefined, image: { archive: 'image.tar', port: 80 }, ready: '3m' };
const pastas = (): Promise<string> => guest().sh('ps -o label= -o pid= -C pasta,pasta.avx2 || true');

it('nginx with PHP-FPM serves, and reaches the outside through a confined pasta', async () => {
  await writeStackArchive(join(project, 'image.tar'), echoPage('1'));
  await type(['setup', 'root@server', '--yes']);
  await deploy('1.0.0', fields);
  expect(await get('/')).toBe('shop 1\n');
  expect(await pastas()).toMatch(/^pasta \(enforce\) +\d+$/);
  const banner = 'echo fgets(fsockopen("10.0.2.15", 22));';
  expect(await type(['run', 'shop', '--', 'php', '-r', banner])).toContain('SSH-2.0');
});

it('a pasta that is killed comes back', async () => {
  const before = await pastas();
  await guest().sh(`kill -KILL ${before.split(' ').at(-1)}`);
  await expect.poll(pastas, { timeout: 120_000 }).toSatisfy((now: string) => ![before, ''].includes(now));
  expect(await get('/')).toBe('shop 1\n');
});

it('a stop ends pasta without a timeout, and AppArmor has denied nothing', async () => {
  await type(['stop', 'shop', '--yes']);
  await expect.poll(pastas, { timeout: 120_000 }).toBe('');
  expect(await guest().sh(`journalctl -o cat | grep -E 'apparmor="DENIED"|timed out. Killing' || true`)).toBe('');
});
