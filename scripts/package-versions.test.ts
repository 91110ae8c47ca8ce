/** Runs the package's scripts on a temporary root. test/hosts/upgrade-path.test.ts has dpkg run them. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { beforeEach, expect, it } from 'vitest';
import { downgradeThroughError, previousRelease, upgradeThroughError } from '../src/base/previous-release.ts';
import { removeDir, tempDir } from '../test/support/temp.ts';
import { files } from './lib/package-files.js';

const home = 'usr/lib/claudecluster';
const base = 'var/lib/claudecluster';

let root: string;

function write(path: string, text = ''): void {
  mkdirSync(dirname(join(root, path)), { recursive: true });
  writeFileSync(join(root, path), text);
}

const writeRelease = (dir: string, version: string): void =>
  write(`${dir}/version.json`, JSON.stringify({ version }, null, 2));
const listAll = (): string[] => readdirSync(root, { recursive: true, encoding: 'utf8' }).sort();

function run(script: string, ...args: string[]): { status: number | null; stderr: string } {
  const text = readFileSync(join(files, 'debian', script), 'utf8').replace(/\/(usr\/lib|var\/lib|etc)\//g, `${root}$&`);
  return spawnSync('sh', ['-c', text, script, ...args], { encoding: 'utf8' });
}

beforeEach(() => {
  root = tempDir('package-scripts');
  for (const name of ['node', 'host-guard.js', 'host.json']) write(`${home}/${name}`);
  for (const dir of [`${home}/release`, `${base}/dist`]) writeRelease(dir, previousRelease.version);
  return () => removeDir(root);
});

it.each([
  ['upgrade', `${home}/release`],
  ['upgrade', `${base}/dist`],
  ['upgrade', `${base}/dist.bak`],
  ['install', `${base}/dist`],
])('the package refuses to %s if %s is before the previous release, and changes nothing', (verb, dir) => {
  writeRelease(dir, '0.8.12');
  const before = listAll();
  const { status, stderr } = run('preinst', verb);
  const { message, detail } = upgradeThroughError('');
  for (const part of [message, '0.8.12', detail.next]) expect(stderr).toContain(part);
  expect([status, listAll()]).toEqual([1, before]);
});

it.each([previousRelease.version, `${previousRelease.version}-rc.1`, '10.0.0'])(
  'the package upgrades %s',
  (version) => {
    writeRelease(`${base}/dist`, version);
    expect(run('preinst', 'upgrade')).toMatchObject({ status: 0, stderr: '' });
    expect(listAll()).toContain(`${home}/previous/in-charge`);
  },
);

it('the package refuses a downgrade past the previous release, also while the previous guard is in charge', () => {
  write(`${home}/previous/in-charge`);
  const before = listAll();
  const { status, stderr } = run('prerm', 'upgrade', '0.8.0');
  const { message, detail } = downgradeThroughError('0.8.0');
  for (const part of [message, detail.next]) expect(stderr).toContain(part);
  // dpkg continues with the older package's preinst, which preserves the guard as this one does.
  expect([status, run('preinst', 'upgrade').status]).toEqual([1, 1]);
  expect([run('postinst', 'abort-upgrade').status, listAll()]).toEqual([0, before]);
  expect([run('prerm', 'upgrade', previousRelease.version).status, listAll()]).toEqual([0, before]);
});
