/** The cached kernel and disk of a bare Debian server with sshd. */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { cpSync, existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { undoAfterPart } from '../../../scripts/checks/leftovers.js';
import { cache, hostTree } from '../../hosts/support/tree.ts';
import { type Architecture, startQemu } from './qemu.ts';

const run = promisify(execFile);

/** The packages that `setup` installs are present, because a guest reaches no archive. */
const usualPackages = ['udev', 'kmod', 'openssh-server', 'haproxy', 'restic', 'postgresql', 'skopeo', 'passt'];

const unpack = readFileSync(new URL('unpack.sh', import.meta.url), 'utf8');

/** The only process of the first boot. It does what needs the guest's processor. */
const finish = `#!/bin/sh -e
export PATH=/usr/sbin:/usr/bin
mount -t proc proc /proc
ldconfig
depmod
echo server > /etc/hostname
printf '127.0.0.1 localhost\\n127.0.1.1 server\\n' > /etc/hosts
printf '[Match]\\nType=ether\\n[Network]\\nAddress=10.0.2.15/24\\n' > /etc/systemd/network/lan.network
systemd-machine-id-setup
systemctl enable systemd-networkd
systemctl mask etcd haproxy postgresql postgresql@.service apt-daily.timer apt-daily-upgrade.timer
sync
echo the image is complete
`;

export interface System {
  /** Default: '13'. */
  debian?: '12' | '13';
  /** Further Debian packages. Default: none. */
  also?: string[];
}

/** Returns a directory with `kernel`, `disk`, and root's ssh `key`. The first call takes minutes. */
export async function guestImage(arch: Architecture, { debian = '13', also = [] }: System = {}): Promise<string> {
  const packages = [...usualPackages, ...also];
  const hash = createHash('sha256').update(`${packages}${unpack}${finish}`).digest('hex');
  const image = join(cache, `guest-${debian}-${arch}-${hash.slice(0, 12)}`);
  if (existsSync(image)) return image;
  const fresh = `${image}.${process.pid}`;
  undoAfterPart('rm', '-rf', '--one-file-system', fresh);
  const at = (name: string): string => join(fresh, name);
  const [work, tree] = [at('work'), at('work/tree')];
  mkdirSync(work, { recursive: true });
  try {
    await run('cp', ['-a', await hostTree(packages, debian), tree]);
    await run('bash', ['-c', unpack, 'unpack', arch], { cwd: work });
    renameSync(join(work, 'kernel'), at('kernel'));
    await run('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', at('key')]);
    cpSync(at('key.pub'), join(tree, 'root/.ssh/authorized_keys'));
    writeFileSync(join(tree, 'finish'), finish, { mode: 0o755 });
    await run('mke2fs', ['-q', '-t', 'ext4', '-d', tree, at('disk'), '8G']);
    rmSync(work, { recursive: true });
    await once(startQemu({ arch, kernel: at('kernel'), disk: at('disk'), log: at('log'), init: '/finish' }), 'exit');
    const log = readFileSync(at('log'), 'utf8');
    if (!log.includes('the image is complete')) throw new Error(`the first boot failed:\n${log.slice(-5_000)}`);
    if (!existsSync(image)) renameSync(fresh, image);
    return image;
  } finally {
    rmSync(fresh, { recursive: true, force: true });
  }
}
