import { mkdirSync, writeFileSync } from 'node:fs';
import { copyFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { manyFiles, sharedInodes, stampTree, storeRelease, writeFiles } from '../../test/support/minimal-releases.ts';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { rsync } from '../adapters/rsync/index.ts';
import { partialPath, releasePath } from './store.ts';
import { type CloneFile, copyIntoPartial, seedByClone } from './transfer.ts';
import { removeTree } from './tree.ts';
import { verifyRelease, verifyTree } from './verify.ts';

let base: string;
let dir: string;
beforeEach(() => {
  const scratch = tempDir('inodes');
  base = join(scratch, 'node');
  dir = join(scratch, 'build');
  mkdirSync(base);
});
afterEach(() => removeDir(join(base, '..')));

async function nextBuild(): Promise<string> {
  writeFiles(dir, { 'lib/d0/f1.bin': 'changed' });
  return stampTree(dir);
}

describe('two releases on a disk', () => {
  it('share no inode after the second one is imported', async () => {
    const first = await storeRelease(base, dir, manyFiles(30, 2_000));
    const second = await storeRelease(base, dir, { 'lib/d0/f1.bin': 'changed' });
    expect(sharedInodes(releasePath(base, first), releasePath(base, second))).toEqual([]);
    await verifyRelease(base, first);
    await verifyRelease(base, second);
  });

  it('share no inode while the second one is a partial', async () => {
    const first = await storeRelease(base, dir, manyFiles(30, 2_000));
    const hash = await nextBuild();
    await copyIntoPartial({ transfer: rsync, base, hash, from: dir });
    expect(sharedInodes(releasePath(base, first), partialPath(base, hash))).toEqual([]);
  });

  it('are independent: a write to one does not change the other', async () => {
    const first = await storeRelease(base, dir, manyFiles(3, 2_000));
    const second = await storeRelease(base, dir, { 'lib/d0/f1.bin': 'changed' });
    writeFileSync(join(releasePath(base, second), 'guard.js'), '');
    await verifyRelease(base, first);
    await expect(verifyRelease(base, second)).rejects.toMatchObject({ code: 'verify-failed' });
  });
});

describe('a partial seeded from the newest release', () => {
  const begin = async (hash: string, release: string, clone: CloneFile): Promise<void> => {
    mkdirSync(partialPath(base, hash), { recursive: true });
    await seedByClone(partialPath(base, hash), releasePath(base, release), clone);
    await copyIntoPartial({ transfer: rsync, base, hash, from: dir });
  };

  it('matches the source even if that release was modified', async () => {
    const first = await storeRelease(base, dir, { ...manyFiles(20, 2_000), 'was/a/dir': 'x', 'was-a-file': 'y' });
    writeFileSync(join(releasePath(base, first), 'lib/d0/f3.bin'), 'rot');
    await removeTree(join(dir, 'was'));
    await removeTree(join(dir, 'was-a-file'));
    writeFiles(dir, { was: 'a file now', 'was-a-file/now/a': 'directory' });
    const hash = await nextBuild();
    let clones = 0;
    await begin(hash, first, async (from, to) => {
      clones += 1;
      await copyFile(from, to);
    });
    expect(clones).toBeGreaterThan(20);
    await verifyTree(partialPath(base, hash), hash);
    expect(sharedInodes(releasePath(base, first), partialPath(base, hash))).toEqual([]);
  });

  it('is completed even if the file system cannot clone', async () => {
    const first = await storeRelease(base, dir, manyFiles(20, 2_000));
    const hash = await nextBuild();
    let asked = 0;
    await begin(hash, first, async () => {
      asked += 1;
      throw Object.assign(new Error('not supported'), { code: 'ENOTSUP' });
    });
    expect(asked).toBe(1);
    await verifyTree(partialPath(base, hash), hash);
  });
});
