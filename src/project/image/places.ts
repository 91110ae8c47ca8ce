/** Prepares the paths of an image on which hosts mount something, and finds those that the manifest names. */
import { isWithin } from '../../base/paths.ts';
import { ClusterError } from '../../errors.ts';
import { imageMounts, imageRoot, imageState, withoutImageRoot } from '../../ports/images.ts';
import { listPath } from '../../release/list.ts';
import { isDataPath } from '../../release/service-spec.ts';
import { visible } from '../manifest/field-types.ts';
import type { Manifest } from '../manifest/manifest.ts';
import { containsKey, keyTextBytesMax } from '../pack/published-keys.ts';
import type { Contents } from './contents.ts';
import { sourceFile } from './dockerfile.ts';
import { type ImageTree, isDirectory, leafOf, namesOf, shownNames, type TreeNode, walk } from './image-tree.ts';

const { hostFiles, temporary: temporaryDirectories } = imageMounts;
const hostDirectories = [...imageMounts.hostDirectories, imageState];
const mountPoints = [...hostDirectories, ...hostFiles, ...temporaryDirectories];

/** A path of the manifest in the image. */
export interface Place {
  field: 'data' | 'writable' | 'assets' | 'rehearse';
  /** As the spec has it. */
  path: string;
  /** Absolute, and without links. */
  real: string;
}

export const namesOfText = (path: string): string[] => namesOf(listPath(path));
export const isTemporary = (real: string): boolean => temporaryDirectories.some((dir) => isWithin(real, dir));
const isMounted = ({ field }: Place): boolean => field === 'data' || field === 'writable';
export const isChangeable = (places: Place[], real: string): boolean =>
  places.some((place) => isMounted(place) && isWithin(real, place.real));

/** Takes an absolute path. One with a loop stays as it is. */
export function realPath(tree: ImageTree, path: string): string {
  const names = namesOfText(path);
  return Buffer.from(`/${(tree.resolve(names)?.names ?? names).join('/')}`, 'latin1').toString();
}

/** Throws ClusterError 'release-invalid'. */
export function addMountPoints(tree: ImageTree, contents: Contents): void {
  for (const path of hostDirectories) tree.put(namesOf(path), new Map());
  for (const path of hostFiles) tree.put(namesOf(path), contents.add(''));
  for (const names of temporaryDirectories.map(namesOf)) if (!isDirectory(tree.get(names))) tree.put(names, new Map());
}

/** Creates the WORKDIR, and returns its real path. Throws ClusterError 'release-invalid'. */
export function addWorkdir(tree: ImageTree, written: string): string {
  const dir = tree.makeDirectory(namesOfText(written));
  const real = realPath(tree, written);
  if (!isTemporary(real) || [...walk(dir)].every(({ node }) => isDirectory(node))) return real;
  throw new ClusterError(
    'release-invalid',
    `the image has files in its WORKDIR ${visible(real)}, which starts empty on hosts`,
    {
      next: 'use a WORKDIR outside /tmp, /var/tmp and /run, such as /app',
    },
  );
}

function invalidPlace({ field, path, real }: Place, fault: string, next: string): ClusterError {
  const inImage = real === withoutImageRoot(path) ? '' : ` (${visible(real, 200)} in the image)`;
  return new ClusterError('release-invalid', `${field}: ${withoutImageRoot(path)}${inImage} ${fault}`, { next });
}

function checkPlace(tree: ImageTree, place: Place, others: Place[]): void {
  const { field, real } = place;
  const next = 'list a directory of the application';
  const ofHost = hostDirectories.find((dir) => isWithin(real, dir));
  if (ofHost !== undefined) throw invalidPlace(place, `is part of ${ofHost}, which the host provides`, next);
  const isSystem =
    /^(\/usr)?(\/s?bin|\/lib|\/lib64)?$/.test(real) || mountPoints.some((one) => one.startsWith(`${real}/`));
  if (real === '/' || (isSystem && field !== 'writable'))
    throw invalidPlace(place, 'is a directory of the system', next);
  if (!isDataPath(`${imageRoot}${real}`))
    throw invalidPlace(place, 'cannot be mounted', 'give it a path of at most 150 letters, digits and . _ @ + - /');
  if (leafOf(tree.get(namesOf(real))))
    throw invalidPlace(place, 'is not a directory', 'list the directory that has it');
  const excluding = others.filter((other) => (isMounted(place) ? isMounted(other) : other.field === 'data'));
  const outer = excluding.find((other) => isWithin(real, other.real));
  if (outer !== undefined)
    throw invalidPlace(
      place,
      `lies in ${withoutImageRoot(outer.path)} of \`${outer.field}\``,
      'list directories that do not overlap',
    );
}

/** Later images do not replace the files in `data`, so each deployment would succeed and change nothing. */
function refuseFrozenCode(tree: ImageTree, place: Place, workdir: string): void {
  const dir = tree.get(namesOfText(workdir));
  if (!isWithin(workdir, place.real) || !isDirectory(dir)) return;
  const isCode = (name: string, node: TreeNode): boolean => {
    const { kind } = leafOf(node) ?? {};
    return kind === 'executable' || (kind === 'file' && sourceFile.test(name));
  };
  if (!walk(dir).some(({ names, node }) => isCode(names.at(-1) ?? '', node))) return;
  throw invalidPlace(
    place,
    "has the image's code, which no later deployment would replace",
    'let the application keep its files in a directory without code, and list that. If it updates its own code there, write `defaults: false` under `image`',
  );
}

/** Creates the missing directories of `data` and `writable`. Throws ClusterError 'release-invalid'. */
export function addPlaces(tree: ImageTree, manifest: Manifest, workdir: string): Place[] {
  const placesOf = (field: Place['field'], paths: string[] = []): Place[] =>
    paths.map((path) => {
      const written = withoutImageRoot(path);
      return { field, path, real: realPath(tree, written.startsWith('/') ? written : `${workdir}/${written}`) };
    });
  const { data, writable, assets = {}, rehearse } = manifest;
  const places = [
    ...placesOf('data', data),
    ...placesOf('writable', writable),
    ...placesOf('assets', Object.values(assets)),
  ];
  for (const [index, place] of places.entries()) {
    checkPlace(tree, place, places.toSpliced(index, 1));
    // A service without the defaults may have had that line for long.
    if (place.field === 'data' && manifest.imageDefaults) refuseFrozenCode(tree, place, workdir);
    if (isMounted(place)) tree.makeDirectory(namesOf(place.real));
  }
  // The plan reports a path of `rehearse` that has no place as missing.
  const compared = placesOf('rehearse', Array.isArray(rehearse) ? rehearse : []);
  return [...places, ...compared.filter(({ real }) => isDataPath(`${imageRoot}${real}`))];
}

/** Checks a place of `assets`, and returns notes. Throws ClusterError 'release-invalid', and like `Contents.read`. */
export async function checkAssets(
  tree: ImageTree,
  contents: Contents,
  place: Place,
  workdir: string,
): Promise<string[]> {
  const top = namesOf(place.real);
  const dir = tree.get(top);
  const found = [...walk(isDirectory(dir) ? dir : new Map(), top)];
  const files = found.flatMap(({ node }) => leafOf(node) ?? []).filter(({ digest }) => digest !== '');
  if (files.length === 0)
    throw invalidPlace(place, 'has no files to serve', 'correct the path, or let the Dockerfile create them');
  if (isWithin(workdir, place.real))
    throw invalidPlace(place, 'would publish the whole WORKDIR', 'name a directory that has only files for browsers');
  const suspects = files.filter(({ mayHaveKey, size }) => mayHaveKey && size <= keyTextBytesMax);
  await contents.prepare(suspects.map(({ digest }) => digest));
  for (const file of suspects) {
    const content = Buffer.from(await contents.read(file), 'latin1');
    if (containsKey((length) => content.subarray(0, length), file.size))
      throw invalidPlace(
        place,
        `would publish the private key ${shownNames(namesOf(file.path))}`,
        'move the key elsewhere',
      );
  }
  const link = found.find(({ node }) => leafOf(node)?.kind === 'link');
  return link ? [`\`assets\` keeps no links, such as ${shownNames(link.names)}. Use copies instead.`] : [];
}

/** For a read-only image. In an overlay, the data check finds what a process keeps in a volume. */
export function notesOnVolumes(tree: ImageTree, volumes: string[], places: Place[]): string[] {
  const isUnlisted = (real: string): boolean => !isTemporary(real) && !isChangeable(places, real);
  const noteOn = (volume: string): string => {
    const real = realPath(tree, volume);
    const others = places.filter(({ field, real: other }) => field === 'data' && !isWithin(other, real));
    const line = `data: [${[...others.map(({ path }) => withoutImageRoot(path)), visible(volume)].join(', ')}]`;
    return `The image's VOLUME ${visible(volume)} is read-only. Write \`${line}\` to keep its files across releases, or list it in \`writable\` to discard them with each release.`;
  };
  return volumes
    .filter((volume) => isUnlisted(realPath(tree, volume)))
    .slice(0, 10)
    .map(noteOn);
}
