/**
 * The code of the last release stores services with layers, and this build reads them, and the reverse (P11). Only
 * installed hosts make layers, so both sides run from their sources.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { extractSource } from '../../sim/mixed/source.ts';
import { namesIn } from '../../src/base/files.ts';
import { layersDir } from '../../src/release/layers.ts';
import { deleteTrees } from '../../src/release/trash.ts';
import { repoRoot } from '../support/cli.ts';
import { tempDir } from '../support/temp.ts';
import { kinds, type Pack, storeLayered } from './support/layered.ts';
import { lastRelease } from './support/select-releases.ts';
import { loadStorage, type Storage } from './support/storage.ts';

function createBase(code: Storage): string {
  const dir = tempDir('layers');
  onTestFinished(() => deleteTrees([dir]));
  const base = join(dir, 'shop');
  code.createServiceBase(base);
  return base;
}

const release = lastRelease();

describe(`layers beside ${release.name}`, async () => {
  const old = await loadStorage(await extractSource(release));
  const own = await loadStorage(repoRoot);

  describe.each([
    ['stored by that release and read by this build', old, own],
    ['stored by this build and read by that release', own, old],
  ])('%s', (_, writer, reader) => {
    async function storeFirst(pack: Pack) {
      const base = createBase(writer);
      using packed = await pack(writer, '1.0.0');
      return { base, hash: await storeLayered(base, packed, writer) };
    }

    it.each(kinds)('the $kind is verified, and sent whole to another host', async ({ pack, layer, file }) => {
      const { base, hash } = await storeFirst(pack);
      expect(reader.readLayers(base, hash)).toMatchObject([{ path: layer }]);
      expect(reader.findReleaseDamage(base, hash)).toBe('');
      await reader.verifyRelease(base, hash);
      const list = reader.readList(base, hash) ?? expect.unreachable();
      expect(await reader.matchesList(base, list, 'with-layers')).toBe(true);

      const locate = reader.createLocator(base, hash);
      const other = createBase(writer);
      await storeLayered(other, { list, locate: ({ path }) => ({ file: locate(path) }) }, writer, reader);
      await writer.verifyRelease(other, hash);

      writeFileSync(locate(file), 'damage');
      await expect(reader.verifyRelease(base, hash)).rejects.toMatchObject({ code: 'verify-failed' });
    });

    it.each(kinds)('the $kind shares its layer with the next release', async ({ pack }) => {
      const { base, hash } = await storeFirst(pack);
      const layers = namesIn(layersDir(base));
      using packed = await pack(reader, '2.0.0');
      const next = await storeLayered(base, packed, reader);
      expect(reader.readLayers(base, next)).toEqual(writer.readLayers(base, hash));

      expect(await reader.prune(base, 0)).toEqual([hash]);
      expect(namesIn(layersDir(base))).toEqual(layers);
      await writer.verifyRelease(base, next);
    });
  });
});
