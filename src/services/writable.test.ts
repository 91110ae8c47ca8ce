import {
  chmodSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { createServiceBase } from './base-directory.ts';
import { addServiceRelease } from './testing/service-tree.ts';
import { copyOf, ensureCopy, pruneCopies } from './writable.ts';

const root = tempDir('writable');
afterAll(() => removeDir(root));

function releaseOf(name: string, writable: string[]) {
  const base = join(root, name);
  createServiceBase(base);
  const files = { 'var/a/page': 'packed', 'var/b/tool': '#!/bin/sh', 'other/file': '' };
  const release = addServiceRelease(base, { v: 2, writable }, files);
  return { base, release, dir: join(base, 'releases', release), copy: copyOf(base, release) };
}

it('a copy has the files of its directories, keeps its changes, and is deleted with its release', async () => {
  const { base, release, dir, copy } = releaseOf('lasts', ['var/a', 'var/b']);
  chmodSync(join(dir, 'var/a/page'), 0o444);
  await ensureCopy(base, release, 'writable');
  const ownerMode = (path: string): number => statSync(join(copy, path)).mode & 0o700;
  expect([readdirSync(copy), ownerMode('var/a/page'), ownerMode('var/b/tool')]).toEqual([['var'], 0o600, 0o700]);
  writeFileSync(join(copy, 'var/a/page'), 'changed');
  symlinkSync(join(root, 'lasts'), join(copy, 'var/a/link'));
  mkdirSync(join(copy, 'var/a/locked'), { mode: 0 });
  await ensureCopy(base, release, 'writable');
  await pruneCopies(base);
  expect([copy, dir].map((one) => readFileSync(join(one, 'var/a/page'), 'utf8'))).toEqual(['changed', 'packed']);
  rmSync(dir, { recursive: true });
  await pruneCopies(base);
  expect([readdirSync(join(base, 'writable')), existsSync(join(base, 'releases'))]).toEqual([[], true]);
});

it.each(['var', 'var/a'])('a release in which %s is a link gets no copy of var/a', async (link) => {
  const { base, release, dir, copy } = releaseOf(link.replace('/', '-'), ['var/a']);
  renameSync(join(dir, link), join(base, 'outside'));
  symlinkSync(join(base, 'outside'), join(dir, link));
  await expect(ensureCopy(base, release, 'writable')).rejects.toMatchObject({ code: 'release-invalid' });
  expect(existsSync(copy)).toBe(false);
});
