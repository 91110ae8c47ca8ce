/** Turns an image's tree into the entries of a release. Owners, times, devices and all modes but "executable" are dropped. */
import { isUtf8 } from 'node:buffer';
import { ClusterError } from '../../errors.ts';
import { imageRoot } from '../../ports/images.ts';
import type { ListEntry } from '../../release/list.ts';
import { createSizeLimit } from '../../release/size-limit.ts';
import { initialDataDir, storedLinkTarget } from '../../services/initial-data.ts';
import { listedAs, parentsOf } from '../draft.ts';
import { type ImageTree, isDirectory, leafOf, namesOf, shownNames, type TreeNode, walk } from './image-tree.ts';
import { checkPathBytes, shrinkAdvice } from './limits.ts';
import type { Place } from './places.ts';

/** It moves the files in `data` out of the tree, into the initial data. Throws ClusterError 'release-invalid'. */
export function listImageTree(tree: ImageTree, data: Place[], bytesMax: number): ListEntry[] {
  const limit = createSizeLimit(bytesMax, 'the image', shrinkAdvice);
  const entries: ListEntry[] = [];
  let pathBytes = 0;
  const add = (path: string, node: TreeNode, retarget: (target: string) => string): void => {
    const { kind, size, digest, target } = leafOf(node) ?? { kind: 'dir', size: 0, digest: '', target: '' };
    if (kind === 'special' || kind === 'hardlink') return;
    const listed = listedAs[kind === 'dir' ? 'directory' : kind];
    const content = kind === 'link' ? Buffer.from(retarget(target), 'latin1').toString('hex') : digest;
    pathBytes += path.length + target.length;
    checkPathBytes(pathBytes);
    limit.add(path.startsWith(imageRoot) ? path.slice(imageRoot.length) : path, size);
    entries.push({ path, kind: listed.kind, mode: listed.mode, size, content, mtimeS: 0 });
  };

  const tops = new Set([imageRoot]);
  for (const { path, real } of data) {
    const dir = tree.makeDirectory(namesOf(real));
    if (dir.size === 0) continue;
    const top = `${initialDataDir}/${path}`;
    // The caller lists the directory of the metadata.
    for (const one of [...parentsOf(top).slice(1), top]) tops.add(one);
    for (const { names, node } of walk(dir)) {
      requireUtf8([...namesOf(real), ...names], node);
      add([top, ...names].join('/'), node, storedLinkTarget);
    }
    dir.clear();
  }
  for (const path of tops) add(path, new Map(), String);
  for (const { names, node } of walk(tree.top))
    add([imageRoot, ...names].join('/'), node, (target) => tree.containedTarget(names, target));
  limit.check();
  return entries;
}

/** Hosts copy the initial data with functions that take names as text. */
function requireUtf8(names: string[], node: TreeNode): void {
  if (isUtf8(Buffer.from(`${names.at(-1)}/${isDirectory(node) ? '' : node.target}`, 'latin1'))) return;
  const next = 'rename or remove it in the Dockerfile';
  throw new ClusterError('release-invalid', `data: the name or the target of ${shownNames(names)} is not UTF-8`, {
    next,
  });
}
