import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { type Walk, walkFiles } from './walk.ts';

const dir = tempDir('walk');
afterAll(() => removeDir(dir));
for (const path of ['a/deep/3', 'a/2', 'b/2', 'z']) {
  mkdirSync(dirname(join(dir, path)), { recursive: true });
  writeFileSync(join(dir, path), '');
}
symlinkSync('..', join(dir, 'b/loop'));

it.each<[string, Walk, string[]]>([
  ['lists the upper levels first, and follows no link', {}, ['z', 'a/2', 'b/2', 'b/loop', 'a/deep/3']],
  ['stops at the last level', { levelsMax: 2 }, ['z', 'a/2', 'b/2', 'b/loop']],
  ['stops after the last directory', { directoriesMax: 2 }, ['z', 'a/2']],
  ['skips a directory with everything in it', { enters: (name) => name !== 'a' }, ['z', 'b/2', 'b/loop']],
  ['counts levels from its top', { top: 'a', levelsMax: 2 }, ['a/2', 'a/deep/3']],
  ['finds nothing in a missing directory', { top: 'missing' }, []],
])('a search of a project %s', (_, walk, paths) => {
  expect(Array.from(walkFiles(dir, walk), ({ path }) => path)).toEqual(paths);
});
