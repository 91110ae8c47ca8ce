import { spawnSync } from 'node:child_process';
import { chmodSync, cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { checkEtcd, checkNode, findProgram, manualCommand, modulesAreCurrent } from './setup.js';

const scripts = fileURLToPath(new URL('..', import.meta.url));

let dir: string;
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'claudecluster-setup-test-'));
});
afterEach(() => rmSync(dir, { recursive: true, force: true }));

/** A clone without node_modules, in which `apt-get`, `npm` and the programs are what the test puts into bin/. */
function freshClone(programs: Record<string, string> = {}): void {
  mkdirSync(join(dir, 'scripts/lib'), { recursive: true });
  mkdirSync(join(dir, 'bin'));
  for (const file of ['setup.js', 'lib/setup.js']) cpSync(join(scripts, file), join(dir, 'scripts', file));
  writeFileSync(join(dir, 'package.json'), '{"type":"module"}');
  writeFileSync(join(dir, 'package-lock.json'), '{"packages":{}}');
  for (const [name, body] of Object.entries(programs)) {
    writeFileSync(join(dir, 'bin', name), `#!/bin/sh\n${body}\n`);
    chmodSync(join(dir, 'bin', name), 0o755);
  }
}

function runSetup(...args: string[]): { code: number | null; output: string } {
  const env = { ...process.env, PATH: join(dir, 'bin') };
  const ran = spawnSync(process.execPath, [join(dir, 'scripts/setup.js'), ...args], { env, encoding: 'utf8' });
  return { code: ran.status, output: ran.stdout + ran.stderr };
}

const everything = {
  npm: 'exit 0',
  git: '',
  curl: '',
  openssl: '',
  restic: '',
  postgres: '',
  'redis-server': '',
  python3: '',
  etcd: '',
  rsync: '',
  haproxy: '',
  pebble: '',
  skopeo: '',
  pasta: '',
  'docker-registry': '',
  buildah: '',
  umoci: '',
  busybox: '',
  ssh: '',
  sshd: '',
  nft: '',
  ip: '',
  etcdctl: '',
  promtool: '',
  shellcheck: '',
  chromium: '',
  debootstrap: '',
  'systemd-nspawn': '',
};

describe('setup of a fresh clone', () => {
  it('prints its usage without any installed package', () => {
    freshClone();
    const { code, output } = runSetup('--for', 'nothing');
    expect(output).toContain('test|cluster|versions|hosts|apps|lintian|guests|faults|page|demo|bench|sim|ci');
    expect(code).toBe(2);
  });

  it('installs the packages once and reports it', () => {
    const node = `node-${process.platform}-${process.arch}`;
    const made = [`${node}/bin/node`, '.bin/mcp-inspector'].map((file) => `"$3/node_modules/${file}"`);
    const make = made.map((file) => `/bin/mkdir -p ${file} && /bin/rmdir ${file} && /bin/cp /bin/true ${file}`);
    const npm = `[ "$1" = install ] && ${make.join(' && ')}\nexit 0`;
    freshClone({ ...everything, npm });
    expect(runSetup('--for', 'ci')).toMatchObject({
      code: 0,
      output: expect.stringContaining('npm ci (there is no node_modules)'),
    });
    mkdirSync(join(dir, 'node_modules'), { recursive: true });
    writeFileSync(join(dir, 'node_modules/.package-lock.json'), '{"packages":{}}');
    mkdirSync(join(dir, 'dist'));
    writeFileSync(join(dir, 'dist/version.json'), '{}');
    expect(runSetup('--for', 'ci')).toEqual({ code: 0, output: '' });
  });

  it('ends with a clear message when npm ci fails', () => {
    freshClone({ ...everything, npm: 'exit 1' });
    const { code, output } = runSetup('--for', 'ci');
    expect(output).toContain('npm ci');
    expect(output).toContain('failed');
    expect(code).toBe(1);
  });

  it('continues if the faster Node.js for the simulation cannot be installed', () => {
    freshClone({ ...everything, npm: '[ "$1" != install ]' });
    expect(runSetup('--for', 'sim').code).toBe(0);
  });

  it('rejects an old etcd and names the minimum version', () => {
    freshClone({ ...everything, etcd: 'echo "etcd Version: 3.3.25"; echo "Git SHA: x"' });
    const { code, output } = runSetup('--for', 'ci');
    expect(output).toContain('etcd 3.3.25 is too old: 3.4 or newer is needed');
    expect(output).toContain('first in PATH');
    expect(code).toBe(1);
    for (const version of ['3.4.23', '3.5.16', '3.10.0-rc.1', '4.0.0']) {
      expect(() => checkEtcd(`etcd Version: ${version}\n`)).not.toThrow();
    }
    for (const words of ['', 'another thing', null]) expect(() => checkEtcd(words)).not.toThrow();
  });

  it('asks for python3-venv if Python cannot create a virtual environment', () => {
    freshClone({ ...everything, python3: 'exit 1' });
    expect(runSetup('--for', 'cluster')).toMatchObject({ code: 1, output: expect.stringContaining('python3-venv') });
  });

  it('prints the manual command if apt-get fails', () => {
    const { npm, rsync } = everything;
    freshClone({ npm, rsync, 'apt-get': 'echo "E: no network" >&2; exit 100', env: '/usr/bin/env "$@"' });
    const { code, output } = runSetup('--for', 'demo');
    expect(output).toContain('sudo apt-get update && sudo apt-get install -y --no-install-recommends etcd-server');
    expect(output).not.toContain('    at ');
    expect(code).toBe(1);
  });
});

describe('setup checks', () => {
  it('accept Node.js 26 and newer', () => {
    for (const version of ['26.0.0', '27.1.0', '100.0.0']) expect(() => checkNode(version)).not.toThrow();
    for (const version of ['20.20.2', '24.21.0', '25.9.0']) expect(() => checkNode(version)).toThrow(/26 or newer/);
  });

  it('detect a missing or outdated package and ignore those of other platforms', () => {
    const lock = {
      packages: {
        '': {},
        'node_modules/a': { version: '1.0.0' },
        'node_modules/b': { version: '2.0.0', optional: true },
      },
    };
    expect(modulesAreCurrent(lock, { packages: { 'node_modules/a': { version: '1.0.0' } } })).toBe(true);
    expect(modulesAreCurrent(lock, { packages: { 'node_modules/a': { version: '1.0.1' } } })).toBe(false);
    expect(modulesAreCurrent(lock, {})).toBe(false);
  });

  it('find only executable files in PATH', () => {
    writeFileSync(join(dir, 'plain'), '');
    expect(findProgram('plain', dir)).toBeUndefined();
    expect(findProgram('node', dirname(process.execPath))).toBe(process.execPath);
  });

  it('suggest one install command for all packages', () => {
    expect(manualCommand(['etcd-server', 'rsync'])).toMatch(/install .* etcd-server rsync$/);
  });
});
