/** Stores releases with layers as an installed host does. A local cluster makes none, so this calls a version's functions. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { namesIn, readLinkHash, switchLink } from '../../../src/base/files.ts';
import { imageCommand } from '../../../src/ports/images.ts';
import { layerEntriesMin } from '../../../src/release/choose-layers.ts';
import { pathIn, type ReleaseSource } from '../../../src/release/list.ts';
import { writeImage } from '../../support/images.ts';
import { tempDir } from '../../support/temp.ts';
import type { Storage } from './storage.ts';

type Packed = ReleaseSource & Disposable;
export type Pack = (code: Storage, version: string) => Promise<Packed>;

const filler = (dir: string): Record<string, string> =>
  Object.fromEntries(Array.from({ length: layerEntriesMin }, (_, index) => [`${dir}/${index}`, `file ${index % 10}`]));

async function packDirectory(code: Storage, version: string): Promise<Packed> {
  const dir = tempDir('layers');
  code.writeServiceTree(dir, { version }, { ...filler('node_modules'), 'node_modules/.bin/tool': '#!', version });
  const list = code.listOfTree({ path: dir, tree: code.hashServiceTreeSync(dir) });
  return { list, locate: ({ path }) => ({ file: pathIn(dir, path) }), [Symbol.dispose]() {} };
}

async function packImage(code: Storage, version: string): Promise<Packed> {
  const files = { ...filler('usr/lib'), 'usr/bin/sh': { link: '/bin/sh' }, 'bin/sh': '#!', 'app/version': version };
  const path = writeImage(join(tempDir('layers'), 'shop.tar'), { layers: [files], config: { Cmd: ['/bin/sh'] } });
  const spec = { v: 2 as const, ...code.parseManifest('name: shop\nrun: sh'), run: [imageCommand], image: {}, version };
  const packed = await code.packImage({ path, spec, gitCommit: '', archs: [], bytesMax: 2 ** 30, cacheDir: null });
  return { ...packed.source, [Symbol.dispose]: packed.done };
}

/** `file` is in the layer, and contains "file 7". */
export const kinds = [
  { kind: 'directory', pack: packDirectory, layer: 'node_modules', file: 'node_modules/7' },
  { kind: 'image', pack: packImage, layer: '_image/usr', file: '_image/usr/lib/7' },
];

/** Sends the release to the service's directory `base` as a client does, and installs it. Returns its hash. */
export async function storeLayered(
  base: string,
  source: ReleaseSource,
  receiver: Storage,
  sender = receiver,
): Promise<string> {
  const { hash } = source.list;
  const options = { inbox: tempDir('inbox'), hash, bytesMax: 2 ** 30, reserveBytes: 0 };
  mkdirSync(receiver.incomingPath(options.inbox, hash), { recursive: true });
  const there = new PassThrough();
  const back = new PassThrough();
  const { signal } = new AbortController();
  const current = readLinkHash(join(base, 'dist')) ?? '';
  // Each upload is an hour later than the one before, and none is in the future.
  const nowS = Math.floor(Date.now() / 1000) - 86_400 + 3_600 * namesIn(join(base, 'releases')).length;
  const receiving = { ...options, isOnlyAttempt: true, trustsLstat: true, store: base, upload: { current, nowS } };
  await Promise.all([
    sender.sendRelease(source, { input: back, output: there, signal }, sender.changedDuringUpload),
    receiver.receiveRelease(receiving, { input: there, output: back, signal }),
  ]);
  await receiver.importList({ ...options, base, share: true, layered: true });
  switchLink(join(base, 'dist'), `releases/${hash}`);
  return hash;
}
