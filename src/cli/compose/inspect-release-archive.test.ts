import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { openArchive } from './inspect-release.ts';

const dir = tempDir('archive');
afterAll(() => removeDir(dir));
for (const name of ['release', 'runtimes/abc']) mkdirSync(join(dir, name), { recursive: true });
for (const name of ['release/index.js', 'release/guard.js', 'runtimes/abc/node']) writeFileSync(join(dir, name), '');
const pack = (from: string, ...names: string[]): string => {
  const file = join(dir, 'packed.tar.gz');
  execFileSync('tar', ['-czf', file, '-C', join(dir, from), ...names]);
  return file;
};

it.each([
  ['a release', ['release', '.'], false],
  ['a directory with a release', ['.', 'release'], false],
  ['a directory with a release, and its Node.js runtimes', ['.', 'release', 'runtimes'], true],
] as const)('openArchive extracts %s', async (_, [from, ...names], hasRuntimes) => {
  const { dir: release, runtimes, remove } = await openArchive(pack(from, ...names));
  expect(existsSync(join(release, 'index.js'))).toBe(true);
  expect(runtimes !== null && existsSync(join(runtimes, 'abc/node'))).toBe(hasRuntimes);
  await remove();
  expect(existsSync(release)).toBe(false);
});

it('openArchive extracts into TMPDIR, or /var/tmp by default', async () => {
  const tempRoot = join(dir, 'place');
  mkdirSync(tempRoot);
  const file = pack('release', '.');
  for (const [env, below] of [
    [{ PATH: process.env.PATH, TMPDIR: tempRoot }, tempRoot],
    [{ PATH: process.env.PATH }, '/var/tmp'],
  ] as const) {
    const archive = await openArchive(file, env);
    expect(archive.dir.startsWith(`${below}/`)).toBe(true);
    await archive.remove();
  }
});

it('openArchive distinguishes a full disk from an invalid archive and leaves no files', async () => {
  const bin = join(dir, 'bin');
  const tempRoot = join(dir, 'full');
  for (const one of [bin, tempRoot]) mkdirSync(one);
  const tarOutput =
    'tar: index.js: Wrote only 4608 of 10240 bytes\\ntar: Exiting with failure status due to previous errors';
  writeFileSync(join(bin, 'tar'), `#!/bin/sh\nprintf '%s\\n' '${tarOutput}' >&2\nexit 2\n`, { mode: 0o755 });
  const PATH = `${bin}:${process.env.PATH}`;
  // The program tar reads this kind of archive.
  writeFileSync(join(dir, 'release.tar.zst'), '(\xb5/\xfd', 'latin1');
  await expect(openArchive(join(dir, 'release.tar.zst'), { PATH, TMPDIR: tempRoot })).rejects.toMatchObject({
    code: 'disk',
    detail: { seen: 'Wrote only 4608 of 10240 bytes', next: expect.stringContaining('TMPDIR') },
  });
  expect(readdirSync(tempRoot)).toEqual([]);
  writeFileSync(join(dir, 'no.tar'), 'nothing');
  await expect(openArchive(join(dir, 'no.tar'))).rejects.toMatchObject({ code: 'release-invalid' });
  const gone = openArchive(join(dir, 'no.tar'), { PATH, TMPDIR: join(dir, 'gone') });
  await expect(gone).rejects.toMatchObject({ code: 'disk', detail: { seen: 'ENOENT' } });
});
