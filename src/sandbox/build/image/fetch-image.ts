/**
 * Makes a release of an image in a registry (design/images.md). resolve.ts finds the image, skopeo.ts fetches the blobs
 * that blobs.ts lacks, and project/image/ folds them like an archive.
 */
import { join } from 'node:path';
import { sumBy } from '../../../base/sum.ts';
import type { BuildOrder } from '../../../ports/builds.ts';
import { type PackedImage, packImage } from '../../../project/image/pack-image.ts';
import { requireDiskSpace } from '../../../release/disk-space.ts';
import { sizeText } from '../../../release/size-limit.ts';
import { defaultPath, type Variables } from '../../../services/environment.ts';
import { parseReference, parseRegistryLogin, referenceForm } from '../../../services/image-reference.ts';
import { type BuildCache, remove } from '../cache.ts';
import { bytesIn, keepOnly, linkLayout } from './blobs.ts';
import { cannotFetch, type Fetch, setLoginAdvice } from './failures.ts';
import { resolveImage } from './resolve.ts';
import { createSkopeo } from './skopeo.ts';

export interface FetchOptions {
  order: BuildOrder;
  /** As in `BuildHost`. */
  host: { env: Variables; secrets: Variables; registryIdleMs?: number };
  cache: BuildCache;
  /** The build's directory. The result refers to files in it. */
  top: string;
  gitCommit: string;
  signal: AbortSignal;
  say(line: string): Promise<void>;
}

/** Throws ClusterError 'refused', 'release-invalid' or 'disk', or errno errors. */
export async function fetchImage(ref: string, options: FetchOptions): Promise<PackedImage> {
  const { order, host, cache, top, gitCommit, signal, say } = options;
  const { spec, bytesMax } = order;
  const fetch = describeFetch(ref, options);
  const idleMs = host.registryIdleMs ?? 60_000;
  const skopeo = createSkopeo({ ...fetch, env: skopeoVariables(options), signal, idleMs });
  if (order.rebuild) for (const dir of [cache.image, cache.imageIndexes]) await remove(dir);

  const image = await resolveImage(fetch, order, skopeo, cache.image);
  await say(`the image is ${image.digest}`);
  const missing = await keepOnly(cache.image, image.blobs);
  const missingBytes = sumBy(missing, ({ size }) => size);
  await say(missing.length > 0 ? `downloading ${sizeText(missingBytes)}` : 'this host has all its layers');
  if (missing.length > 0) {
    await requireDiskSpace(cache.image, 0, missingBytes);
    await skopeo.copy(image.manifest.digest, cache.image, () => bytesIn(cache.image));
  }

  // A cache beyond its bound is removed before the release is sent.
  const path = join(top, 'image');
  linkLayout(cache.movable(cache.image), path, image);
  const archs = order.hosts.map(({ arch }) => arch);
  const origin = { ref, digest: image.digest };
  return packImage({ path, spec, gitCommit, archs, bytesMax, origin, cacheDir: cache.imageIndexes, tempDir: top });
}

function describeFetch(ref: string, { order, host }: FetchOptions): Fetch {
  const service = order.spec.name;
  const reference = parseReference(ref);
  if (reference === null) throw cannotFetch({ ref }, 'it is not a reference', { wanted: referenceForm });
  const [name] = order.recipe.secrets;
  if (name === undefined) return { service, ref, reference, login: undefined };
  const value = parseRegistryLogin(host.secrets[name] ?? '');
  if (value !== null) return { service, ref, reference, login: { name, value } };
  throw cannotFetch({ ref }, `${name} does not have the form user:password`, { next: setLoginAdvice(service, name) });
}

/** The manifest's other variables, such as PATH and LD_PRELOAD, are meant for the image. */
function skopeoVariables({ order, host, cache }: FetchOptions): Variables {
  const isForNetwork = ([name]: [string, string]): boolean => /^((https?|no)_proxy|NODE_EXTRA_CA_CERTS)$/i.test(name);
  const env = { ...host.env, ...Object.fromEntries(Object.entries(order.spec.env).filter(isForNetwork)) };
  return {
    PATH: defaultPath(),
    ...env,
    // Go still reads /etc/ssl/certs beside this file.
    ...(env.NODE_EXTRA_CA_CERTS && { SSL_CERT_FILE: env.NODE_EXTRA_CA_CERTS }),
    HOME: cache.home,
    TMPDIR: cache.temporary,
  };
}
