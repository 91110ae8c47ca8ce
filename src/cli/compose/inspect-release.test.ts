import { chmodSync, existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeEach, expect, it } from 'vitest';
import { shape, stampTree, writeFiles } from '../../../test/support/minimal-releases.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { hashRelease } from '../../release/hash.ts';
import { inspectRelease } from './inspect-release.ts';

const dir = tempDir('inspect');
afterAll(() => removeDir(dir));

const setModes = (program: number, others: number): void => {
  for (const name of Object.keys(shape)) chmodSync(join(dir, name), name === 'index.js' ? program : others);
};
let hash: string;
beforeEach(async () => {
  // Only root can overwrite a read-only file.
  for (const name of Object.keys(shape)) rmSync(join(dir, name), { force: true });
  writeFiles(dir, shape);
  setModes(0o555, 0o444);
  hash = await stampTree(dir);
});

it.each([
  ['npm installed', 0o755, 0o644],
  ['was copied under umask 077', 0o500, 0o400],
])('inspectRelease restores the modes of a build that %s in a temporary copy', async (_, program, others) => {
  setModes(program, others);
  const release = await inspectRelease(dir);
  expect((await hashRelease(release.dir)).hash).toBe(hash);
  await release.done();
  expect(existsSync(release.dir)).toBe(false);
  expect(existsSync(dir)).toBe(true);
});

it('inspectRelease refuses a build with changed content, regardless of its modes', async () => {
  setModes(0o755, 0o644);
  writeFileSync(join(dir, 'index.js'), 'changed');
  await expect(inspectRelease(dir)).rejects.toMatchObject({ code: 'release-invalid' });
});
