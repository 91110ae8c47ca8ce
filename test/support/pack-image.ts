/** Packs test images, and shows the releases. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { onTestFinished } from 'vitest';
import { importList } from '../../src/guard/service/releases/import.ts';
import { imageCommand } from '../../src/ports/images.ts';
import type { ServiceSpec } from '../../src/ports/services.ts';
import type { BuiltImage } from '../../src/project/image/open-image.ts';
import { type PackedImage, type PackImageOptions, packImage } from '../../src/project/image/pack-image.ts';
import { parseManifest } from '../../src/project/manifest/manifest.ts';
import { sendRelease } from '../../src/release/exchange.ts';
import { incomingPath } from '../../src/release/incoming.ts';
import { receiveRelease } from '../../src/release/receive.ts';
import { changedDuringUpload } from '../../src/release/upload.ts';
import { createServiceBase } from '../../src/services/base-directory.ts';
import { archiveOf, imageFiles, type TestImage, type TestLayer } from './images.ts';
import { tempDir } from './temp.ts';
import { writeSource } from './write-source.ts';

export type PackTestOptions = Partial<Omit<PackImageOptions, 'spec'>> & { spec?: Partial<ServiceSpec> };

/** The smallest image that passes the checks, with further layers. */
export const imageWith = (layers: TestLayer[] = [], config: TestImage['config'] = {}): TestImage => ({
  layers: [{ server: '#!' }, ...layers],
  config: { Cmd: ['/server'], ...config },
  architecture: 'amd64',
});

function sourceOf(image: TestImage | Buffer | string | BuiltImage): string | BuiltImage {
  if (typeof image === 'string' || 'save' in image) return image;
  const path = join(tempDir('image'), 'shop.tar');
  writeFileSync(path, Buffer.isBuffer(image) ? image : archiveOf(imageFiles(image)));
  return path;
}

/** Takes an image, the bytes of an archive, a path, or a builder's image. */
export async function pack(image: Parameters<typeof sourceOf>[0], options: PackTestOptions = {}): Promise<PackedImage> {
  const path = sourceOf(image);
  const spec = {
    v: 2 as const,
    ...parseManifest('name: shop\nrun: server'),
    run: [imageCommand],
    image: {},
    ...options.spec,
  };
  const packed = await packImage({
    path,
    gitCommit: '',
    archs: ['x64'],
    bytesMax: 2 ** 31,
    cacheDir: null,
    ...options,
    spec,
  });
  onTestFinished(packed.done);
  return packed;
}

/** Returns the directory of the release. */
export async function unpack({ source }: PackedImage): Promise<string> {
  const dir = join(tempDir('image'), 'release');
  await writeSource(source, dir);
  return dir;
}

/** A host's store of the service `shop`, with layers. */
export function createImageHost(bytesMax = 2 ** 30) {
  const base = join(tempDir('image'), 'shop');
  createServiceBase(base);
  const options = { inbox: tempDir('image'), bytesMax, reserveBytes: 0 };
  /** Returns the bytes of the contents that were sent. */
  async function receive({ source }: PackedImage): Promise<number> {
    const { hash } = source.list;
    mkdirSync(incomingPath(options.inbox, hash), { recursive: true });
    const there = new PassThrough();
    const back = new PassThrough();
    const { signal } = new AbortController();
    const sent: number[] = [];
    await Promise.all([
      sendRelease(
        source,
        { input: back, output: there, signal, onProgress: ({ bytes }) => sent.push(bytes) },
        changedDuringUpload,
      ),
      receiveRelease({ ...options, hash, store: base }, { input: there, output: back, signal }),
    ]);
    return Math.max(...sent);
  }
  const install = ({ source }: PackedImage) =>
    importList({ ...options, hash: source.list.hash, base, share: true, layered: true });
  return { base, inbox: options.inbox, receive, install };
}
