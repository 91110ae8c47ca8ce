/**
 * The code of a release from 0.8.0 on stores services with layers, and this build reads them, and the reverse (P11).
 * Only installed hosts make layers, so both sides run from their sources. test/hosts/last-release.test.ts mounts them.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { describe, expect, it, onTestFinished } from 'vitest';
import { extractSource } from '../../sim/mixed/source.ts';
import { namesIn, switchLink } from '../../src/base/files.ts';
import { imageCommand } from '../../src/ports/images.ts';
import { layerEntriesMin } from '../../src/release/choose-layers.ts';
import { layersDir } from '../../src/release/layers.ts';
import { pathIn, type ReleaseSource } from '../../src/release/list.ts';
import { deleteTrees } from '../../src/release/trash.ts';
import { repoRoot } from '../support/cli.ts';
import { busyboxImage, writeImage } from '../support/images.ts';
import { isShortRun } from '../support/longer.ts';
import { tempDir } from '../support/temp.ts';
import { lastRelease, releasesFrom } from './support/select-releases.ts';
import { loadStorage, type Storage } from './support/storage.ts';

const filler = (dir: string): Record<string, string> =>
  Object.fromEntries(Array.from({ length: layerEntriesMin }, (_, index) => [`${dir}/${index}`, `file ${index}`]));

function scratch(): string {
  const dir = tempDir('layers');
  onTestFinished(() => deleteTrees([dir]));
  return dir;
}

async function packDirectory(code: Storage, version: string): Promise<ReleaseSource> {
  const dir = scratch();
  code.writeServiceTree(dir, { version }, { ...filler('node_modules'), 'node_modules/.bin/tool': '#!', version });
  const list = code.listOfTree({ path: dir, tree: code.hashServiceTreeSync(dir) });
  return { list, locate: ({ path }) => ({ file: pathIn(dir, path) }) };
}

async function packImage(code: Storage, version: string): Promise<ReleaseSource> {
  const files = { ...filler('usr/lib'), 'usr/bin/sh': { link: '/bin/busybox' }, 'app/version': version };
  const path = writeImage(join(scratch(), 'shop.tar'), busyboxImage(files));
  const spec = { v: 2 as const, ...code.parseManifest('name: shop\nrun: sh'), run: [imageCommand], image: {}, version };
  const packed = await code.packImage({ path, spec, gitCommit: '', archs: [], bytesMax: 2 ** 30, cacheDir: null });
  onTestFinished(packed.done);
  return packed.source;
}

const kinds = [
  { kind: 'a directory', pack: packDirectory, layer: 'node_modules', file: 'node_modules/7' },
  { kind: 'an image', pack: packImage, layer: '_image/usr', file: '_image/usr/lib/7' },
];

function createHost(code: Storage) {
  const base = join(scratch(), 'shop');
  code.createServiceBase(base);
  let current = '';
  let nowS = 1_800_000_000;

  /** Sends the release as a client does, and installs it with layers. Returns its hash. */
  async function store(receiver: Storage, source: ReleaseSource, sender = receiver): Promise<string> {
    const { hash } = source.list;
    const options = { inbox: scratch(), hash, bytesMax: 2 ** 30, reserveBytes: 0 };
    mkdirSync(receiver.incomingPath(options.inbox, hash), { recursive: true });
    const there = new PassThrough();
    const back = new PassThrough();
    const { signal } = new AbortController();
    nowS += 3_600;
    const receiving = { ...options, isOnlyAttempt: true, trustsLstat: true, store: base, upload: { current, nowS } };
    await Promise.all([
      sender.sendRelease(source, { input: back, output: there, signal }, sender.changedDuringUpload),
      receiver.receiveRelease(receiving, { input: there, output: back, signal }),
    ]);
    await receiver.importList({ ...options, base, share: true, layered: true });
    switchLink(join(base, 'dist'), `releases/${hash}`);
    current = hash;
    return hash;
  }

  return { base, store };
}

describe.each(isShortRun ? [lastRelease()] : releasesFrom('0.8.0-5ce70289'))('layers beside $name', async (release) => {
  const old = await loadStorage(await extractSource(release));
  const own = await loadStorage(repoRoot);

  describe.each([
    ['stored by that release and read by this build', old, own],
    ['stored by this build and read by that release', own, old],
  ])('%s', (_, writer, reader) => {
    async function storeFirst(pack: typeof packImage) {
      const host = createHost(writer);
      return { ...host, hash: await host.store(writer, await pack(writer, '1.0.0')) };
    }

    it.each(kinds)('$kind is verified, and sent whole to another host', async ({ pack, layer, file }) => {
      const { base, hash } = await storeFirst(pack);
      expect(reader.readLayers(base, hash)).toMatchObject([{ path: layer }]);
      expect(reader.findReleaseDamage(base, hash)).toBe('');
      await reader.verifyRelease(base, hash);
      const list = reader.readList(base, hash) ?? expect.unreachable();
      expect(await reader.matchesList(base, list, 'with-layers')).toBe(true);

      const locate = reader.createLocator(base, hash);
      const other = createHost(writer);
      await other.store(writer, { list, locate: ({ path }) => ({ file: locate(path) }) }, reader);
      await writer.verifyRelease(other.base, hash);

      writeFileSync(locate(file), 'damage');
      await expect(reader.verifyRelease(base, hash)).rejects.toMatchObject({ code: 'verify-failed' });
    });

    it.each(kinds)('$kind shares its layer with the next release', async ({ pack }) => {
      const { base, hash, store } = await storeFirst(pack);
      const layers = namesIn(layersDir(base));
      // The same client packs both, because 0.8.0 gives an image's files no write bit.
      const next = await store(reader, await pack(writer, '2.0.0'), writer);
      expect(reader.readLayers(base, next)).toEqual(writer.readLayers(base, hash));

      expect(await reader.prune(base, 0)).toEqual([hash]);
      expect(namesIn(layersDir(base))).toEqual(layers);
      await writer.verifyRelease(base, next);
    });
  });
});
