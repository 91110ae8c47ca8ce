/** Packs test images, and shows the releases. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { imageCommand } from '../../src/ports/images.ts';
import type { ServiceSpec } from '../../src/ports/services.ts';
import { type PackedImage, type PackImageOptions, packImage } from '../../src/project/image/pack-image.ts';
import { parseManifest } from '../../src/project/manifest.ts';
import { writeSource } from '../../src/release/upload.ts';
import { archiveOf, imageFiles, type TestImage, type TestLayer } from './images.ts';
import { tempDir } from './temp.ts';

export type PackTestOptions = Partial<Omit<PackImageOptions, 'spec'>> & { spec?: Partial<ServiceSpec> };

/** The smallest image that passes the checks, with further layers. */
export const imageWith = (layers: TestLayer[] = [], config: TestImage['config'] = {}): TestImage => ({
  layers: [{ server: '#!' }, ...layers],
  config: { Cmd: ['/server'], ...config },
  architecture: 'amd64',
});

/** Takes an image, the bytes of an archive, or a path. */
export async function pack(image: TestImage | Buffer | string, options: PackTestOptions = {}): Promise<PackedImage> {
  const path = typeof image === 'string' ? image : join(tempDir('image'), 'shop.tar');
  if (typeof image !== 'string') writeFileSync(path, Buffer.isBuffer(image) ? image : archiveOf(imageFiles(image)));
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
