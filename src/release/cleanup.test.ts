import { chmodSync, linkSync, mkdirSync, readdirSync, rmSync, statSync, utimesSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { storeRelease } from '../../test/support/minimal-releases.ts';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { purgeStale, removeStale } from './cleanup.ts';
import { withPartialLock } from './install.ts';
import { separateIfSpaceAllows } from './separate.ts';

let base: string;
beforeEach(() => {
  base = tempDir('tidy');
});
afterEach(() => removeDir(base));

const [release, partial, gone, other] = ['a', 'b', 'c', 'd'].map((letter) => letter.repeat(64));
const names = (): string[] => readdirSync(join(base, 'releases')).sort();
function make(...dirs: string[]): void {
  for (const dir of dirs) mkdirSync(join(base, 'releases', dir, 'sub'), { recursive: true });
}

it('cleanup removes leftovers of crashes, even read-only ones, and keeps releases and unknown files', async () => {
  make(`${release}`, `${partial}.partial`, `${gone}.gone`, 'notes.partial');
  chmodSync(join(base, 'releases', `${gone}.gone`), 0o555);
  expect((await removeStale(base)).sort()).toEqual([`${partial}.partial`, `${gone}.gone`].sort());
  expect(names()).toEqual([`${release}`, 'notes.partial'].sort());
  expect(await removeStale(base)).toEqual([]);
  expect(await removeStale(join(base, 'nowhere'))).toEqual([]);
});

it('cleanup keeps a partial that is being received', async () => {
  make(`${partial}.partial`, `${other}.partial`);
  await withPartialLock(base, `${partial}`, undefined, async () => {
    expect(await removeStale(base)).toEqual([`${other}.partial`]);
  });
  expect(await removeStale(base)).toEqual([`${partial}.partial`]);
});

it('cleanup keeps a recent partial regardless of its file times, and removes a half-deleted release', async () => {
  make(`${partial}.partial`, `${gone}.gone`);
  utimesSync(join(base, 'releases', `${partial}.partial`), 0, 0);
  expect(await purgeStale(base, { reserveBytes: 0 })).toEqual([`${gone}.gone`]);
  expect(names()).toEqual([`${partial}.partial`]);
});

it('cleanup removes all partials if free space is below the disk reserve', async () => {
  make(`${partial}.partial`);
  expect(await purgeStale(base, { reserveBytes: Number.MAX_SAFE_INTEGER })).toEqual([`${partial}.partial`]);
});

it('cleanup separates hard-linked files only if the disk reserve stays free', async () => {
  const hashes = [];
  for (const note of ['one', 'two'])
    hashes.push(await storeRelease(base, join(base, note), { 'lib/shared': 'equal', note }));
  const [one, two] = hashes.map((hash) => join(base, 'releases', hash, 'lib/shared')) as [string, string];
  chmodSync(join(two, '..'), 0o755);
  rmSync(two);
  linkSync(one, two);
  const kept = await separateIfSpaceAllows(base, { reserveBytes: Number.MAX_SAFE_INTEGER });
  expect(kept).toMatchObject({ separated: 0, left: { files: 2 } });
  expect(statSync(two).nlink).toBe(2);
  expect(await separateIfSpaceAllows(base, { reserveBytes: 0 })).toMatchObject({ separated: 1, left: { files: 0 } });
});
