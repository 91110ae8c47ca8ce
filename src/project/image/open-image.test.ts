import * as fs from 'node:fs';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { digestOf, type TarItem, type TestImage, tarOf, writeImage } from '../../../test/support/images.ts';
import { createImageHost, imageWith, pack, unpack } from '../../../test/support/pack-image.ts';
import { tempDir } from '../../../test/support/temp.ts';
import { ClusterError } from '../../errors.ts';
import { contentOf } from '../../release/exchange.ts';
import { changedDuringUpload } from '../../release/upload.ts';
import { verifyRelease } from '../../release/verify.ts';
import type { BuiltImage } from './open-image.ts';
import type { PackedImage } from './pack-image.ts';

const scratch = (): string => tempDir('image');

/** Exports as buildah does. `exports` has the positions of the layers that each export has written. */
function built(image: TestImage): BuiltImage & { exports: number[][] } {
  const tars = image.layers.map(tarOf);
  const diffIds = tars.map(digestOf);
  const exports: number[][] = [];
  return {
    diffIds,
    bytes: Buffer.concat(tars).length,
    exports,
    async save(omitted) {
      exports.push([...diffIds.keys()].filter((at) => !omitted.includes(diffIds[at] ?? '')));
      if (omitted.length === 0) return writeImage(join(scratch(), 'image.tar'), image, 'docker');
      const compress = (tar: Buffer): Buffer => (omitted.includes(digestOf(tar)) ? Buffer.alloc(0) : tar);
      return writeImage(scratch(), { ...image, compress }, 'layout');
    },
  };
}

const base = { 'usr/big': 'x'.repeat(200_000) };
const modules = { 'app/module': 'y'.repeat(50_000) };
const version = (text: string): TestImage => imageWith([base, modules, { 'app/page': text }]);

/** Returns a cache that knows the first version, and a host that has it. */
async function afterFirstDeployment() {
  const cacheDir = scratch();
  const host = createImageHost();
  const first = await pack(built(version('one')), { cacheDir });
  await host.receive(first);
  await host.install(first);
  return { cacheDir, host };
}

describe("a builder's image", () => {
  it('is exported without its known layers, if the host has their files', async () => {
    const { cacheDir, host } = await afterFirstDeployment();
    const image = built(version('two'));
    const packed = await pack(image, { cacheDir });
    await host.receive(packed);
    await host.install(packed);
    await verifyRelease(host.base, packed.source.list.hash);
    expect(image.exports).toEqual([[3]]);
  });

  it('is exported whole for a host that lacks most of it', async () => {
    const { cacheDir } = await afterFirstDeployment();
    const image = built(version('two'));
    const packed = await pack(image, { cacheDir });
    const other = createImageHost();
    await other.receive(packed);
    await other.install(packed);
    await verifyRelease(other.base, packed.source.list.hash);
    expect(image.exports).toEqual([[3], [0, 1, 2, 3]]);
  });

  it('gives a host only the known layer that it lacks', async () => {
    const { cacheDir, host } = await afterFirstDeployment();
    await pack(built(version('two')), { cacheDir });
    const image = built(version('two'));
    await host.receive(await pack(image, { cacheDir }));
    expect(image.exports).toEqual([[], [3]]);
  });

  it('needs no layer for a start script that an earlier deployment has read', async () => {
    const cacheDir = scratch();
    const script = { ...base, 'entrypoint.sh': '#!/bin/sh\nexec gosu web "$0"', 'etc/passwd': 'web:x:7:8::/:\n' };
    const withPage = (page: string) => built(imageWith([script, { page }], { Entrypoint: ['/entrypoint.sh'] }));
    const options = { cacheDir, spec: { imageDefaults: ['user' as const] } };
    const first = await pack(withPage('one'), options);
    const image = withPage('two');
    expect((await pack(image, options)).settings.user).toEqual(first.settings.user);
    expect(first.settings.user).toMatchObject({ uid: 7 });
    expect(image.exports).toEqual([[2]]);
  });

  it.each<[string, () => Promise<string>]>([
    ['fails', () => Promise.reject(new ClusterError('disk', 'only a registry is supported'))],
    ['writes nothing', async () => scratch()],
  ])('is exported whole if the partial export %s', async (_, savePart) => {
    const { cacheDir } = await afterFirstDeployment();
    const image = built(version('two'));
    const save = (omitted: string[]) => (omitted.length > 0 ? savePart() : image.save([]));
    const dir = await unpack(await pack({ ...image, save }, { cacheDir }));
    expect(fs.readFileSync(join(dir, '_image/app/page'), 'utf8')).toBe('two');
  });

  it('is refused if its name leads to another image at the second export', async () => {
    const { cacheDir } = await afterFirstDeployment();
    const image = built(version('two'));
    const save = (omitted: string[]) => (image.exports.length === 0 ? image : built(version('three'))).save(omitted);
    await expect(unpack(await pack({ ...image, save }, { cacheDir }))).rejects.toThrow('another image');
  });

  it('gives the release of a cold cache after any history of images and of damage to the cache', async () => {
    const path = fc
      .array(fc.constantFrom('a', 'b', 'c'), { minLength: 1, maxLength: 2 })
      .map((names) => names.join('/'));
    const dir = fc.constantFrom('', 'a/', 'b/');
    // A content of this size keeps its hard links in the release.
    const content = fc.constantFrom('', 'small', '#!', 'x'.repeat(20_000), 'y'.repeat(20_000));
    const items = fc.oneof(
      fc.tuple(path, content).map(([path, content]): TarItem[] => [{ path: `${path}.file`, content }]),
      fc.tuple(path, path, content).map(([one, other, content]): TarItem[] => [
        { path: `${one}.file`, content },
        { path: `${other}.hard`, hardLink: `${one}.file` },
      ]),
      path.map((path): TarItem[] => [{ path: `${path}.hard`, hardLink: 'kept' }]),
      path.map((path): TarItem[] => [{ path: `${path}.file`, link: '/kept' }]),
      fc.constantFrom('a', 'b').map((dir): TarItem[] => [{ path: `${dir}/.wh..wh..opq` }]),
      fc
        .tuple(dir, fc.constantFrom('a', 'b', 'a.file', 'b.hard'))
        .map(([dir, name]): TarItem[] => [{ path: `${dir}.wh.${name}` }]),
    );
    const layer = fc.array(items, { minLength: 1, maxLength: 4 }).map((some) => some.flat());
    const step = fc.record({
      layers: fc.array(fc.nat(4), { minLength: 1, maxLength: 4 }),
      damage: fc.constantFrom('none', 'none', 'prune', 'cut'),
      victim: fc.nat(),
    });
    // An image may repeat it, which separates its file from earlier hard links.
    const lowest = { kept: 'z'.repeat(60_000) };
    let partial = 0;
    const history = fc.asyncProperty(
      fc.array(layer, { minLength: 4, maxLength: 4 }),
      fc.array(step, { minLength: 3, maxLength: 5 }),
      async (pool, steps) => {
        const cacheDir = scratch();
        for (const { layers, damage, victim } of steps) {
          const image = imageWith([lowest, ...layers.map((at) => pool[at] ?? lowest)]);
          const source = built(image);
          const warm = await outcomeOf(pack(source, { cacheDir }));
          expect(warm).toEqual(await outcomeOf(pack(image)));
          if (source.exports[0]?.length !== image.layers.length) partial += 1;
          const files = fs.readdirSync(cacheDir);
          const file = join(cacheDir, files.sort()[victim % files.length] ?? '');
          if (damage === 'prune') fs.rmSync(file);
          if (damage === 'cut') fs.truncateSync(file, victim % 200);
        }
      },
    );
    await fc.assert(history, { seed: 1, numRuns: 25 });
    expect(partial).toBeGreaterThan(30);
  });
});

/** Returns the release's hash after it has read and verified all contents, or the message of a refusal. */
async function outcomeOf(packing: Promise<PackedImage>): Promise<string> {
  const packed = await packing.catch((thrown: Error) => thrown.message);
  if (typeof packed === 'string') return packed;
  const { source } = packed;
  const files = source.list.entries.filter(({ kind }) => kind === 'file');
  await source.prepare?.(files);
  for (const file of files) Array.from(contentOf(source, file, Buffer.alloc(1 << 16), changedDuringUpload));
  await packed.done();
  return source.list.hash;
}
