/**
 * Reads and validates the settings of an image in a release. Root reads them and a deployer wrote them, so only checked
 * paths and the stop signal pass into the spec. It uses only Node.js builtins.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isRecord } from '../base/strict-fields.ts';
import {
  type ImageSettings,
  imageOverlayFile,
  imageRoot,
  imageSettingsFile,
  withoutImageRoot,
} from '../ports/images.ts';
import type { ServiceSpec } from '../ports/services.ts';
import { invalid, invalidFieldIn, readMetadata } from './metadata.ts';
import {
  type Check,
  findNestedPath,
  inRange,
  invalidField,
  isDataPath,
  isText,
  listOf,
  matches,
  oneOf,
  optional,
  shaped,
  specRanges,
  stopSignals,
} from './service-spec.ts';

const idMax = 2 ** 32 - 2;
const isDigest = matches(/^sha(256:[0-9a-f]{64}|512:[0-9a-f]{128})$/);
const isPlace: Check = (value) => isDataPath(value) && value.startsWith(`${imageRoot}/`);
const recordOf =
  (isKey: Check, isValue: Check): Check =>
  (value) =>
    isRecord(value) && Object.keys(value).every(isKey) && Object.values(value).every(isValue);

const imageFields: Record<keyof ImageSettings, Check> = {
  arch: matches(/^\w{1,16}$/),
  id: isDigest,
  origin: optional(shaped({ ref: matches(/^[!-~]{1,600}$/), digest: isDigest })),
  entrypoint: listOf(isText),
  command: listOf(isText),
  workdir: matches(/^\/[^\0]{0,4000}$/),
  // Images have names that no shell accepts, such as discovery.type.
  env: recordOf(matches(/^[^=\0]+$/), isText),
  stopSignal: optional(oneOf(...stopSignals)),
  user: shaped({
    uid: inRange([0, idMax]),
    gid: inRange([0, idMax]),
    name: matches(/^[^\p{C}:]{1,256}$/u),
    isSubstitute: oneOf(true, false),
    ignoresChanges: optional(oneOf(true)),
  }),
  exposed: listOf(inRange(specRanges.port)),
  places: recordOf(isDataPath, isPlace),
};

/** Returns the first unknown or invalid field, or null if the value is an ImageSettings. */
export const invalidImageField = (value: unknown): string | null => invalidField(imageFields, value);

/** For a release whose spec has `image`. Follows no link. Throws ClusterError 'release-invalid'. */
export function readImageSettings(releaseDir: string): ImageSettings {
  const value = readMetadata(releaseDir, imageSettingsFile);
  if (value === undefined) throw invalid(`${imageSettingsFile} is missing`);
  const field = invalidImageField(value);
  if (field !== null) throw invalidFieldIn(imageSettingsFile, field);
  return value as ImageSettings;
}

/** Whether the release is an image whose processes write to overlays. Never throws. */
export const hasOverlay = (releaseDir: string): boolean => existsSync(join(releaseDir, imageOverlayFile));

/** Returns undefined unless the release is an image. Throws like `readImageSettings`. */
export const imageSettingsOf = (spec: ServiceSpec | null, releaseDir: string): ImageSettings | undefined =>
  spec?.image && readImageSettings(releaseDir);

/** Where a path of the stored spec lies in the release, if no link is on its way. */
export const pathInRelease = ({ workdir }: ImageSettings, path: string): string =>
  path.startsWith(`${imageRoot}/`) ? path : join(imageRoot, workdir, path);

/** The directory of the release for a path of the stored spec. Throws ClusterError 'release-invalid'. */
export function placeOf({ places }: ImageSettings, path: string): string {
  const place = Object.hasOwn(places, path) ? places[path] : undefined;
  if (place === undefined) throw invalid(`${imageSettingsFile} has no directory for ${path}`);
  return place;
}

/**
 * The spec as a host uses it: `writable` and `assets` name directories of the release, and the image's stop signal is
 * the default. `data` stays, because it names the storage. Throws ClusterError 'release-invalid'.
 */
export function withImageSettings(spec: ServiceSpec, settings: ImageSettings): ServiceSpec {
  const { data = [], writable, assets, processes } = spec;
  const place = (path: string): string => placeOf(settings, path);
  const nested = findNestedPath([...data, ...(writable ?? [])].map(place));
  if (nested !== undefined)
    throw invalid(`${withoutImageRoot(nested)} lies in another path of \`data\` or \`writable\``);
  const defaults = settings.stopSignal && { stopSignal: settings.stopSignal };
  return {
    ...defaults,
    ...spec,
    ...(writable && { writable: writable.map(place) }),
    ...(assets && { assets: mapValues(assets, place) }),
    ...(processes && { processes: mapValues(processes, (one) => ({ ...defaults, ...one })) }),
  };
}

const mapValues = <T>(record: Record<string, T>, change: (value: T) => T): Record<string, T> =>
  Object.fromEntries(Object.entries(record).map(([key, value]) => [key, change(value)]));
