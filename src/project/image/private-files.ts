/** Finds the files of an image that no visitor may get, such as those that `COPY . .` takes along. */
import { isWithin } from '../../base/paths.ts';
import { ClusterError } from '../../errors.ts';
import type { PrivateFile } from '../../ports/smoke.ts';
import { describeContent } from '../../services/private-files.ts';
import { visible } from '../manifest/field-types.ts';
import { isPublic, pathFrom } from '../pack/served-files.ts';
import { type ImageTree, leafOf, walk } from './image-tree.ts';
import type { Place } from './places.ts';

/** Base images keep test keys and the machine's own keys there, and no web root. */
const ofSystem = /^(\/usr(\/local)?)?\/(lib(32|64)?|go|share\/doc)\/|^\/etc\/(ssl|ssh|pki)\//;

/** The web root may be anywhere, so this searches the whole image. */
export function findPrivateFiles(tree: ImageTree, workdir: string): PrivateFile[] {
  const found: PrivateFile[] = [];
  for (const { names, node } of walk(tree.top)) {
    const { privateKind: kind, digest = '' } = leafOf(node) ?? {};
    if (kind === undefined) continue;
    const path = Buffer.from(`/${names.join('/')}`, 'latin1').toString();
    if (!ofSystem.test(path) || (workdir !== '/' && isWithin(path, workdir))) found.push({ path, kind, digest });
  }
  return found;
}

/** The assets server answers before the process does. Throws ClusterError 'release-invalid'. */
export function refuseInAssets(files: PrivateFile[], { real }: Place): void {
  const file = files.find(
    ({ path, kind }) => kind !== 'settings' && isWithin(path, real) && isPublic(pathFrom(real, path)),
  );
  if (file === undefined) return;
  throw new ClusterError(
    'release-invalid',
    `assets: visitors could download ${visible(file.path, 200)}, ${describeContent(file)}`,
    {
      next: 'list it in .dockerignore or move it elsewhere, and build the image again',
    },
  );
}
