/** Installation and removal with apt and the tarball: no node starts unasked, and no files are left behind. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, lstatSync, readdirSync, readFileSync, readlinkSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, inject, it } from 'vitest';
import { makePackages } from '../../scripts/package.js';
import { removeDir, tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';
import { listTemporaryFiles, runCleaner, writeTemporaryFiles } from './support/cleaner.ts';
import { initCluster, journal, property, startCommand, state } from './support/cluster.ts';
import { type Fleet, startFleet } from './support/fleet.ts';
import type { Host, Ran } from './support/host.ts';
import { etcdPackage } from './support/tree.ts';

let fleet: Fleet;
beforeAll(async () => {
  fleet = await startFleet(2, { packages: inject('packages') });
});
afterAll(() => fleet?.stop());

/** Files that may differ: user accounts, which Debian keeps, logs, and the state of dpkg and systemd. */
const others =
  /^(etc\/(passwd|group|shadow|gshadow|subuid|subgid)-?|etc\/\.pwd\.lock|etc\/machine-id|var\/(log|cache|lib\/(dpkg|apt|systemd|ucf))\/.*|var\/lib\/(dpkg|apt)|root\/.*|tmp\/.*|run\/.*|etc\/ld.so.cache|etc\/apt\/.*)$/;

/** Lists the host's files with their content hashes. */
function filesOf({ root }: Host): string[] {
  return ['etc', 'usr', 'lib', 'var', 'opt', 'srv', 'home', 'root'].flatMap((dir) =>
    readdirSync(join(root, dir), { recursive: true, encoding: 'utf8' })
      .map((name) => `${dir}/${name}`)
      // These two are absolute links, which lead out of the host and to the machine that runs the test.
      .filter((name) => !others.test(name) && !/^var\/(run|lock)\//.test(name))
      .map((name) => `${name} ${contentOf(join(root, name))}`),
  );
}
function contentOf(path: string): string {
  const stats = lstatSync(path);
  if (stats.isSymbolicLink()) return readlinkSync(path);
  try {
    return stats.isFile() ? createHash('sha256').update(readFileSync(path)).digest('hex') : '';
  } catch {
    return 'not a file that can be read'; // For example, a kernel file.
  }
}
/** The files that were added, removed or modified. */
const changedOn = (host: Host, before: string[]): string[] => {
  const [then, now] = [new Set(before), new Set(filesOf(host))];
  return [...[...now].filter((one) => !then.has(one)), ...before.filter((one) => !now.has(one))];
};

it('lintian reports no errors', () => {
  execFileSync(process.execPath, ['scripts/setup.js', '--for', 'lintian']);
  execFileSync('lintian', ['--allow-root', '--fail-on', 'error', join(inject('packages'), 'this.deb')]);
});

it('packages are reproducible', async () => {
  const out = tempDir('again');
  const arch = execFileSync('dpkg', ['--print-architecture'], { encoding: 'utf8' }).trim();
  const [, deb = '', tarball = ''] = await makePackages({ out, archs: [arch], level: 1 });
  const sum = (file: string): string => createHash('sha256').update(readFileSync(file)).digest('hex');
  expect(sum(deb)).toBe(sum(join(inject('packages'), 'this.deb')));
  expect(sum(tarball)).toBe(sum(join(inject('packages'), 'this-install.tar.gz')));
  removeDir(out);
});

const ways = [
  {
    name: 'apt',
    install: (host: Host) => host.ok(['apt-get', 'install', '-qq', '-y', '/packages/this.deb']),
    remove: (host: Host) => host.run(['apt-get', 'remove', '-y', 'claudecluster']),
    purge: (host: Host) => host.ok(['apt-get', 'purge', '-y', 'claudecluster']),
  },
  {
    name: 'the tarball',
    install: (host: Host) =>
      host.ok([
        'sh',
        '-c',
        'cd /root && rm -rf claudecluster-* && tar -xzf /packages/this-install.tar.gz && claudecluster-*/claudecluster install',
      ]),
    remove: (host: Host) => host.run(['claudecluster', 'uninstall']),
    purge: async (host: Host) => {
      await host.ok([
        'sh',
        '-c',
        'claudecluster-*/claudecluster install || true; cd /root; claudecluster-*/claudecluster install >/dev/null',
      ]);
      return host.ok(['claudecluster', 'uninstall', '--purge']);
    },
  },
];

describe.each(ways.map((way, at) => ({ ...way, at })))('installed with $name', ({ install, remove, purge, at }) => {
  let before: string[] = [];
  const host = (): Host => fleet.hosts[at] as Host;

  it('a host has the release, and starts nothing', async () => {
    before = filesOf(host());
    await install(host());
    expect(readlinkSync(state(host(), 'dist'))).toContain('releases/');
    expect(await property(host(), 'claudecluster.service', 'ActiveState')).toBe('inactive');
    await install(host()); // Installation is idempotent.
    expect(await host().ok(['claudecluster', 'version'])).toContain('0.');
  });

  it('the cleaner of temporary files spares those of our units', async () => {
    const unit = 'claudecluster-sample.service';
    const start = [
      'systemd-run',
      `--unit=${unit}`,
      '--service-type=exec',
      '--property=PrivateTmp=yes',
      'sleep',
      '3000',
    ];
    await host().ok(start);
    await writeTemporaryFiles(host(), `${unit}*`);
    const written = await listTemporaryFiles(host(), `${unit}*`);
    await runCleaner(host());
    expect(await listTemporaryFiles(host(), `${unit}*`)).toEqual(written);
    await host().ok(['systemctl', 'stop', unit]);
  });

  it('an init that is interrupted or finds a port in use is undone, and the next one works', async () => {
    const asInstalled = filesOf(host());
    const config = join(host().root, 'etc/claudecluster/config.yaml');
    const init = ['claudecluster', 'init', '--advertise', host().address];
    const isUndone = async ({ code, stderr }: Ran): Promise<void> => {
      expect([code === 0, stderr]).toEqual([false, expect.stringContaining('all changes to this host were undone')]);
      // The guard's start records are not node state.
      const left = changedOn(host(), asInstalled).filter((one) => !/(data\/starts|run\/last-exit)\.json/.test(one));
      expect(left).toEqual([]);
      expect((await host().run(['pgrep', '-lu', 'claudecluster'])).stdout).toBe('');
      expect((await host().run(['systemctl', 'is-enabled', 'claudecluster.service'])).stdout).toBe('disabled\n');
    };
    const early = startCommand(host(), init);
    await waitFor('its configuration', () => existsSync(config), { timeoutMs: 60_000, everyMs: 5 });
    await early.signal('INT');
    // A second Ctrl-C must not interrupt the cleanup.
    await early.signal('INT').catch(() => undefined);
    await isUndone(await early.ended);

    const listen = `require('node:net').createServer().listen(2380, '0.0.0.0')`;
    const other = startCommand(host(), ['/usr/lib/claudecluster/node', '-e', listen]);
    const late = startCommand(host(), init);
    await waitFor('the daemon to say so', async () => (await journal(host())).includes('address already in use'), {
      timeoutMs: 60_000,
      everyMs: 300,
    });
    await late.signal('INT');
    await isUndone(await late.ended);
    await other.signal('KILL');
    await other.ended;

    // A killed init cannot clean up, so the next one does.
    const killed = startCommand(host(), init);
    await waitFor('its configuration', () => existsSync(config), { timeoutMs: 60_000, everyMs: 5 });
    await killed.signal('KILL');
    await killed.ended;
    await initCluster(host());
  });

  it('reinstalling does not restart the node, and removal is refused during a trial', async () => {
    const pid = await property(host(), 'claudecluster.service', 'MainPID');
    await install(host());
    expect(await property(host(), 'claudecluster.service', 'MainPID'), await journal(host())).toBe(pid);
    // The guard would end such a trial at once.
    await host().ok(['systemctl', 'stop', 'claudecluster-guard.path']);
    writeFileSync(state(host(), 'trial.json'), '{}');
    const refused = await remove(host());
    expect(refused.code).not.toBe(0);
    expect(refused.stderr + refused.stdout).toContain('a release is on trial on this host');
    await host().ok(['rm', '/var/lib/claudecluster/trial.json']);
  });

  it('a node starts even if its guard is missing', async () => {
    const guard = join(host().root, 'usr/lib/claudecluster/host-guard.js');
    renameSync(guard, `${guard}.away`);
    await host().ok(['systemctl', 'restart', 'claudecluster.service']);
    expect(await property(host(), 'claudecluster.service', 'ActiveState'), await journal(host())).toBe('active');
    renameSync(`${guard}.away`, guard);
  });

  it('removal keeps the data, reinstalling shows how to start the node, and a purge restores the host', async () => {
    const removed = await remove(host());
    expect(removed.code, removed.stderr).toBe(0);
    expect(await property(host(), 'claudecluster.service', 'ActiveState')).toBe('inactive');
    expect(readlinkSync(state(host(), 'dist'))).toContain('releases/');
    expect(await install(host())).toContain('systemctl enable --now claudecluster');
    await host().ok(['systemctl', 'enable', '--now', 'claudecluster']);
    expect(await install(host())).not.toContain('systemctl enable');
    // The node is running, but the last voter may be purged.
    const purged = await purge(host());
    expect(purged).toContain('removing /var/lib/claudecluster');
    // On a clone, that command would remove the original.
    expect(purged).toMatch(/is not a clone, run on another node: claudecluster nodes remove host\d/);
    expect(changedOn(host(), before)).toEqual([]);
  });
});

it('a new guard becomes active only after its rehearsal, even if the upgrade is interrupted', async () => {
  const host = fleet.hosts[0] as Host;
  const former = join(host.root, 'usr/lib/claudecluster/previous/in-charge');
  await host.ok(['apt-get', 'install', '-qq', '-y', '/packages/this.deb']);
  await host.ok(['dpkg', '--unpack', '/packages/next.deb']);
  expect(existsSync(former)).toBe(true);
  await host.ok(['dpkg', '--configure', 'claudecluster']);
  expect(existsSync(former)).toBe(false);
});

it('the tarball refuses to install over the Debian package', async () => {
  const host = fleet.hosts[0] as Host;
  const unpack = 'cd /root && tar -xzf /packages/this-install.tar.gz && claudecluster-*/claudecluster install';
  const refused = await host.run(['sh', '-c', unpack]);
  expect([refused.code, refused.stderr]).toEqual([3, expect.stringContaining('use apt')]);
});

it('installing etcd with the package silently masks etcd.service until a purge', async () => {
  const host = fleet.hosts[1] as Host;
  const unit = (): Promise<string> =>
    host.run(['systemctl', 'is-enabled', 'etcd.service']).then(({ stdout }) => stdout.trim());
  await host.ok(['dpkg', '--force-depends', '--purge', 'etcd-server']);
  // The base tree of the test hosts already masks the unit.
  await host.ok(['rm', '-f', '/etc/systemd/system/etcd.service']);
  // An aborted installation must leave the unit as it was.
  const dropIns = join(host.root, 'etc/systemd/system/etcd.service.d');
  await host.ok(['dpkg-deb', '--control', '/packages/this.deb', '/root/control']);
  await host.ok(['/root/control/preinst', 'install']);
  expect(existsSync(dropIns)).toBe(true);
  await host.ok(['/root/control/postrm', 'abort-install']);
  expect(existsSync(dropIns)).toBe(false);
  const { code, stdout, stderr } = await host.run(['dpkg', '--install', '/packages/this.deb', etcdPackage]);
  expect([code, stderr + stdout]).toEqual([0, expect.not.stringMatching(/mask|fail|error|could not|disabled/i)]);
  expect(stdout).toMatch(/Next, on the first host: claudecluster init --advertise 10\.77\.0\.2\n.*claudecluster join/);
  expect(await unit()).toBe('masked');
  expect((await host.run(['pgrep', '-x', 'etcd'])).stdout).toBe('');
  await host.ok(['dpkg', '--purge', 'claudecluster']);
  expect(await unit()).not.toBe('masked');
});
