import { existsSync, mkdirSync, mkdtempSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { tempDir } from '../../../test/support/temp.ts';
import { answerRebootRequest } from './requests.ts';

const dir = tempDir('reboot');
const config = 'etc/claudecluster/config.yaml';

/** A host that is only files. Its systemctl runs nothing. */
function setUp(files: Record<string, string> = {}, { units = '', bootedAtMs = 0 } = {}) {
  const root = mkdtempSync(join(dir, 'host'));
  const usual = { [config]: 'nodeId: a', 'proc/locks': '', 'proc/sys/kernel/osrelease': '6.1.0-9-amd64\n' };
  for (const [path, text] of Object.entries({ ...usual, 'run/claudecluster/start.env': '', ...files })) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }
  const reboot = vi.fn(async () => '');
  const systemctl = async ([verb]: string[]) => (verb === 'reboot' ? reboot() : units);
  const ask = (verb: string, more = {}) =>
    answerRebootRequest({ root, systemctl, bootedAtMs: () => bootedAtMs }, { verb, ...more });
  return { root, reboot, ask };
}

it('root reboots once, takes no arguments, and forgets a reboot that systemd has refused', async () => {
  const { ask, reboot, root } = setUp({}, { units: 'claudecluster-job@shop.service loaded failed failed' });
  await expect(ask('reboot', { force: true })).rejects.toMatchObject({ code: 'usage' });
  reboot.mockRejectedValueOnce(new Error('inhibited'));
  await expect(ask('reboot')).rejects.toThrow('inhibited');
  expect(existsSync(join(root, 'run/claudecluster/rebooting'))).toBe(false);
  await ask('reboot');
  await ask('reboot');
  expect(reboot).toHaveBeenCalledTimes(2);
});

it.for(['reboot: false', 'reboot: no', '{'])('root refuses a reboot with the configuration "%s"', async (text) => {
  await expect(setUp({ [config]: text }).ask('reboot')).rejects.toMatchObject({ code: 'refused' });
});

it('root refuses a reboot during a snapshot', async () => {
  const { ask } = setUp({}, { units: 'claudecluster-snapshot@my-shop:12.service loaded active running' });
  await expect(ask('reboot')).rejects.toThrow(/snapshot.* of my-shop$/);
});

it("dpkg's lock makes a host busy, and the same inode of another disk does not", async () => {
  const { ask, root } = setUp({ 'var/lib/dpkg/lock': '', 'proc/7/fd/0': '' });
  const { ino } = statSync(join(root, 'var/lib/dpkg/lock'), { bigint: true });
  writeFileSync(join(root, 'proc/locks'), `1: POSIX  ADVISORY  WRITE 7 fe:01:${ino} 0 EOF\n`);
  expect(await ask('inspect')).toEqual({});
  symlinkSync('/var/lib/dpkg/lock', join(root, 'proc/7/fd/3'));
  expect(await ask('inspect')).toEqual({ busy: 'dpkg' });
});

it.for([
  ['6.1.0-10-amd64', 'kernel 6.1.0-10-amd64 is installed, and 6.1.0-9-amd64 runs'],
  ['6.1.0-9-amd64', 'kernel 6.1.0-9-amd64 was updated after the boot'],
  ['6.1.0-8-amd64', ''],
  ['6.1.0-10-amd64.dpkg-new', ''],
])('the kernel %s causes at most one reboot', async ([version, need]) => {
  const files = { [`boot/vmlinuz-${version}`]: '' };
  expect(await setUp(files).ask('need')).toEqual({ need });
  expect(await setUp(files, { bootedAtMs: Infinity }).ask('need')).toEqual({ need: '' });
});

it('only replaced code of the system in our own units needs a reboot', async () => {
  const mapped = (path: string, mode = 'r-xp') => `7f00-7f01 ${mode} 00000000 fe:01 12    ${path} (deleted)\n`;
  const harmless = ['/var/lib/claudecluster/runtimes/a/node', '/memfd:jit', '/usr/lib/claudecluster/node'];
  const { ask } = setUp({
    'usr/lib/claudecluster/node': 'same',
    'proc/7/exe': 'same',
    'proc/7/cgroup': '0::/system.slice/claudecluster-postgres@shop.service\n',
    'proc/7/maps':
      [...harmless, '/usr/lib/libssl.so.3'].map((path) => mapped(path)).join('') + mapped('/usr/a', 'r--p'),
    'proc/8/cgroup': '0::/system.slice/cron.service\n',
    'proc/8/maps': mapped('/usr/sbin/cron'),
  });
  expect(await ask('need')).toEqual({ need: 'processes still use the old libssl.so.3' });
});

it.for([
  ['node', 'Node.js 24', ''],
  ['bin/node', 'Node.js 24', ''],
  ['node', 'Node.js 26.15', ''],
  ['bin/node', 'an earlier Node.js 24', 'processes still use the old node'],
])('a replaced %s needs a reboot only if the package no longer has %s', async ([path, running = '', need]) => {
  const { ask } = setUp({
    'usr/lib/claudecluster/node': 'Node.js 26.15',
    'usr/lib/claudecluster/bin/node': 'Node.js 24',
    'proc/7/exe': running,
    'proc/7/cgroup': '0::/system.slice/claudecluster-service@shop.service\n',
    'proc/7/maps': `7f00-7f01 r-xp 00000000 fe:01 12    /usr/lib/claudecluster/${path} (deleted)\n`,
  });
  expect(await ask('need')).toEqual({ need });
});
