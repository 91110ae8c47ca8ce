import { mkdtempSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { createDisk, switchLink } from '../base/files.ts';
import { completeReleases, findReleaseDamage } from '../guard/trial/release-integrity.ts';
import { noteCommitted } from '../release/committed.ts';
import { prune } from '../release/prune.ts';
import { readSpec } from '../release/service-tree.ts';
import { hashTreeSync } from '../release/tree-hash.js';
import { verifyTreeFor } from '../release/verify.ts';
import { createServiceBase, emptyRelease } from './base-directory.ts';
import { addServiceRelease, writeServiceTree } from './testing/service-tree.ts';

const root = tempDir('service-base');
afterAll(() => removeDir(root));
const fresh = (): string => mkdtempSync(join(root, 'dir-'));
function newBase(name = 'shop'): string {
  const base = join(fresh(), name);
  createServiceBase(base);
  return base;
}

it('a service base that was interrupted at any change is completed with an intact empty release', () => {
  let changes = 0;
  createServiceBase(
    join(fresh(), 'shop'),
    createDisk(() => void changes++),
  );
  for (let crashAt = 0; crashAt < changes; crashAt += 1) {
    const base = join(fresh(), 'shop');
    let left = crashAt;
    const disk = createDisk(() => {
      if (left-- === 0) throw new Error('crash');
    });
    expect(() => createServiceBase(base, disk)).toThrow('crash');
    createServiceBase(base);
    expect([completeReleases(base), findReleaseDamage(base, emptyRelease), readSpec(join(base, 'dist'))]).toEqual([
      [emptyRelease],
      '',
      null,
    ]);
  }
}, 60_000);

it('a base accepts only releases of its own kind and service', async () => {
  const dir = fresh();
  const { buildHash } = writeServiceTree(dir, {}, { 'index.js': '', 'guard.js': '' });
  await expect(verifyTreeFor(fresh(), dir, buildHash)).rejects.toMatchObject({ code: 'verify-failed' });
  await expect(verifyTreeFor(newBase(), dir, hashTreeSync(dir).hash)).rejects.toMatchObject({ code: 'verify-failed' });
  await expect(verifyTreeFor(newBase('blog'), dir, buildHash)).rejects.toThrow('belongs to shop');
});

it.each(['/usr/../opt', '/usrx', '/etc', 'host/../opt', '..'])('a service release must not link to %s', (target) => {
  const dir = fresh();
  symlinkSync('/usr', join(dir, 'host'));
  symlinkSync(target, join(dir, 'link'));
  expect(() => writeServiceTree(dir)).toThrow('the link link leaves');
});

it.each(['{"v":1}', 'null', '{', ' '.repeat(70_000)])('an invalid spec is refused (%#)', (text) => {
  const dir = fresh();
  writeServiceTree(dir, {}, { '.claudecluster/service.json': text });
  expect(() => readSpec(dir)).toThrow('invalid service release');
});

it('pruning keeps the empty release and the three previous commits of a service', async () => {
  const base = newBase();
  const hashes = [...'12345'].map((version) => addServiceRelease(base, { version }));
  for (const hash of hashes) noteCommitted(base, hash, '');
  switchLink(join(base, 'dist'), `releases/${hashes[4]}`);
  expect(await prune(base, 0)).toEqual([hashes[0]]);
});
