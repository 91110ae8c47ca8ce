/**
 * Decides how assemble.ts builds a release. It changes nothing. A new reason to trust or distrust the files of earlier
 * releases goes into `AssemblyFacts` and `decideMethod`.
 */

import { createHash } from 'node:crypto';
import { lstatSync, openSync, readSync } from 'node:fs';
import { join } from 'node:path';
import { orElse } from '../base/files.ts';
import { type ImageSettings, imageSettingsFile } from '../ports/images.ts';
import type { ServiceSpec } from '../ports/services.ts';
import { chooseLayerPaths, layerAt } from './choose-layers.ts';
import { invalidImageField, withImageSettings } from './image-settings.ts';
import { type Received, readAtMost } from './incoming.ts';
import { hasLayer, isBelow, type Layer, layerSource, readLayers } from './layers.ts';
import { invalidSpecField, specBytesMax } from './service-spec.ts';
import { specFile } from './service-tree.ts';
import { isDirectory, releaseHashes, releasePath } from './store.ts';
import { sealedMode } from './tree.ts';
import { toRead } from './tree-hash.js';

/** What the caller allows. */
export interface AssemblyRights {
  /** Whether releases may share files. Only releases that no application can write to may do so. */
  share: boolean;
  /** Whether a new release may get layers. It needs `share`. Default false. */
  layered?: boolean | undefined;
  /** The earlier releases count as intact, so `lstat` suffices for a file that is linked. Default false. */
  trustsLstat?: boolean;
}

export interface AssemblyFacts {
  mayShare: boolean;
  areEarlierIntact: boolean;
  /** The host has this release already, and it is damaged or has other times. */
  isRepair: boolean;
  layers: LayerFacts[];
}

/** A layer of the new release. */
interface LayerFacts {
  layer: Layer;
  isOnHost: boolean;
  /** The receiver fetches a file of a layer again if it has found it damaged. */
  hasFetchedFile: boolean;
}

export async function gatherAssemblyFacts(
  base: string,
  received: Received,
  rights: AssemblyRights,
): Promise<AssemblyFacts> {
  const { list, files } = received;
  const isRepair = await isDirectory(releasePath(base, list.hash));
  // A release keeps its form, because its processes keep their mounts.
  const mountPoints = isRepair
    ? readLayers(base, list.hash).map(({ path }) => path)
    : await newMountPoints(base, received, rights);
  const layers = mountPoints.map((mountPoint): LayerFacts => {
    const layer = layerAt(list, mountPoint);
    const isOnHost = hasLayer(base, layer) && hasSealedMode(base, layer);
    return { layer, isOnHost, hasFetchedFile: files.some(({ path }) => isBelow(path, layer.path)) };
  });
  return { mayShare: rights.share, areEarlierIntact: rights.trustsLstat === true, isRepair, layers };
}

export interface AssemblyMethod {
  /** How the release gets a file that an earlier one has too. */
  kind:
    | 'copy'
    /** It is hashed, and then linked. */
    | 'link-by-hash'
    /** It is linked if its size, mode and time are right. */
    | 'link-by-lstat';
  layers: Layer[];
  /** The layers that the host already has. Nothing reads or writes their files. */
  reused: Layer[];
}

/** The first rule that applies decides. Pure. */
export function decideMethod(facts: AssemblyFacts): AssemblyMethod {
  const layers = facts.layers.map(({ layer }) => layer);
  if (!facts.mayShare) return { kind: 'copy', layers, reused: [] };
  if (facts.isRepair || !facts.areEarlierIntact) return { kind: 'link-by-hash', layers, reused: [] };
  const reused = facts.layers.filter((one) => one.isOnHost && !one.hasFetchedFile).map(({ layer }) => layer);
  return { kind: 'link-by-lstat', layers, reused };
}

async function newMountPoints(base: string, received: Received, { share, layered }: AssemblyRights): Promise<string[]> {
  const spec = layered && share ? await findSpec(base, received) : null;
  return spec === null ? [] : chooseLayerPaths(received.list, spec);
}

/** Up to 0.8.0, a host stored the directories of an image without their write bit. */
const hasSealedMode = (base: string, layer: Layer): boolean =>
  (lstatSync(layerSource(base, layer)).mode & 0o777) === sealedMode(layer.path);

/** Reads the spec before the tree exists. Returns null if it is missing or invalid, which the assembly then reports. */
async function findSpec(base: string, received: Received): Promise<ServiceSpec | null> {
  const stored = await findMetadata(base, received, specFile);
  if (invalidSpecField(stored) !== null) return null;
  const spec = stored as ServiceSpec;
  if (spec.image === undefined) return spec;
  const settings = await findMetadata(base, received, imageSettingsFile);
  if (invalidImageField(settings) !== null) return null;
  return orElse(() => withImageSettings(spec, settings as ImageSettings), null);
}

/** Parses a file that has arrived, or that another release has too. Returns null if it cannot. */
async function findMetadata(
  base: string,
  { list, contents, offsets, buffer }: Received,
  name: string,
): Promise<unknown> {
  const entry = list.entries.find(({ path }) => path === name);
  if (entry === undefined || entry.size > specBytesMax) return null;
  const parse = (bytes: Buffer): unknown => {
    if (createHash('sha256').update(bytes).digest('hex') !== entry.content) return null;
    return orElse(() => JSON.parse(bytes.toString()), null);
  };
  const at = offsets.get(entry.content);
  if (at !== undefined) return parse(buffer.subarray(0, readSync(contents, buffer, 0, entry.size, at)));
  for (const hash of await releaseHashes(base)) {
    const file = join(releasePath(base, hash), name);
    const value = orElse(() => parse(readAtMost(openSync(file, toRead), specBytesMax)), null);
    if (value !== null) return value;
  }
  return null;
}
