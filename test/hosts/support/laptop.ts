/** Bare hosts with sshd, and a laptop whose user has installed the client with npm. It has no Debian tools. */
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { inject } from 'vitest';
import { buildRelease } from '../../../scripts/build.js';
import { runtimeCache } from '../../../scripts/lib/runtime.js';
import { findProgram } from '../../../scripts/lib/setup.js';
import { makeSetupFiles } from '../../../scripts/package.js';
import { runtimeArchive } from '../../../src/release/runtime-archive.js';
import { stamp } from '../../support/builds.ts';
import { repoRoot } from '../../support/cli.ts';
import { type Fleet, type FleetOptions, startFleet } from './fleet.ts';
import type { Host, Ran } from './host.ts';

/** The password that sudo asks of the user `careful`. */
export const sudoPassword = "it's 1 $ecret";

export interface RunOptions {
  input?: string;
  timeoutMs?: number;
  /** Relative to the user's home. Default: the home. */
  cwd?: string;
  env?: Record<string, string>;
}

export interface Laptop {
  /** For commands as root. */
  machine: Host;
  /** The user's home, as this process sees it. After writing there, call `own`. */
  home: string;
  own(): Promise<void>;
  /** The command of this machine that runs `argv` as the user. */
  command(argv: string[], options?: RunOptions): [string, ...string[]];
  run(argv: string[], options?: RunOptions): Promise<Ran>;
  /** Installs the client of this tree with npm. With `version`, its package and release have that version. */
  installClient(version?: string): Promise<void>;
}

/** The hosts' dependencies are present, because they reach no archive. */
export const withSsh = ['openssh-server', 'openssh-client', 'sudo', 'haproxy', 'git', 'restic'];

/**
 * The laptop knows the hosts as host1 and so on, with their keys. Its user logs in as `root`, as `admin` whose sudo needs
 * no password, and as `careful`. Unless `fetchesRuntime`, its cache has the hosts' Node.js.
 */
export async function startWithLaptop(
  count: number,
  { also = [], fetchesRuntime = false, ...options }: Partial<FleetOptions> & { fetchesRuntime?: boolean } = {},
): Promise<{ fleet: Fleet; laptop: Laptop }> {
  const packages = options.packages ?? inject('packages');
  const fleet = await startFleet(count, { ...options, packages, also: [...withSsh, ...also, 'skopeo', 'passt'] });
  try {
    const laptop = await prepareLaptop(await fleet.addLaptop(), packages);
    const publicKey = readFileSync(join(laptop.home, '.ssh/id_ed25519.pub'), 'utf8');
    const knownHosts = await Promise.all(fleet.hosts.map((host) => prepareHost(host, publicKey)));
    writeFileSync(join(laptop.home, '.ssh/known_hosts'), knownHosts.join(''));
    await laptop.own();
    await laptop.installClient();
    if (!fetchesRuntime) await cacheRuntime(laptop);
    return { fleet, laptop };
  } catch (thrown) {
    await fleet.stop();
    throw thrown;
  }
}

/** The laptop reaches no registry, so this puts the hosts' Node.js that its installed client wants into its cache. */
export async function cacheRuntime({ home, own }: Laptop): Promise<void> {
  const about = join(home, '.local/lib/node_modules/claudecluster/dist-host/files.json');
  const arch = execFileSync('dpkg', ['--print-architecture'], { encoding: 'utf8' }).trim();
  // The client of 0.9.0 names only one.
  for (const runtime of [JSON.parse(readFileSync(about, 'utf8')).runtimes[arch]].flat()) {
    const cached = join(home, `.cache/claudecluster/runtimes/${runtime.name}-${runtime.version}.tgz`);
    cpSync(await runtimeArchive(runtime, runtimeCache), cached);
  }
  await own();
}

/** Returns its line for known_hosts. All hosts share a tree, so each needs a key of its own. */
async function prepareHost(host: Host, publicKey: string): Promise<string> {
  const script = `
    rm -f /etc/ssh/ssh_host_*; ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key
    useradd -m -s /bin/bash -p '*' admin; useradd -m -s /bin/bash -G sudo careful; chpasswd
    echo 'admin ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/admin
    grep -qw "$(hostname)" /etc/hosts 2>/dev/null || printf '127.0.0.1 localhost\\n127.0.1.1 %s\\n' "$(hostname)" >> /etc/hosts
    for home in /root /home/admin /home/careful; do mkdir -p $home/.ssh; echo "$1" > $home/.ssh/authorized_keys; done
    systemctl restart ssh; cat /etc/ssh/ssh_host_ed25519_key.pub`;
  const hostKey = await host.ok(['sh', '-ec', script, 'sh', publicKey], { input: `careful:${sudoPassword}\n` });
  return `${host.name},${host.name}.example,${host.address.replace(/^\[|\]$/g, '')} ${hostKey}`;
}

async function prepareLaptop(machine: Host, packages: string): Promise<Laptop> {
  const node = join(packages, 'laptop-node');
  if (!existsSync(node)) {
    cpSync(process.execPath, join(node, 'node'));
    cpSync(dirname(dirname(realpathSync(findProgram('npm') ?? 'npm'))), join(node, 'npm'), { recursive: true });
  }
  const script = `
    ln -s /packages/laptop-node/node /usr/local/bin/node; ln -s /packages/laptop-node/npm/bin/npm-cli.js /usr/local/bin/npm
    rm /usr/bin/dpkg-deb /usr/bin/rsync /usr/bin/etcd
    useradd -m -s /bin/bash ann; mkdir -m 700 /home/ann/.ssh; ssh-keygen -q -t ed25519 -N '' -f /home/ann/.ssh/id_ed25519`;
  execFileSync('chmod', ['a+rx', packages]);
  await machine.ok(['sh', '-ec', script]);
  const asUser = (argv: string[], { cwd = '.', env = {} }: RunOptions = {}): string[] => {
    const variables = { HOME: '/home/ann', USER: 'ann', PATH: '/home/ann/.local/bin:/usr/local/bin:/usr/bin', ...env };
    const assigned = Object.entries(variables).map(([name, value]) => `${name}=${value}`);
    const setpriv = ['setpriv', '--reuid=ann', '--regid=ann', '--init-groups'];
    return [...setpriv, 'env', '-C', join('/home/ann', cwd), ...assigned, ...argv];
  };
  return {
    machine,
    home: join(machine.root, 'home/ann'),
    own: async () => void (await machine.ok(['chown', '-R', 'ann:ann', '/home/ann'])),
    command: (argv, options) => machine.command(asUser(argv, options)),
    run: (argv, options) => machine.run(asUser(argv, options), options),
    async installClient(version) {
      const install = ['npm', 'install', '--global', '--prefix=/home/ann/.local', '--offline', '--no-audit'];
      await machine.ok(asUser([...install, `/packages/${await packClient(packages, version)}`]));
    },
  };
}

/** Makes the archive of `npm pack` once, without touching the repository's own `dist`. Returns its name. */
async function packClient(packages: string, version?: string): Promise<string> {
  const { scripts: _, ...manifest } = JSON.parse(readFileSync(join(repoRoot, 'package.json'), 'utf8'));
  const name = `claudecluster-${version ?? manifest.version}.tgz`;
  if (existsSync(join(packages, name))) return name;
  const dir = join(packages, 'client');
  const dist = join(dir, 'dist');
  mkdirSync(dir, { recursive: true });
  await buildRelease({ out: dist });
  if (version !== undefined) {
    const own = JSON.parse(readFileSync(join(dist, 'package.json'), 'utf8'));
    writeFileSync(join(dist, 'package.json'), JSON.stringify({ ...own, version }));
    await stamp(dist);
  }
  await makeSetupFiles({ out: join(dir, 'dist-host'), release: dist });
  writeFileSync(join(dir, 'package.json'), JSON.stringify({ ...manifest, version: version ?? manifest.version }));
  execFileSync('npm', ['pack', '--silent', '--pack-destination', packages], { cwd: dir });
  rmSync(dir, { recursive: true });
  return name;
}
