import { chmodSync, cpSync, mkdirSync, mkdtempSync, symlinkSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { createDisk, switchLink } from '../base/files.ts';
import { completeReleases, findReleaseDamage } from '../guard/trial/release-integrity.ts';
import type { Transfer } from '../ports/transfer.ts';
import { noteCommitted } from '../release/committed.ts';
import { prune } from '../release/prune.ts';
import { readSpec } from '../release/service-tree.ts';
import { stageRelease } from '../release/stage.ts';
import { releasePath } from '../release/store.ts';
import { preparePartial } from '../release/transfer.ts';
import { hashTreeSync } from '../release/tree-hash.js';
import { verifyTreeFor } from '../release/verify.ts';
import { importHostRelease } from '../root/import-release.ts';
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

it('a service release with links is staged without a self-test, imported, and repaired in place', async () => {
  const [dir, inbox, base] = [fresh(), newBase(), newBase()];
  mkdirSync(join(dir, 'empty'));
  symlinkSync('/usr', join(dir, 'host'));
  symlinkSync('host/bin/env', join(dir, 'env'));
  const hash = writeServiceTree(dir, {}, { large: 'x'.repeat(300_000) }).buildHash;
  expect(() => hashTreeSync(dir)).toThrow('leaves the release');
  const pull = async ({ into }: { into: string }) => {
    cpSync(dir, into, { recursive: true, verbatimSymlinks: true });
    return { bytesTransferred: 1 };
  };
  await stageRelease({
    base: inbox,
    hash,
    transfer: { pull } as unknown as Transfer,
    openPipe: () => expect.unreachable(),
    reserveBytes: 0,
  });
  const options = { base, from: releasePath(inbox, hash), hash, owner: userInfo(), bytesMax: 1e6, reserveBytes: 0 };
  const { path } = (await importHostRelease(options)).release;
  switchLink(join(base, 'dist'), `releases/${hash}`);
  chmodSync(path, 0o755);
  writeFileSync(join(path, 'version.json'), '');
  expect(findReleaseDamage(base, hash)).toContain('has the hash');
  await importHostRelease(options);
  expect(findReleaseDamage(base, hash)).toBe('');
  expect((await preparePartial(base, 'a'.repeat(64))).have).not.toContain(path);
});

it('pruning keeps the empty release and the three previous commits of a service', async () => {
  const base = newBase();
  const hashes = [...'12345'].map((version) => addServiceRelease(base, { version }));
  for (const hash of hashes) noteCommitted(base, hash, '');
  switchLink(join(base, 'dist'), `releases/${hashes[4]}`);
  expect(await prune(base, 0)).toEqual([hashes[0]]);
});
