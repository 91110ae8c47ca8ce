/** Finds the hosts' image behind a reference, and refuses an unsuitable one before any of its layers is fetched. */
import { z } from 'zod';
import { parseAs } from '../../../base/parse-as.ts';
import { sumBy } from '../../../base/sum.ts';
import type { BuildOrder } from '../../../ports/builds.ts';
import { descriptor, forHosts, imagePlatform } from '../../../project/image/choose-image.ts';
import { imageLayersMax, tooLarge } from '../../../project/image/limits.ts';
import { sizeText } from '../../../release/size-limit.ts';
import { type Blob, blobOf, readBlob } from './blobs.ts';
import { cannotFetch, type Fetch, pushAdvice, wrongDigest } from './failures.ts';
import type { Skopeo } from './skopeo.ts';

const part = descriptor.extend({ size: z.int().nonnegative(), urls: z.array(z.string()).nullish() });
const manifestSchema = z.object({ config: part, layers: z.array(part) });
const indexSchema = z.object({ manifests: z.array(part.extend({ platform: imagePlatform.optional() })).optional() });

export interface ResolvedImage {
  /** What the reference names, as `docker push` prints it. It may be an index of several platforms. */
  digest: string;
  manifest: Blob;
  /** With the manifest and the configuration, each once. */
  blobs: Blob[];
}

/**
 * Always asks the registry for the reference, but takes other documents from the layout if it has them, because registries
 * count requests for manifests. Throws ClusterError 'refused' or 'release-invalid'.
 */
export async function resolveImage(
  fetch: Fetch,
  { hosts, bytesMax }: BuildOrder,
  skopeo: Skopeo,
  layout: string,
): Promise<ResolvedImage> {
  const { tag = 'latest', digest: pinned } = fetch.reference;
  const archs = hosts.map(({ arch }) => arch);
  const parse = <T>(bytes: Buffer, schema: z.ZodType<T>, digest?: string): T => {
    if (digest !== undefined && blobOf(bytes).digest !== digest)
      throw cannotFetch(fetch, wrongDigest, { seen: blobOf(bytes).digest, wanted: digest, next: pushAdvice });
    const parsed = parseAs(bytes.toString(), schema);
    if ('value' in parsed) return parsed.value;
    throw cannotFetch(fetch, 'it is not an OCI or Docker v2 image', { seen: parsed.problem, next: pushAdvice });
  };

  const named = await skopeo.inspect(pinned ? `@${pinned}` : `:${tag}`);
  const offered = parse(named, indexSchema, pinned).manifests?.flatMap(({ digest, platform }) =>
    platform && platform.os !== 'unknown' ? { ...platform, digest } : [],
  );
  const chosen = offered && forHosts(offered, archs)[0].digest;
  const bytes = chosen === undefined ? named : (readBlob(layout, chosen) ?? (await skopeo.inspect(`@${chosen}`)));
  const { config, layers } = parse(bytes, manifestSchema, chosen);
  const manifest = blobOf(bytes);

  const parts = [config, ...layers];
  if (parts.some(({ urls }) => urls?.length))
    throw cannotFetch(fetch, 'it has a layer outside its registry', { next: 'push the image with all its layers' });
  if (layers.length > imageLayersMax) throw tooLarge(`${layers.length} layers`, `at most ${imageLayersMax}`);
  const totalBytes = sumBy(parts, ({ size }) => size);
  if (totalBytes > bytesMax)
    throw tooLarge(`${sizeText(totalBytes)} to download`, `at most ${sizeText(bytesMax)} (pushBytesMax)`);
  const settings = readBlob(layout, config.digest) ?? (await skopeo.inspect(`@${manifest.digest}`, '--config'));
  forHosts([parse(settings, imagePlatform, config.digest)], archs);

  const distinct = new Map(parts.map((one) => [one.digest, one]));
  return { digest: blobOf(named).digest, manifest, blobs: [manifest, ...distinct.values()] };
}
