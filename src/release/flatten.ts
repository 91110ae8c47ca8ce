/**
 * Turns a release with layers into a plain tree, which older daemons and packages can use. It links the files into the
 * existing mount points: the kernel would unmount a layer in all running processes if its mount point were replaced.
 * Readers ignore the content of a mount point until the record changes, so an interruption does no harm.
 */
import { chmodSync, linkSync, lstatSync, mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { ClusterError } from '../errors.ts';
import { entryBytes, readDiskSpace } from './disk-space.ts';
import { hasLayer, layerTree, readLayers } from './layers.ts';
import { writeLayers } from './record-layers.ts';
import { releasePath } from './store.ts';
import { below, removeTree, sealLargeTree } from './tree.ts';
import type { TreeEntry } from './tree-hash.js';

type Entry = Pick<TreeEntry, 'path' | 'kind'>;

/** A downgrade may use the disk's usual reserve, but etcd and the applications must still be able to write. */
const reserve = { bytes: 16e6, inodes: 1_000 };

/**
 * The result is durable. The layers stay, because running processes have them mounted. A damaged layer gives a damaged
 * tree. Throws ClusterError 'disk' or errno errors, and the release then still uses its layers.
 */
export async function flattenRelease(base: string, hash: string): Promise<void> {
  const release = releasePath(base, hash);
  const written: Entry[][] = [];
  for (const layer of readLayers(base, hash)) {
    const mountPoint = Buffer.from(join(release, layer.path));
    if (!hasLayer(base, layer) || !lstatSync(mountPoint, { throwIfNoEntry: false })?.isDirectory()) continue;
    const from = layerTree(base, layer.id);
    const top: Entry = { path: Buffer.from(layer.path), kind: 'dir' };
    const entries = [...entriesBelow(from, top.path)];
    await emptyDirectory(mountPoint);
    await requireRoom(base, entries.filter(({ kind }) => kind === 'dir').length);
    for (const { path, kind } of entries) {
      if (kind === 'dir') mkdirSync(below(release, path), { mode: 0o755 });
      else linkSync(below(from, path), below(release, path));
    }
    written.push([top], entries);
  }
  if (written.length > 0) await sealLargeTree(release, written.flat());
  await writeLayers(base, hash, []);
}

async function requireRoom(base: string, directories: number): Promise<void> {
  const { freeBytes, freeInodes } = await readDiskSpace(base);
  const bytes = reserve.bytes + directories * entryBytes;
  const inodes = reserve.inodes + directories;
  if (freeBytes >= bytes && (freeInodes === null || freeInodes >= inodes)) return;
  throw new ClusterError('disk', 'the disk is full', {
    next: `free up ${Math.ceil(bytes / 1e6)} MB and ${inodes} inodes on the disk of ${base}`,
  });
}

/** Yields each directory before its entries. A symbolic link counts as a file, because link(2) does not follow it. */
function* entriesBelow(root: string, dir: Buffer): Generator<Entry> {
  for (const entry of readdirSync(below(root, dir), { withFileTypes: true, encoding: 'buffer' })) {
    const path = below(dir, entry.name);
    yield { path, kind: entry.isDirectory() ? 'dir' : 'file' };
    if (entry.isDirectory()) yield* entriesBelow(root, path);
  }
}

/** An interrupted run may have linked files that a repair has replaced since. */
async function emptyDirectory(dir: Buffer): Promise<void> {
  chmodSync(dir, 0o755);
  for (const name of readdirSync(dir, { encoding: 'buffer' })) await removeTree(below(dir, name));
}
