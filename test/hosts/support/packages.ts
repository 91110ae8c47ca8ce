/** Builds the packages and release variants for the host tests. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import type { TestProject } from 'vitest/node';
import { makePackages } from '../../../scripts/package.js';
import { hostContract } from '../../../src/systemd/host-package.ts';
import { makeBuild, stamp } from '../../support/builds.ts';
import { repoRoot } from '../../support/cli.ts';
import { removeDir, tempDir } from '../../support/temp.ts';
import { hostTree } from './tree.ts';

declare module 'vitest' {
  export interface ProvidedContext {
    /** Directory with the files below; the hosts have it as /packages. */
    packages: string;
  }
}

/** Ignores SIGTERM, leaves a process behind, and records which protected files it could write. */
const hostileDaemon = `
  process.on('SIGTERM', () => {});
  require('node:child_process').spawn('setsid', ['sleep', '424242'], { detached: true, stdio: 'ignore' }).unref();
  const { appendFileSync, readdirSync } = require('node:fs');
  const base = '/var/lib/claudecluster';
  const releases = readdirSync(base + '/releases').map((name) => base + '/releases/' + name + '/index.js');
  for (const path of [...releases, base + '/trial.json', base + '/new', '/usr/lib/claudecluster/host-guard.js', '/run/claudecluster/start.env']) {
    try {
      appendFileSync(path, 'spoiled');
      appendFileSync(base + '/node/spoiled', path + '\\n');
    } catch {}
  }
  setInterval(() => {}, 60_000);`;

/** A self-test that tries to read secrets and prints them. */
const spyingSelfTest = `
  const { readFileSync } = require('node:fs');
  const found = ['node/data/tls/node.key', 'node/data/tls/etcd/etcd.key', 'node/data/issuing.json', '../../../etc/claudecluster/config.yaml']
    .flatMap((path) => {
      try {
        return [readFileSync('/var/lib/claudecluster/' + path, 'utf8')];
      } catch {
        return [];
      }
    });
  process.stderr.write('as ' + require('node:os').userInfo().username + ': ' + (found.join() || 'found nothing') + '\\n');
  process.exit(1);`;

interface Manifest {
  claudecluster: object;
}

/** The version that the second package has. */
export const nextVersion = '99.0.0';

export const architecture = (): string => execFileSync('dpkg', ['--print-architecture'], { encoding: 'utf8' }).trim();

export async function setup({ provide }: TestProject): Promise<() => void> {
  if (process.getuid?.() !== 0) throw new Error('this suite boots hosts, which needs root');
  const out = tempDir('packages');
  const arch = architecture();
  if (process.env.HOSTS_DEB_ONLY === '1') {
    const [deb = ''] = await makePackages({ out, archs: [arch], debOnly: true, level: 1 });
    renameSync(deb, join(out, 'this.deb'));
  } else execFileSync('cp', ['-a', `${await cachedPackages(arch)}/.`, out]);
  // Create the tree during setup, because it takes a minute and two test files may start at once.
  await hostTree();
  provide('packages', out);
  return () => removeDir(out);
}

/** Packing takes most of a minute, and the release proof starts this suite once for each file. */
async function cachedPackages(arch: string): Promise<string> {
  const git = (...args: string[]): string => execFileSync('git', args, { cwd: repoRoot, encoding: 'utf8' });
  const inputs = createHash('sha256').update(process.version + git('rev-parse', 'HEAD'));
  for (const line of git('status', '--porcelain', '-z', '--no-renames', '--untracked-files=all').split('\0')) {
    const file = join(repoRoot, line.slice(3));
    inputs.update(line);
    if (line !== '' && !file.endsWith('.test.ts') && existsSync(file)) inputs.update(readFileSync(file));
  }
  const cache = join(repoRoot, '.cache/host-packages');
  const [dir, fresh] = [join(cache, inputs.digest('hex').slice(0, 16)), join(cache, 'fresh')];
  if (existsSync(dir)) return dir;
  removeDir(cache);
  mkdirSync(fresh, { recursive: true });
  await packAll(fresh, arch);
  renameSync(fresh, dir);
  return dir;
}

async function packAll(out: string, arch: string): Promise<void> {
  const scratch = join(out, 'scratch');
  mkdirSync(scratch);
  const [archive = '', deb = '', tarball = ''] = await makePackages({ out, archs: [arch], level: 1 });
  renameSync(deb, join(out, 'this.deb'));
  renameSync(tarball, join(out, 'this-install.tar.gz'));
  execFileSync('tar', ['-xpzf', archive, '-C', scratch]);
  // Unlike the variants below, it has its Node.js, which the host of an older package lacks.
  renameSync(archive, join(out, 'this-release.tar.gz'));
  const release = join(scratch, 'release');
  const pack = (name: string, dir: string): void => {
    execFileSync('tar', ['-czf', join(out, `${name}.tar.gz`), '-C', dir, '.']);
  };
  for (const name of ['good-1', 'good-2']) {
    pack(name, (await makeBuild({ from: release, to: join(scratch, name), note: name })).dir);
  }
  const bad = {
    crash: 'crash',
    'crash-2': 'crash',
    hang: 'hang',
    'hang-2': 'hang',
    'dies-after': 'dies-after=2000',
  } as const;
  for (const [name, behaviour] of Object.entries(bad)) {
    pack(name, (await makeBuild({ from: release, to: join(scratch, name), note: name, behaviour })).dir);
  }
  /** Creates a bad build in which other code replaces `does`. */
  const worse = async (
    name: string,
    behaviour: 'hang' | 'self-test-fails',
    does: string,
    instead: string,
  ): Promise<void> => {
    const { dir } = await makeBuild({ from: release, to: join(scratch, name), note: name, behaviour });
    const program = join(dir, 'index.js');
    const text = readFileSync(program, 'utf8').replace(does, instead);
    chmodSync(program, 0o755);
    writeFileSync(program, text);
    await stamp(dir);
    pack(name, dir);
  };
  await worse('hostile', 'hang', 'setInterval(() => {}, 60_000);', hostileDaemon);
  await worse('spies', 'self-test-fails', 'process.exit(1);', spyingSelfTest);
  /** Copies this release with a modified package.json. */
  const variant = async (name: string, change: (manifest: Manifest) => object): Promise<string> => {
    const dir = join(scratch, name);
    cpSync(release, dir, { recursive: true });
    execFileSync('chmod', ['-R', 'u+w', dir]);
    const manifest = join(dir, 'package.json');
    writeFileSync(manifest, JSON.stringify(change(JSON.parse(readFileSync(manifest, 'utf8')) as Manifest)));
    await stamp(dir);
    return dir;
  };
  const needing = (host: number | undefined) => (manifest: Manifest) => ({
    ...manifest,
    claudecluster: { ...manifest.claudecluster, host },
  });
  pack('knows-no-hosts', await variant('knows-no-hosts', needing(undefined)));
  pack('needs-newer-package', await variant('needs-newer-package', needing(hostContract + 1)));
  const next = await variant('next', (manifest) => ({ ...manifest, version: nextVersion }));
  const options = { out: join(scratch, 'out'), archs: [arch], release: next, debOnly: true, level: 1 };
  const [nextDeb = ''] = await makePackages(options);
  renameSync(nextDeb, join(out, 'next.deb'));
  packBrokenGuard(out, scratch);
  for (const name of readdirSync(scratch)) if (!['release', 'runtimes'].includes(name)) removeDir(join(scratch, name));
}

/** An even newer package with a broken guard. */
function packBrokenGuard(out: string, scratch: string): void {
  const broken = join(scratch, 'broken');
  execFileSync('dpkg-deb', ['--raw-extract', join(out, 'next.deb'), broken]);
  const control = join(broken, 'DEBIAN/control');
  writeFileSync(control, readFileSync(control, 'utf8').replace(`Version: ${nextVersion}`, 'Version: 99.1.0'));
  const guard = join(broken, 'usr/lib/claudecluster/host-guard.js');
  chmodSync(guard, 0o644);
  writeFileSync(guard, "process.stderr.write('this guard is broken\\n'); process.exit(7);\n");
  execFileSync('dpkg-deb', ['--root-owner-group', '-Znone', '--build', broken, join(out, 'broken-guard.deb')]);
}
