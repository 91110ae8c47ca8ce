/** Lays one image layer over the ones below it, as the OCI image specification describes. */
import { ClusterError } from '../../errors.ts';
import { shownPath } from '../../release/list.ts';
import { type Directory, type ImageTree, isDirectory, leafOf, namesOf, type TreeNode } from './image-tree.ts';
import type { IndexEntry } from './layer-index.ts';
import type { TarEntry } from './tar-entries.ts';

const whiteoutPrefix = '.wh.';
const opaqueMark = '.wh..wh..opq';
/** The kernel's limit. */
const pathBytesMax = 4_095;
const leadsUp = /(^|\/)\.\.(\/|$)/;

function invalidEntry({ path }: TarEntry, fault: string): ClusterError {
  const next = 'build the image again, or ask its publisher';
  return new ClusterError('release-invalid', `the image has an invalid entry: ${shownPath(path)} ${fault}`, { next });
}

/** An absolute name starts at the top of the image, as in Docker. Throws ClusterError 'release-invalid'. */
export function checkEntry(entry: TarEntry): void {
  const { path, kind, target } = entry;
  if (Math.max(path.length, target.length) > pathBytesMax)
    throw invalidEntry(entry, `has a name or a target of more than ${pathBytesMax} bytes`);
  if (leadsUp.test(path)) throw invalidEntry(entry, 'has ".." in its name, which can escape the image');
  if (kind === 'hardlink' && leadsUp.test(target))
    throw invalidEntry(entry, `is a hard link to ${shownPath(target)}, which can escape the image`);
  if (kind === 'link' && target === '') throw invalidEntry(entry, 'is a link without a target');
}

/** The entries must have passed `checkEntry`. Throws ClusterError 'release-invalid'. */
export function applyLayer(tree: ImageTree, entries: IndexEntry[]): void {
  /** A whiteout hides only what lower layers have, wherever it stands in its own layer. */
  const own = new Set<TreeNode>();
  const markOwn = (node: TreeNode): unknown => own.add(node);
  const cleared = new Set<Directory>();

  function hide(dir: Directory, name: string): void {
    const node = dir.get(name);
    if (node === undefined || !own.has(node)) dir.delete(name);
    else if (isDirectory(node)) hideAll(node);
  }

  function hideAll(dir: Directory): void {
    if (cleared.has(dir)) return;
    cleared.add(dir);
    for (const name of dir.keys()) hide(dir, name);
  }

  function nodeOf(entry: IndexEntry, present: TreeNode | undefined): TreeNode {
    if (entry.kind === 'dir') return isDirectory(present) ? present : new Map();
    if (entry.kind !== 'hardlink') return entry;
    const original = leafOf(tree.get(namesOf(entry.target)));
    if (original !== undefined) return { ...original, original: original.original ?? original };
    throw invalidEntry(entry, `is a hard link to ${shownPath(entry.target)}, which is not a file of the image`);
  }

  for (const entry of entries) {
    const parents = namesOf(entry.path);
    const name = parents.pop();
    if (name === undefined) {
      if (entry.kind !== 'dir') throw invalidEntry(entry, 'replaces the top directory');
    } else if (name.startsWith(whiteoutPrefix)) {
      const resolved = tree.resolve(parents);
      if (resolved === null) throw invalidEntry(entry, 'is behind links that form a loop');
      const dir = resolved.node;
      if (!isDirectory(dir)) continue;
      if (name === opaqueMark) hideAll(dir);
      else hide(dir, name.slice(whiteoutPrefix.length));
    } else {
      const dir = tree.makeDirectory(parents, markOwn);
      const node = nodeOf(entry, dir.get(name));
      dir.set(name, node);
      markOwn(node);
    }
  }
}
