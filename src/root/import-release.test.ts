import { chownSync, mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { makeRelease } from '../../test/support/minimal-releases.ts';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { ClusterError } from '../errors.ts';
import { importHostRelease } from './import-release.ts';
import { readReleaseRules } from './release-rules.ts';

const dir = tempDir('take-in');
afterAll(() => removeDir(dir));

it('the root helper neither imports nor runs a release that fails its own signature check', async () => {
  const base = join(dir, 'strict');
  mkdirSync(join(base, 'releases'), { recursive: true });
  const from = join(dir, 'unsigned');
  const hash = await makeRelease(from, { 'package.json': '{"claudecluster":{"host":1}}' });
  const owner = { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 };
  const ran: string[] = [];
  const selfTest = async (at: string) => void ran.push(at);
  const admit = async () => Promise.reject(new ClusterError('refused', 'not signed'));
  const request = { base, from, hash, owner, bytesMax: 1_000_000, reserveBytes: 0, selfTest };
  await expect(importHostRelease({ ...request, admit })).rejects.toMatchObject({
    code: 'refused',
    message: 'not signed',
  });
  expect([ran, readdirSync(join(base, 'releases'))]).toEqual([[], []]);
  await expect(importHostRelease(request)).resolves.toMatchObject({ alreadyThere: false });
});

it.each([
  ['nodeId: n1\n', false],
  ['releases: {}\n', false],
  ['releases: { require: none }\n', false],
  ['releases: { require: signed }\n', true],
  ['releases: { require: signed-twice }\n', true],
  ['releases: signed\n', true],
  ['releases: [\n', true],
  ['releases:\n', true],
  ['releases: []\n', true],
  ['releases: { requrie: signed }\n', true],
  ['', true],
])('root reads in %j whether releases must be signed: %s', (text, required) => {
  const config = join(dir, 'config.yaml');
  writeFileSync(config, text);
  expect(readReleaseRules(config).releases.require).toBe(required ? 'signed' : 'none');
  expect(readReleaseRules(join(dir, 'no such file')).releases.require).toBe('none');
});

it('the root helper uses the configured retention and disk reserve, with defaults for invalid values', () => {
  const config = join(dir, 'config.yaml');
  const read = (text: string) => {
    writeFileSync(config, text);
    const { keepReleases, diskReserveBytes, pushBytesMax } = readReleaseRules(config);
    return [keepReleases, diskReserveBytes, pushBytesMax];
  };
  expect(read('keepReleases: 7\ndiskReserveBytes: 0\npushBytesMax: 5000000000\n')).toEqual([7, 0, 5_000_000_000]);
  const usual = [3, undefined, 2 * 1024 ** 3];
  expect(read('keepReleases: many\ndiskReserveBytes: -1\n')).toEqual(usual);
  expect(read('keepReleases: 101\ndiskReserveBytes: 0.5\npushBytesMax: 0\n')).toEqual(usual);
  expect(read('nodeId: n1\n')).toEqual(usual);
});

it('the root helper verifies a fetched release before reading it, so a symlink cannot redirect it', async () => {
  const base = join(dir, 'base');
  mkdirSync(join(base, 'releases'), { recursive: true });
  const from = join(dir, 'fetched');
  const hash = await makeRelease(from);
  const secret = join(dir, 'elsewhere.json');
  writeFileSync(secret, JSON.stringify({ version: 'secret', claudecluster: { host: 99 } }));
  rmSync(join(from, 'package.json'));
  symlinkSync(secret, join(from, 'package.json'));
  const owner = { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 };
  const taken = importHostRelease({ base, from, hash, owner, bytesMax: 1_000_000, reserveBytes: 0 });
  await expect(taken).rejects.toMatchObject({
    code: 'release-invalid',
    message: expect.not.stringContaining('secret'),
  });
  expect(readdirSync(join(base, 'releases'))).toEqual([]);
});

// Only root can create files for other users.
it("the files of an imported release must belong to the daemon's user or the receiving user", {
  tags: 'root',
}, async () => {
  const base = join(dir, 'owners');
  mkdirSync(join(base, 'releases'), { recursive: true });
  const from = join(dir, 'received');
  const hash = await makeRelease(from, { 'package.json': '{"claudecluster":{"host":1}}' });
  const [owner, receiver] = [{ uid: 0, gid: 0 }, 4242];
  chownSync(join(from, 'index.js'), receiver, 0);
  const fetched = { base, from, hash, owner, bytesMax: 1_000_000, reserveBytes: 0 };
  await expect(importHostRelease(fetched)).rejects.toMatchObject({
    code: 'refused',
    detail: { seen: expect.stringContaining('owned by another user') },
  });
  expect(await importHostRelease({ ...fetched, receiver })).toMatchObject({ alreadyThere: false });
});
