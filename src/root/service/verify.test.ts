import { linkSync, readFileSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { tempDir } from '../../../test/support/temp.ts';
import { writeList } from '../../release/hash.ts';
import { releasePath } from '../../release/store.ts';
import { listOfTree } from '../../release/stored-list.ts';
import { removeTree } from '../../release/tree.ts';
import { verifyRelease } from '../../release/verify.ts';
import { createServiceBase } from '../../services/base-directory.ts';
import { addServiceRelease } from '../../services/testing/service-tree.ts';
import { createSharedHash } from './verify.ts';

const bytesRead = (): number => Number(/^rchar: (\d+)/.exec(readFileSync('/proc/self/io', 'utf8'))?.[1]);

it('the hourly hash reads a shared file once, and finds its damage in each release', async () => {
  const dir = tempDir('shared-hash');
  onTestFinished(() => removeTree(dir));
  const base = join(dir, 'shop');
  createServiceBase(base);
  const library = 'x'.repeat(4_000_000);
  const releases = ['1.0.0', '2.0.0', '3.0.0'].map((version) => addServiceRelease(base, { version }, { library }));
  const [file = '', ...others] = releases.map((hash) => join(releasePath(base, hash), 'library'));
  for (const other of others) {
    rmSync(other);
    linkSync(file, other);
  }
  for (const hash of releases) await writeList(base, 1, listOfTree(await verifyRelease(base, hash)));

  const [hashOnce, before] = [createSharedHash(base), bytesRead()];
  for (const hash of releases) await hashOnce(hash);
  expect(Math.round((bytesRead() - before) / library.length)).toBe(1);

  const { atime, mtime } = statSync(file);
  writeFileSync(file, library.toUpperCase());
  utimesSync(file, atime, mtime);
  const hashAgain = createSharedHash(base);
  for (const hash of releases) await expect(hashAgain(hash)).rejects.toMatchObject({ code: 'verify-failed' });
});
