import { createHash } from 'node:crypto';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeEach, expect, it, vi } from 'vitest';
import { makeRelease } from '../../test/support/minimal-releases.ts';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { prune } from '../release/prune.ts';
import { hasRuntime, pruneRuntimes, rememberingRuntimes, runtimePath, skippingUnchanged } from '../release/runtime.ts';
import { importHostRelease, importHostRuntime } from './import-release.ts';

const dirs: string[] = [];
let dir = '';
let base = '';
beforeEach(() => {
  dir = tempDir('take-in-runtime');
  dirs.push(dir);
  base = join(dir, 'base');
  // The package uses the same layout.
  mkdirSync(join(base, 'releases'), { recursive: true });
});
afterAll(() => dirs.forEach(removeDir));

const owner = { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 };
const sha256 = (text: string): string => createHash('sha256').update(text).digest('hex');
const platform = `${process.platform}-${process.arch}`;

/** Imports a binary with this content under the given hash. */
async function importBinary(content: string, hash = sha256(content)): Promise<{ alreadyThere: boolean }> {
  const from = join(dir, 'fetched');
  writeFileSync(from, content);
  return importHostRuntime({ base, from, hash, owner, bytesMax: 1_000, reserveBytes: 0 });
}

/** Imports a release that names this Node.js runtime. */
async function importWithRuntimes(runtimes: Record<string, string>, note = ''): Promise<string> {
  const from = join(dir, `release-${note}`);
  const files = {
    'runtime.json': JSON.stringify(runtimes),
    'note.txt': note,
    'package.json': '{"claudecluster":{"host":1}}',
  };
  const hash = await makeRelease(from, files);
  await importHostRelease({ base, from, hash, owner, bytesMax: 1_000_000, reserveBytes: 0 });
  return hash;
}

it('a Node.js runtime is stored once, under its hash', async () => {
  expect(await importBinary('node 1')).toEqual({ alreadyThere: false });
  expect(await importBinary('node 1')).toEqual({ alreadyThere: true });
  const program = join(runtimePath(base, sha256('node 1')), 'node');
  expect(readFileSync(program, 'utf8')).toBe('node 1');
  expect(statSync(program).mode & 0o777).toBe(0o755);
});

it('a Node.js runtime that has the wrong hash, is too large or is a symlink leaves nothing behind', async () => {
  await expect(importBinary('node 1', sha256('node 2'))).rejects.toMatchObject({
    code: 'verify-failed',
    detail: { wanted: sha256('node 2') },
  });
  await expect(importBinary('x'.repeat(2_000))).rejects.toMatchObject({ code: 'refused' });
  const from = join(dir, 'link');
  symlinkSync('/etc/hostname', from);
  const linked = importHostRuntime({ base, from, hash: sha256('x'), owner, bytesMax: 1_000, reserveBytes: 0 });
  await expect(linked).rejects.toMatchObject({ code: 'refused' });
  expect(readdirSync(join(base, 'runtimes'))).toEqual([]);
});

it('a damaged Node.js runtime is replaced', async () => {
  await importBinary('node 1');
  const program = join(runtimePath(base, sha256('node 1')), 'node');
  chmodSync(program, 0o755);
  writeFileSync(program, 'spoiled');
  expect(await importBinary('node 1')).toEqual({ alreadyThere: false });
  expect(readFileSync(program, 'utf8')).toBe('node 1');
});

it('importing a release fails if its Node.js runtime is missing, and names the runtime', async () => {
  const wanted = sha256('node 1');
  await expect(importWithRuntimes({ [platform]: wanted })).rejects.toMatchObject({
    code: 'not-found',
    detail: { wanted },
  });
  await expect(importWithRuntimes({ 'sunos-sparc': wanted }, 'other')).rejects.toMatchObject({
    code: 'release-invalid',
  });
  expect(readdirSync(join(base, 'releases'))).toEqual([]);
  await importBinary('node 1');
  await importWithRuntimes({ [platform]: wanted }, 'again');
});

it('a Node.js runtime is removed with the last release that names it', async () => {
  for (const node of ['node 1', 'node 2']) await importBinary(node);
  await importWithRuntimes({ [platform]: sha256('node 1') }, '1');
  await importWithRuntimes({ [platform]: sha256('node 2'), 'sunos-sparc': 'a'.repeat(64) }, '2');
  mkdirSync(`${runtimePath(base, sha256('node 3'))}.partial`);
  await pruneRuntimes(base);
  expect(readdirSync(join(base, 'runtimes')).sort()).toEqual([sha256('node 1'), sha256('node 2')].sort());
  await prune(base, 1);
  await pruneRuntimes(base);
  expect(existsSync(runtimePath(base, sha256('node 1')))).toBe(false);
  expect(existsSync(runtimePath(base, sha256('node 2')))).toBe(true);
});

it('a newly imported Node.js runtime is kept until its release arrives, even if it was already present', async () => {
  const hash = sha256('node 1');
  const hourMs = 3_600_000;
  await importBinary('node 1');
  mkdirSync(`${runtimePath(base, sha256('node 2'))}.partial`);
  await pruneRuntimes(base, hourMs);
  expect(readdirSync(join(base, 'runtimes'))).toEqual([hash]);
  const cameMs = statSync(runtimePath(base, hash)).ctimeMs;
  await importBinary('node 1');
  expect(statSync(runtimePath(base, hash)).ctimeMs).toBeGreaterThan(cameMs);
  await pruneRuntimes(base);
  expect(readdirSync(join(base, 'runtimes'))).toEqual([]);
});

it('root notices damage to a runtime that it has hashed before, also if only the content shows it', async () => {
  await importBinary('node 1');
  const hash = sha256('node 1');
  const [program, record] = [join(runtimePath(base, hash), 'node'), join(dir, `runtime-${hash}`)];
  const isIntact = () => rememberingRuntimes(dir)(base, hash);
  expect([await isIntact(), await isIntact()]).toEqual([true, true]);
  const ctimeOf = () => String(statSync(program, { bigint: true }).ctimeNs);
  const before = ctimeOf();
  writeFileSync(program, 'node 2');
  expect([await isIntact(), await isIntact()]).toEqual([false, false]);
  // A disk that loses a bit changes no time.
  writeFileSync(record, readFileSync(record, 'utf8').replace(before, ctimeOf()));
  expect(await isIntact()).toBe(false);
  await importBinary('node 1');
  expect(await isIntact()).toBe(true);
});

it("root's helper reads a runtime once in an update, and again after a write", async () => {
  await importBinary('node 1');
  const hash = sha256('node 1');
  const read = vi.fn(hasRuntime);
  const check = skippingUnchanged(read);
  expect([await check(base, hash), await check(base, hash)]).toEqual([true, true]);
  expect(read).toHaveBeenCalledOnce();
  writeFileSync(join(runtimePath(base, hash), 'node'), 'damaged');
  expect([await check(base, hash), await check(base, hash)]).toEqual([false, false]);
  await importBinary('node 1');
  expect(await check(base, hash)).toBe(true);
});
