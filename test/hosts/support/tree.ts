/** A minimal Debian tree, created by debootstrap and cached. Every host is an overlay on it. */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { undoAfterPart } from '../../../scripts/checks/leftovers.js';

const run = promisify(execFile);

/** The package's dependencies, and the tools that the tests use. */
const packages = [
  'systemd',
  'systemd-sysv',
  'dbus',
  'iproute2',
  'nftables',
  'rsync',
  'etcd-server',
  'etcd-client',
  'ca-certificates',
  'procps',
  'perl-base',
  'curl',
  'openssl',
  'libfaketime',
  'libatomic1',
  'libnss-systemd',
];

/** The path of the etcd-server package in the tree, for a test that installs it together with claudecluster. */
export const etcdPackage = '/opt/etcd-server.deb';

const suites = { '12': 'bookworm', '13': 'trixie' };

/** Throws an Error for an unknown Debian. */
function suiteOf(debian: string): string {
  const suite = suites[debian as keyof typeof suites];
  if (suite !== undefined) return suite;
  throw new Error(`HOSTS_DEBIAN=${debian}: the hosts run Debian ${Object.keys(suites).join(' or ')}`);
}

/** The directory for what takes long to download or install. */
export const cache = process.env.CLAUDECLUSTER_HOST_CACHE ?? '/var/cache/claudecluster-test-hosts';

/**
 * Returns the path of the tree, and creates it if this package list has none. `more` names additional Debian packages.
 * Hosts run Debian 13, unless `HOSTS_DEBIAN=12`.
 */
export async function hostTree(more: string[] = [], debian = process.env.HOSTS_DEBIAN ?? '13'): Promise<string> {
  const suite = suiteOf(debian);
  const tree = treePath(suite, more);
  if (existsSync(tree)) return tree;
  mkdirSync(cache, { recursive: true });
  const fresh = `${tree}.${process.pid}`;
  undoAfterPart('rm', '-rf', '--one-file-system', fresh);
  try {
    if (more.length === 0) {
      await bootstrap(fresh, suite);
    } else {
      // A list that has grown at its end starts from its earlier tree.
      const earlier = more.map((_, count) => treePath(suite, more.slice(0, count))).findLast(existsSync);
      await run('cp', ['-a', earlier ?? (await hostTree([], debian)), fresh]);
      await install(fresh, more);
    }
    if (!existsSync(tree)) renameSync(fresh, tree);
    return tree;
  } finally {
    rmSync(fresh, { recursive: true, force: true });
  }
}

function treePath(suite: string, more: string[]): string {
  const hash = createHash('sha256').update([suite, etcdPackage, ...packages, ...more].join());
  return join(cache, hash.digest('hex').slice(0, 12));
}

async function bootstrap(tree: string, suite: string): Promise<void> {
  const include = `--include=${packages.join(',')}`;
  await run('debootstrap', ['--variant=minbase', include, suite, tree, await debianMirror()], { maxBuffer: 1 << 26 });
  // As on a production host, the node runs its own etcd.
  symlinkSync('/dev/null', join(tree, 'etc/systemd/system/etcd.service'));
  rmSync(join(tree, 'etc/machine-id'), { force: true });
  writeFileSync(join(tree, 'etc/machine-id'), '');
  const archives = join(tree, 'var/cache/apt/archives');
  const etcd = readdirSync(archives).find((name) => name.startsWith('etcd-server_')) ?? '';
  renameSync(join(archives, etcd), join(tree, etcdPackage));
  rmSync(archives, { recursive: true, force: true });
  mkdirSync(join(archives, 'partial'), { recursive: true });
}

/** Installs with apt inside the tree, because debootstrap cannot unpack some packages in the right order. */
async function install(tree: string, names: string[]): Promise<void> {
  // The caller's TMPDIR does not exist in the tree, and the scripts of packages use it.
  const env = { ...process.env, DEBIAN_FRONTEND: 'noninteractive', TMPDIR: '/tmp' };
  // Java's package needs /proc. The mount ends with its namespace.
  const inTree = ['--pid', '--fork', `--mount-proc=${tree}/proc`, 'chroot', tree];
  const apt = (...words: string[]) =>
    run('unshare', [...inTree, 'apt-get', '-qq', ...words], { maxBuffer: 1 << 26, env });
  copyFileSync('/etc/resolv.conf', join(tree, 'etc/resolv.conf'));
  // A server that its package starts here would listen on the real machine's network.
  const policy = join(tree, 'usr/sbin/policy-rc.d');
  writeFileSync(policy, '#!/bin/sh\nexit 101\n', { mode: 0o755 });
  await apt('update');
  await apt('install', '-y', '--no-install-recommends', ...names);
  await apt('clean');
  rmSync(policy);
  rmSync(join(tree, 'var/lib/apt/lists'), { recursive: true, force: true });
}

/** The Debian mirror that this machine's apt uses. */
export async function debianMirror(): Promise<string> {
  const { stdout } = await run('apt-get', ['indextargets', '--format', '$(REPO_URI)', 'Created-By: Packages']);
  const [first] = stdout.split('\n').filter((uri) => /\/debian\/?$/.test(uri));
  if (first === undefined) throw new Error('apt knows no Debian archive: see /etc/apt/sources.list');
  return first;
}
