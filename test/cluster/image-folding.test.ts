/**
 * Compares our folding with umoci's. The intended differences: a release has no devices, owners or modes but
 * "executable", it has mount points and a user, and its links are relative. `FOLD_SEED` and `FOLD_RUNS` try other images.
 */
import { spawnSync } from 'node:child_process';
import { lstatSync, readdirSync, readFileSync, readlinkSync, realpathSync } from 'node:fs';
import { join, posix } from 'node:path';
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { orElse } from '../../src/base/files.ts';
import { ClusterError } from '../../src/errors.ts';
import { type TarItem, writeImage } from '../support/images.ts';
import { imageWith, pack } from '../support/pack-image.ts';
import { removeDir, tempDir } from '../support/temp.ts';
import { writeSource } from '../support/write-source.ts';

const added = ['proc', 'sys', 'dev', 'tmp', 'var', 'run', 'etc', '.claudecluster'];

/** Each kind prefers its own names, so that most images are valid, but any kind can replace any other. */
const anyName = fc.constantFrom('a', 'b', 'l', 'f', 'é'.repeat(60));
const mostly = (...names: string[]) => fc.oneof({ weight: 7, arbitrary: fc.constantFrom(...names) }, anyName);
const pathTo = (name: fc.Arbitrary<string>): fc.Arbitrary<string> =>
  fc
    .tuple(fc.constantFrom('', './', '/'), fc.array(fc.constantFrom('a', 'a', 'b', 'l'), { maxLength: 2 }), name)
    .map(([start, parents, last]) => start + [...parents, last].join('/'));
const target = fc
  .tuple(fc.constantFrom('', '/'), fc.array(mostly('a', 'b', '..', '.'), { minLength: 1, maxLength: 4 }))
  .map(([start, names]) => start + names.join('/'));
const file = fc.record({
  path: pathTo(mostly('f', 'g')),
  content: fc.string(),
  mode: fc.constantFrom(0o644, 0o600, 0o755, 0o6755),
});
const item: fc.Arbitrary<TarItem> = fc.oneof(
  { weight: 3, arbitrary: file },
  { weight: 2, arbitrary: fc.record({ path: pathTo(mostly('a', 'b')), type: fc.constant('5') }) },
  { weight: 2, arbitrary: fc.record({ path: pathTo(mostly('l')), link: target }) },
  { weight: 2, arbitrary: fc.record({ path: pathTo(anyName.map((name) => `.wh.${name}`)) }) },
  fc.record({ path: pathTo(fc.constant('.wh..wh..opq')) }),
  fc.record({ path: pathTo(fc.constant('h')), hardLink: fc.constantFrom('f', 'g', 'a/f', 'l/f') }),
  fc.record({ path: pathTo(mostly('g')), type: fc.constant('6') }),
);
const layers = fc.array(fc.array(item, { minLength: 1, maxLength: 6 }), { minLength: 1, maxLength: 4 });
const base = { f: 'one', g: 'two', 'a/f': 'three', 'a/b/f': 'four', l: { link: 'a' } };

function describeTree(root: string, dir = '/', found: Record<string, string> = {}): Record<string, string> {
  for (const name of readdirSync(join(root, dir)).filter((one) => !added.includes(one))) {
    const path = posix.join(dir, name);
    const stats = lstatSync(join(root, path));
    if (stats.isFile()) found[path] = `${stats.mode & 0o111 ? 'program' : 'file'} ${readFileSync(join(root, path))}`;
    if (stats.isSymbolicLink()) found[path] = 'link';
    if (!stats.isDirectory()) continue;
    found[path] = 'directory';
    describeTree(root, path, found);
  }
  return found;
}

/** Resolves a path as the kernel does after `chroot`. Throws if it leads nowhere. */
function resolveIn(root: string, from: string, path: string, depth = 0): string {
  if (depth > 10) throw new Error('a loop');
  return path.split('/').reduce(
    (at, name) => {
      if (!lstatSync(join(root, at)).isDirectory()) throw new Error('not a directory');
      const next = posix.join(at, name);
      return lstatSync(join(root, next)).isSymbolicLink()
        ? resolveIn(root, at, readlinkSync(join(root, next)), depth + 1)
        : next;
    },
    path.startsWith('/') ? '/' : from,
  );
}

it('random layers fold into the tree that umoci unpacks', { timeout: 900_000 }, async () => {
  const numRuns = Number(process.env.FOLD_RUNS ?? 300);
  const dir = join(tempDir('umoci'), 'case');
  let compared = 0;
  const property = fc.property(layers, async (random) => {
    removeDir(dir);
    const layout = writeImage(join(dir, 'layout'), imageWith([base, ...random, { server: '#!' }]), 'layout');
    const theirs = join(dir, 'root');
    const umoci = spawnSync('umoci', ['raw', 'unpack', '--rootless', '--image', `${layout}:latest`, theirs]);
    if (umoci.error) throw umoci.error;
    if (umoci.status !== 0) {
      await expect(
        pack(layout).then(() => 'accepted'),
        String(umoci.stderr),
      ).rejects.toThrow(ClusterError);
      return;
    }
    const packed = await pack(layout);
    await writeSource(packed.source, join(dir, 'release')).finally(packed.done);
    const ours = realpathSync(join(dir, 'release/_image'));
    const expected = describeTree(theirs);
    expect(describeTree(ours)).toEqual(expected);
    for (const link of Object.keys(expected).filter((path) => expected[path] === 'link')) {
      const inside = orElse(() => resolveIn(theirs, '/', link), '');
      const onHost = orElse(() => realpathSync.native(join(ours, link)), null);
      if (inside === '/' || inside in expected) expect(onHost, link).toBe(join(ours, inside, '.'));
      else expect(onHost ?? ours, link).toContain(ours);
    }
    compared += 1;
  });
  await fc.assert(property, { seed: Number(process.env.FOLD_SEED ?? 1), numRuns });
  expect(compared).toBeGreaterThan(numRuns / 2);
});
