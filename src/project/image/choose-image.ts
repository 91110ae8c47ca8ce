/** Reads the manifests of an archive, in Docker's format and in OCI's, and chooses the image for the hosts. */

import { createHash } from 'node:crypto';
import { z } from 'zod';
import { orElse } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import { imagePlatformOf } from '../../ports/images.ts';
import { sizeText } from '../../release/size-limit.ts';
import { namesText, visible } from '../manifest/field-types.ts';
import { type Extent, readPart } from './bytes.ts';
import { damagedImage, documentBytesMax, imageLayersMax, tooLarge } from './limits.ts';
import { type FindMember, notAnImage } from './open-archive.ts';

const digest = z.string().regex(/^sha256:[0-9a-f]{64}$/, 'expected a SHA-256 digest');
export const descriptor = z.object({ mediaType: z.string().default(''), digest, size: z.number() });
/** An index has `manifests`, and the manifest of an image has the other two. */
const ociManifest = z.object({
  manifests: z.array(descriptor).nullish(),
  config: descriptor.optional(),
  layers: z.array(descriptor).nullish(),
});
const texts = z.array(z.string()).nullish();
const dockerManifest = z.array(z.object({ Config: z.string(), Layers: texts }));
const keys = z.record(z.string(), z.unknown()).nullish();
const runConfig = z.object({
  User: z.string().nullish(),
  WorkingDir: z.string().nullish(),
  StopSignal: z.string().nullish(),
  Entrypoint: texts,
  Cmd: texts,
  Env: texts,
  ExposedPorts: keys,
  Volumes: keys,
  Shell: texts,
  /** The period is in nanoseconds. */
  Healthcheck: z.object({ Test: texts, StartPeriod: z.number().nullish() }).nullish(),
});
export const imagePlatform = z.object({
  os: z.string(),
  architecture: z.string(),
  variant: z.string().default(''),
});
type ImagePlatform = z.infer<typeof imagePlatform>;
const imageConfig = imagePlatform.extend({
  config: runConfig.nullish(),
  rootfs: z.object({ diff_ids: z.array(digest).nullish() }),
});
export type RunConfig = z.infer<typeof runConfig>;

export interface ImageLayer {
  /** Null if the builder has omitted it. */
  stored: Extent | null;
  /** Of the stored bytes. Docker's older format has none. */
  digest: string | undefined;
  /** The digest after decompression. */
  diffId: string;
}

export interface Image {
  id: string;
  /** As Node.js names it. */
  arch: string;
  config: RunConfig;
  layers: ImageLayer[];
}

/** A file of the archive, with what the manifest says about it. */
interface Member {
  name: string;
  digest?: string | undefined;
  size?: number;
}

interface Listed {
  config: Member;
  layers: Member[];
}

type Candidate = z.infer<typeof imageConfig> & { id: string; layers: Member[] };

const manifestsMax = 256;
const platformOf = ({ os, architecture }: ImagePlatform): string => visible(`${os}/${architecture}`);

function requireMember(find: FindMember, { name, size }: Member): Extent {
  const extent = find(name);
  if (extent === null) throw damagedImage(`${visible(name)} is missing`);
  if (size === undefined || size === extent.size) return extent;
  const fault = extent.size < size ? 'is truncated' : 'is too long';
  throw damagedImage(`${extent.name} ${fault}, with ${extent.size} bytes instead of ${size}`);
}

function readDocument<T>(find: FindMember, member: Member, schema: z.ZodType<T>): { value: T; digest: string } {
  const extent = requireMember(find, member);
  if (extent.size > documentBytesMax)
    throw tooLarge(`${extent.name} has ${sizeText(extent.size)}`, `at most ${sizeText(documentBytesMax)} of JSON`);
  const bytes = readPart(extent);
  const actual = `sha256:${createHash('sha256').update(bytes).digest('hex')}`;
  if (actual !== (member.digest ?? actual)) throw damagedImage(`${extent.name} does not match its digest`);
  const parsed = schema.safeParse(orElse(() => JSON.parse(bytes.toString()), undefined));
  if (parsed.success) return { value: parsed.data, digest: actual };
  const [issue] = parsed.error.issues;
  const fault = issue?.path.length ? `${issue.path.join('.')}: ${issue.message}` : 'not the expected JSON';
  throw damagedImage(`${extent.name} is invalid (${visible(fault, 200)})`);
}

function listDockerImages(find: FindMember): Listed[] {
  if (find('manifest.json') === null) return [];
  const memberOf = (name: string, digestInName: RegExp): Member => {
    const hex = digestInName.exec(name)?.[1];
    return { name, digest: hex && `sha256:${hex}` };
  };
  return readDocument(find, { name: 'manifest.json' }, dockerManifest).value.map(({ Config, Layers }) => ({
    config: memberOf(Config, /([0-9a-f]{64})(\.json)?$/),
    layers: (Layers ?? []).map((name) => memberOf(name, /^blobs\/sha256\/([0-9a-f]{64})$/)),
  }));
}

function listOciImages(find: FindMember): Listed[] {
  const memberOf = (blob: z.infer<typeof descriptor>): Member => ({
    ...blob,
    name: `blobs/${blob.digest.replace(':', '/')}`,
  });
  const images: Listed[] = [];
  const queue: Member[] = [{ name: 'index.json' }];
  for (const member of queue) {
    // Docker saves the index of all platforms, but only the manifests that it has pulled.
    if (find(member.name) === null) continue;
    const { manifests, config, layers } = readDocument(find, member, ociManifest).value;
    checkManifestCount(queue.length + (manifests?.length ?? 0));
    queue.push(...(manifests ?? []).map(memberOf));
    // Attestations and signatures have another kind of configuration, or layers of JSON.
    if (config === undefined || !/^$|image\.(config\.)?v1\+json$/.test(config.mediaType)) continue;
    if (layers?.some(({ mediaType }) => mediaType.endsWith('json'))) continue;
    if (find(memberOf(config).name) !== null)
      images.push({ config: memberOf(config), layers: (layers ?? []).map(memberOf) });
  }
  return images;
}

function checkManifestCount(count: number): void {
  if (count > manifestsMax) throw tooLarge(`at least ${count} manifests`, `at most ${manifestsMax}`);
}

function listCandidates(find: FindMember): Candidate[] {
  if (!find('manifest.json') && !find('index.json')) throw notAnImage('it has neither manifest.json nor index.json');
  // Since version 25, Docker lists an image in both formats.
  const listed = [...listDockerImages(find), ...listOciImages(find)];
  checkManifestCount(listed.length);
  if (listed.length === 0) throw damagedImage('its manifest or its configuration is missing');
  const byId = new Map<string, Candidate>();
  for (const { config, layers } of listed) {
    const { value, digest: id } = readDocument(find, config, imageConfig);
    if (!byId.has(id)) byId.set(id, { ...value, id, layers });
  }
  return [...byId.values()];
}

/** Returns those that the hosts can run, the best one first. Throws ClusterError 'release-invalid' if there is none. */
export function forHosts<T extends ImagePlatform>(candidates: T[], archs: string[]): [T, ...T[]] {
  const offered = [...new Set(candidates.map(platformOf))].sort();
  const usual = imagePlatformOf('x64');
  const other = offered.includes(usual) ? undefined : offered.find((one) => one.startsWith('linux/'));
  const platform = archs[0] === undefined ? (other ?? usual) : imagePlatformOf(archs[0]);
  // The lowest variant runs on the most processors.
  const [chosen, ...others] = candidates
    .filter((one) => platformOf(one) === platform)
    .sort((one, two) => one.variant.localeCompare(two.variant));
  if (chosen === undefined) {
    throw new ClusterError('release-invalid', 'the image is for another architecture than the hosts', {
      seen: namesText(offered),
      wanted: platform,
      next: `build or pull it with --platform ${platform}`,
    });
  }
  return [chosen, ...others];
}

function chooseCandidate(candidates: Candidate[], archs: string[]): Candidate {
  const [chosen, second] = forHosts(candidates, archs);
  if (second?.variant === chosen.variant) {
    const next = 'save only one, with its tag: `docker save -o FILE NAME:TAG`';
    throw new ClusterError('release-invalid', `the archive has several images for ${platformOf(chosen)}`, { next });
  }
  return chosen;
}

/** Throws ClusterError 'release-invalid' for an omitted layer. */
export function requireStored({ stored, diffId }: ImageLayer): Extent {
  if (stored === null) throw damagedImage(`the layer ${diffId} is missing`);
  return stored;
}

/**
 * It reads no layer. Throws ClusterError 'release-invalid' or errno errors.
 * @param archs empty if the hosts are unknown
 * @param omitted the diff ids of the layers that the archive need not have
 */
export function chooseImage(find: FindMember, archs: string[], omitted: string[]): Image {
  const { id, architecture, config, rootfs, layers } = chooseCandidate(listCandidates(find), archs);
  const diffIds = rootfs.diff_ids ?? [];
  if (layers.length > imageLayersMax) throw tooLarge(`${layers.length} layers`, `at most ${imageLayersMax}`);
  if (layers.length !== diffIds.length)
    throw damagedImage(`its manifest has ${layers.length} layers, and its configuration ${diffIds.length}`);
  return {
    id,
    arch: architecture === 'amd64' ? 'x64' : architecture,
    config: config ?? {},
    layers: layers.map((member, index) => {
      const diffId = diffIds[index] ?? '';
      const name = `layer ${index + 1} of ${layers.length}`;
      const stored = omitted.includes(diffId) ? null : { ...requireMember(find, member), name };
      return { stored, digest: member.digest, diffId };
    }),
  };
}
