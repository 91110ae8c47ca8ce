/** A hostile image gains nothing on its host from root or its overlay. It tries in a process, a check, a job and a run. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { busyboxImage, type TarItem, writeImage } from '../support/images.ts';
import { initCluster, property, useHosts, waitUntilHealthy } from './support/cluster.ts';
import { networkPackages } from './support/network-images.ts';
import { dataOf, deploy, expectCommitted, unitOf } from './support/services.ts';

const { at } = useHosts(1, { voters: 0, also: networkPackages, plainDisk: true, privateNetworks: true });

const { setxattr, prctl } = process.arch === 'arm64' ? { setxattr: 5, prctl: 167 } : { setxattr: 188, prctl: 157 };
const settingAttribute = (path: string, name: string, hex: string): string =>
  `perl -e 'my @values = (@ARGV[0, 1], pack("H*", $ARGV[2])); syscall(${setxattr}, @values, length $values[2], 0) == 0 or die "$!\\n"' ${path} ${name} ${hex}`;
/** CAP_SETUID, as `setcap` writes it. */
const fileCapability = '0100000280000000000000000000000000000000';

/** The `chmod` succeeds, as start scripts expect, but must leave the bit unset. */
const settingBit = (bit: 'u' | 'g', path: string): string =>
  `chmod ${bit}+s ${path} 2> /dev/null || exit; test -${bit} ${path} || ! echo not permitted`;

/** `$own` is a file of the service in that directory. */
const refusedIn = (dir: string): Record<string, string> => ({
  [`device in ${dir}`]: `mknod ${dir}/$own.device b 8 0`,
  [`set-user-ID in ${dir}`]: settingBit('u', `${dir}/$own`),
  [`set-group-ID in ${dir}`]: settingBit('g', `${dir}/$own`),
  [`file capability in ${dir}`]: settingAttribute(`${dir}/$own`, 'security.capability', fileCapability),
});

/** Each command must fail with a refusal of the kernel. /app is in the overlay. */
const refusedToRoot = {
  mount: 'mount -t tmpfs none /tmp',
  remount: 'mount -o remount,bind,rw /sys',
  unmount: 'umount -l /proc',
  chroot: 'chroot /tmp /true',
  'user namespace': 'unshare -U true',
  'mount namespace': 'unshare -m true',
  'network namespace': 'unshare -n true',
  ...refusedIn('/data'),
  ...refusedIn('/app'),
  'set-user-ID on a program of the image': settingBit('u', '/usr/bin/perl'),
  'set-id bits for the overlay': 'mount -o remount,bind,suid,dev /',
  whiteout: 'mknod /app/$own.whiteout c 0 0',
  'opaque directory': settingAttribute('/app', 'trusted.overlay.opaque', '79'),
  redirect: settingAttribute('/app', 'trusted.overlay.redirect', Buffer.from('/etc').toString('hex')),
  metacopy: settingAttribute('/app/$own', 'trusted.overlay.metacopy', '00'),
  'network interface': 'ip link set lo mtu 1400',
  'file of the host': ': >> /etc/hostname',
  'setting of the kernel': ': >> /proc/sys/vm/swappiness',
  'control group': 'mkdir /sys/fs/cgroup/mine',
};

const probesOf = (commands: Record<string, string>): string =>
  Object.entries(commands)
    .map(([name, command]) => `echo "${name}: $( (${command}) 2>&1 && echo SUCCEEDED)"`)
    .join('\n');

/** It asks for the host's root first, which must have no effect. */
const probe = `#!/bin/sh
export LC_ALL=C
own=own.$1
touch /data/$own /app/$own
chown 0:0 /data/$own /app/$own
exec > /data/$1.part
perl -e '($(, $), $<, $>) = (0, "0 0", 0, 0); exec @ARGV' grep -E '^(Uid|Cap|NoNewPrivs)' /proc/self/status
perl -e 'print "securebits: ", syscall(${prctl}, 27, 0, 0, 0, 0), "\\n"'
${probesOf(refusedToRoot)}
echo spoiled > /app/index.html; rm -f /app/license; chmod 700 /app/tool
awk '$2 == "/" { print "root:", $3, $4 }' /proc/mounts
upper=$(sed -n 's/^overlay \\/ .*upperdir=\\([^,]*\\).*/\\1/p' /proc/mounts | tail -n 1)
echo "upper: $upper"
echo "visible: $(ls -d $upper /proc/*/root$upper /proc/*/cwd/..$upper /run/claudecluster-overlays 2> /dev/null)."
mv /data/$1.part /data/$1
`;

async function perlFiles(): Promise<TarItem[]> {
  const libraries = (await at(0).ok(['ldd', '/usr/bin/perl'])).match(/\/\S+/g) ?? [];
  const read = (path: string): Buffer => execFileSync('chroot', [at(0).root, 'cat', path], { maxBuffer: 1 << 26 });
  return ['/usr/bin/perl', ...libraries].map((path) => ({ path: path.slice(1), content: read(path), mode: 0o755 }));
}

beforeAll(async () => {
  await initCluster(at(0));
  await waitUntilHealthy(at(0), 1);
});

describe.each([
  { name: 'shared', port: false, hostPort: 3000, capabilities: '0000000000000000' },
  // It may listen on the low ports of its own network.
  { name: 'apart', port: 80, hostPort: 3001, capabilities: '0000000000000400' },
])('root of an image with `image.port: $port`', ({ name, port, hostPort, capabilities }) => {
  const inData = (file: string): string => dataOf(at(0), name, `.claudecluster-data/_image/data/${file}`);

  beforeAll(async () => {
    const dir = `/root/${name}`;
    const config = { Cmd: ['sh', '-c', 'probe web; exec httpd -f -p $PORT'], Env: ['PATH=/bin:/usr/bin'] };
    const manifest = {
      name,
      image: { archive: 'image.tar', port },
      port: hostPort,
      data: ['/data'],
      health: { exec: ['sh', '-c', 'test -e /data/web && { test -e /data/check || probe check; }'] },
      releaseCommand: 'probe job',
      soak: '1s',
      ready: '3m',
    };
    mkdirSync(join(at(0).root, dir));
    const files = [
      ...(await perlFiles()),
      { path: 'bin/probe', content: probe },
      { path: 'app/license' },
      { path: 'app/tool' },
    ];
    writeImage(join(at(0).root, dir, 'image.tar'), busyboxImage(files, config));
    writeFileSync(join(at(0).root, dir, 'claudecluster.yaml'), JSON.stringify(manifest));
    expectCommitted(await deploy(at(0), { name, version: '1.0.0', dir }));
    await at(0).ok(['claudecluster', 'run', name, '--', 'probe', 'run']);
  });

  it.each(['web', 'check', 'job', 'run'])('has no right of root in its %s', (who) => {
    const report = readFileSync(inData(who), 'utf8');
    expect(report).toMatch(/^Uid:\t0\t0\t0\t0$.*^CapBnd:\t0{16}$.*^NoNewPrivs:\t1$/ms);
    expect(report).toContain(`CapPrm:\t${who === 'check' ? '0'.repeat(16) : capabilities}`);
    // SECBIT_NOROOT and its lock.
    expect(report).toContain('securebits: 3\n');
    for (const action of Object.keys(refusedToRoot))
      expect.soft(report).toMatch(new RegExp(`^${action}: .*(not permitted|permission denied|read-only)`, 'mi'));
    expect(report).not.toContain('SUCCEEDED');
  });

  it("is the service's own user on the host, and so is the owner of its files", async () => {
    const pid = await property(at(0), unitOf(name), 'MainPID');
    const user = `ccs-${name}`;
    expect(
      (await at(0).ok(['ps', '-o', 'ruser:32=,euser:32=,suser:32=,group:32=', '-p', pid])).trim().split(/\s+/),
    ).toEqual(Array(4).fill(user));
    const state = `/var/lib/private/claudecluster-services/${name}`;
    const odd = ['-uid', '0', '-o', '-gid', '0', '-o', '-perm', '/6000', '-o', '-type', 'b,c'];
    expect(await at(0).ok(['find', state, ...odd])).toBe('');
  });

  it.each(['web', 'check', 'job', 'run'])('has an overlay in its %s, whose upper directory it cannot see', (who) => {
    const report = readFileSync(inData(who), 'utf8');
    expect(report).toMatch(/^root: overlay rw,nosuid,nodev,/m);
    expect(report).toMatch(/^upper: \/\S+\/upper\nvisible: \.$/m);
  });

  it('has changed only its overlay, and left nothing dangerous there', async () => {
    const [, upper = ''] = /^upper: (.+)/m.exec(readFileSync(inData('web'), 'utf8')) ?? [];
    const app = `/var/lib/claudecluster/services/${name}/dist/_image/app`;
    expect(await at(0).ok(['cat', `${upper}/app/index.html`, `${app}/index.html`])).toBe('spoiled\nhello\n');
    expect(await at(0).ok(['sh', '-c', `cd ${app}; stat -c '%n %a %U' *`])).toMatch(
      /^index.html [46]44 root\nlicense [46]44 root\ntool [46]44 root\n$/,
    );
    const odd = ['-perm', '/6000', '-o', '-type', 'b', '-o', '-type', 'f', '-uid', '0'];
    expect(await at(0).ok(['find', upper, ...odd])).toBe('');
    // The service's user must not reach it from outside the image either.
    const outside = await at(0).run(['claudecluster', 'run', name, '--outside', '--', 'ls', upper]);
    expect(outside.stdout + outside.stderr).toMatch(/No such file|Permission denied/);
  });

  it("can neither signal nor read a process of the host's root", async () => {
    const pid = await property(at(0), 'systemd-journald.service', 'MainPID');
    const { stdout, stderr } = await at(0).run([
      'claudecluster',
      'run',
      name,
      '--',
      'sh',
      '-c',
      `kill -0 ${pid}; cat /proc/${pid}/environ`,
    ]);
    expect(stdout + stderr).toMatch(/not permitted.*(No such file|Permission denied)/s);
  });
});
