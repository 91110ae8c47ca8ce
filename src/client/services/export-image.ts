/**
 * Gets an image out of a builder's store (design/images.md). Podman and buildah write no blob that an OCI layout already
 * has, so an empty file with a layer's digest omits that layer. `docker save` always writes the whole image.
 */
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { errno } from '../../base/files.ts';
import { parseOrNull } from '../../base/parse-as.ts';
import { sumBy } from '../../base/sum.ts';
import { ClusterError } from '../../errors.ts';
import type { BuiltImage } from '../../project/image/open-image.ts';
import type { BuildView } from './build.ts';
import { ask, type Builder, flagsOf, run } from './builder.ts';

type Layers = Omit<BuiltImage, 'save'>;

export const diskAdvice = 'free disk space there, or set TMPDIR to another directory';
const archiveName = 'image.tar';

const digests = z.array(z.string().regex(/^sha256:[0-9a-f]{64}$/));
const manifest = z.object({ layers: z.array(z.object({ size: z.number() })) });
const ofBuildah = z
  .object({ OCIv1: z.object({ rootfs: z.object({ diff_ids: digests }) }), Manifest: z.string() })
  .transform(({ OCIv1, Manifest }) => ({
    diffIds: OCIv1.rootfs.diff_ids,
    bytes: sumBy(parseOrNull(Manifest, manifest)?.layers ?? [], ({ size }) => size),
  }));
const ofPodman = z
  .tuple([z.object({ RootFS: z.object({ Layers: digests }), Size: z.number() })])
  .transform(([{ RootFS, Size }]) => ({ diffIds: RootFS.Layers, bytes: Size }));

/** Never rejects. */
async function findOmittable(builder: Builder, tag: string): Promise<Layers> {
  const none = { diffIds: [], bytes: 0 };
  if (builder.program === 'docker') return none;
  const output = await ask(builder, 'inspect', '--type', 'image', tag).catch(() => '');
  return parseOrNull(output, z.union([ofBuildah, ofPodman])) ?? none;
}

/** Returns a new directory in `dir`, with an empty blob for each of these layers. Throws ClusterError 'disk'. */
function prepareExport(dir: string, omitted: string[]): string {
  try {
    const target = mkdtempSync(join(dir, 'export-'));
    const blobs = join(target, 'blobs', 'sha256');
    mkdirSync(blobs, { recursive: true });
    for (const diffId of omitted) writeFileSync(join(blobs, diffId.replace('sha256:', '')), '');
    return target;
  } catch (cause) {
    throw new ClusterError('disk', `cannot write to ${dir}`, { seen: errno(cause), next: diskAdvice }, cause);
  }
}

/** The exports go into `dir`, which the caller removes. Never rejects. */
export async function openBuiltImage(builder: Builder, tag: string, dir: string, view: BuildView): Promise<BuiltImage> {
  const { program } = builder;
  const [layers, ifKnown] = await Promise.all([
    findOmittable(builder, tag),
    program === 'docker' ? () => [] : flagsOf(builder, 'push'),
  ]);
  const toArchive =
    program === 'buildah'
      ? ['push', '--quiet', tag, `docker-archive:${archiveName}`]
      : ['save', '--output', archiveName, tag];
  const toLayout = [
    ['push', '--quiet'],
    // A conversion to the OCI format would change the image's ID, and drop its HEALTHCHECK.
    ['--format', 'v2s2'],
    // The layers of a layout are always compressed, and this level only copies them.
    ifKnown('--compression-level', '0'),
    // This is no valid name in a registry, so a remote podman refuses it.
    [tag, 'oci:.'],
  ].flat();

  async function save(omitted: string[]): Promise<string> {
    const target = prepareExport(dir, omitted);
    const isWhole = omitted.length === 0;
    const failure = await run(builder, isWhole ? toArchive : toLayout, target, { ...view, output: async () => {} });
    if (failure === null) return isWhole ? join(target, archiveName) : target;
    throw new ClusterError('disk', `${program} could not save the image in ${dir}`, { ...failure, next: diskAdvice });
  }

  return { ...layers, save };
}
