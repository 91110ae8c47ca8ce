/** Reads from a release's files where it expects its data. It uses only Node.js builtins. */
import { posix } from 'node:path';
import { orElse } from '../base/files.ts';
import { type ImageSettings, imageState, withoutImageRoot } from '../ports/images.ts';
import { type ServiceSpec, webProcess } from '../ports/services.ts';
import { imageSettingsOf, placeOf } from '../release/image-settings.ts';
import { readStoredSpec } from '../release/service-tree.ts';
import { type DataLayout, noData, pathLengthMax } from './data-layout.ts';
import { homeIn } from './environment.ts';
import { expandValues } from './expand.ts';
import { specOfProcess } from './spec.ts';

/** Secrets and the environment file are no part of a release, so a HOME in them does not count. */
function homeOf({ env, expand = {} }: ServiceSpec, image: ImageSettings | undefined): string {
  const defaults = { ...image?.env, HOME: image ? homeIn(image) : imageState, ...env };
  const home = expandValues(expand, defaults, { STATE_DIRECTORY: imageState }).HOME ?? defaults.HOME;
  return posix
    .join(home, '.')
    .replace(/(?<=.)\/$/, '')
    .slice(0, pathLengthMax);
}

/** Throws ClusterError 'release-invalid', or an Error if the values with `expand` are too large. */
function dataLayoutOf(spec: ServiceSpec, image?: ImageSettings): DataLayout {
  const homes = { [webProcess]: homeOf(specOfProcess(spec), image) };
  for (const name of Object.keys(spec.processes ?? {}))
    Object.assign(homes, { [name]: homeOf(specOfProcess(spec, name), image) });
  const directories = (spec.data ?? []).map((path) => ({
    path,
    ...(image && { place: withoutImageRoot(placeOf(image, path)) }),
  }));
  return { directories, ...(image && { workdir: image.workdir }), homes };
}

/** A release that cannot be read has no data. Never throws. */
export function readDataLayout(releaseDir: string): DataLayout {
  return orElse(() => {
    const spec = readStoredSpec(releaseDir);
    return spec === null ? noData : dataLayoutOf(spec, imageSettingsOf(spec, releaseDir));
  }, noData);
}
