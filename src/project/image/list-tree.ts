/**
 * Turns an image's tree into the entries of a release. Owners, times and devices are dropped. Of a file's mode, "executable"
 * and the owner's write bit remain.
 */
import { isUtf8 } from 'node:buffer';
import { createHash } from 'node:crypto';
import { ClusterError } from '../../errors.ts';
import { imageRoot } from '../../ports/images.ts';
import { entryBytes } from '../../release/disk-space.ts';
import { hardLinksDir } from '../../release/hard-links.ts';
import type { ListEntry } from '../../release/list.ts';
import { createSizeLimit } from '../../release/size-limit.ts';
import { initialDataDir, storedLinkTarget } from '../../services/initial-data.ts';
import { listedAs, parentsOf } from '../pack/draft.ts';
import { type ImageTree, isDirectory, leafOf, namesOf, shownNames, type TreeNode, walk } from './image-tree.ts';
import type { IndexEntry } from './layer-index.ts';
import { checkPathBytes, shrinkAdvice } from './limits.ts';
import type { Place } from './places.ts';

const ownerWrites = 0o200;
const emptyDigest = createHash('sha256').digest('hex');
const emptyFile: IndexEntry = {
  path: '',
  kind: 'file',
  target: '',
  offset: 0,
  size: 0,
  digest: emptyDigest,
  isReadOnly: true,
};
/** Each linked content costs an entry of the release, so fewer bytes are stored as copies. */
const savedBytesMin = 4 * entryBytes;

/** It moves the files in `data` out of the tree, into the initial data. Throws ClusterError 'release-invalid'. */
export function listImageTree(tree: ImageTree, data: Place[], bytesMax: number): ListEntry[] {
  const limit = createSizeLimit(bytesMax, 'the image', shrinkAdvice);
  const entries: ListEntry[] = [];
  const linked = findLinkedContents(tree);
  const counted = new Set<string>();
  let pathBytes = 0;
  const add = (path: string, node: TreeNode, retarget: (target: string) => string): void => {
    const { kind, size, digest, target } = leafOf(node) ?? { kind: 'dir', size: 0, digest: '', target: '' };
    if (kind === 'special' || kind === 'hardlink') return;
    const listed = listedAs[kind === 'dir' ? 'directory' : kind];
    const content = kind === 'link' ? Buffer.from(retarget(target), 'latin1').toString('hex') : digest;
    pathBytes += path.length + target.length;
    checkPathBytes(pathBytes);
    limit.add(path.startsWith(imageRoot) ? path.slice(imageRoot.length) : path, counted.has(digest) ? 0 : size);
    if (linked.has(digest)) counted.add(digest);
    const mode = listed.kind === 'file' && !leafOf(node)?.isReadOnly ? listed.mode | ownerWrites : listed.mode;
    entries.push({ path, kind: listed.kind, mode, size, content, mtimeS: 0 });
  };

  if (linked.size > 0) add(hardLinksDir, new Map(), String);
  for (const digest of linked) add(`${hardLinksDir}/${digest}`, emptyFile, String);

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

/**
 * The digests of the files whose hard links a release keeps. Hosts link all files with such a content. So if the image
 * also has a separate copy, only a program qualifies, which no application changes in place.
 */
function findLinkedContents(tree: ImageTree): Set<string> {
  const filesByDigest = new Map<string, IndexEntry[]>();
  for (const { node } of walk(tree.top)) {
    const file = leafOf(node);
    if (file?.original !== undefined && file.size > entryBytes) filesByDigest.set(file.digest, []);
  }
  if (filesByDigest.size === 0) return new Set();
  for (const { node } of walk(tree.top)) if (!isDirectory(node)) filesByDigest.get(node.digest)?.push(node);

  const linked = new Set<string>();
  for (const [digest, files] of filesByDigest) {
    const inodes = new Set(files.map((file) => file.original ?? file));
    const savedBytes = (files.length - inodes.size) * (files[0]?.size ?? 0);
    const isSafe = inodes.size === 1 || files.every(({ kind }) => kind === 'executable');
    if (isSafe && savedBytes >= savedBytesMin) linked.add(digest);
  }
  return linked;
}

/** Hosts copy the initial data with functions that take names as text. */
function requireUtf8(names: string[], node: TreeNode): void {
  if (isUtf8(Buffer.from(`${names.at(-1)}/${isDirectory(node) ? '' : node.target}`, 'latin1'))) return;
  const next = 'rename or remove it in the Dockerfile';
  throw new ClusterError('release-invalid', `data: the name or the target of ${shownNames(names)} is not UTF-8`, {
    next,
  });
}
