/**
 * Hashes a release and compares it with its manifest. The algorithm is in tree-hash.js, which the build scripts share.
 * A manifest, in data/manifests, records the entries and the install order of a release, so that a failed verification
 * can name the changed files. A service's release keeps its entries in a list beside it. A release is valid without them.
 */
import { readFileSync, readSync } from 'node:fs';
import { mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join, posix } from 'node:path';
import { openFile } from '../base/open-file.ts';
import { nodePaths } from '../base/paths.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import { decodeList, encodeList, type ReleaseList, treeOf } from './list.ts';
import {
  hashTree,
  type LayerSources,
  printable,
  type TreeEntry,
  TreeError,
  type TreeHash,
  type TreeKind,
} from './tree-hash.js';

/**
 * Returns the SHA-256 of the tree without its version.json, and the list of its entries. Throws ClusterError
 * 'release-invalid' naming a forbidden entry, or 'disk' if the tree is unreadable.
 */
export async function hashRelease(dir: string, kind: TreeKind = 'daemon', layers?: LayerSources): Promise<TreeHash> {
  try {
    return await hashTree(dir, kind, layers);
  } catch (thrown) {
    if (thrown instanceof TreeError) throw new ClusterError('release-invalid', thrown.message, thrown.detail, thrown);
    if (thrown instanceof Error && 'syscall' in thrown) {
      throw new ClusterError(
        'disk',
        `cannot read ${dir}`,
        { seen: thrown.message, next: 'check the disk and the permissions' },
        thrown,
      );
    }
    throw asClusterError(thrown);
  }
}

/** Describes how an entry differs from the expected one. Returns null if they are equal. */
function compareEntries(seen: TreeEntry, wanted: TreeEntry): string | null {
  const name = printable(seen.path);
  if (seen.kind !== wanted.kind) return `${name} is a ${seen.kind}, not a ${wanted.kind}`;
  if (seen.content !== wanted.content)
    return `${name} has different content (${seen.size} bytes, expected ${wanted.size})`;
  if (seen.mode !== wanted.mode) return `${name} has mode ${seen.mode.toString(8)}, not ${wanted.mode.toString(8)}`;
  return null;
}

/** Describes the differences between two trees, one line per entry. */
export function compareTrees(seen: TreeEntry[], wanted: TreeEntry[], added: 'named' | 'counted' = 'named'): string[] {
  const key = (entry: TreeEntry): string => entry.path.toString('latin1');
  const missing = new Map(wanted.map((entry) => [key(entry), entry]));
  const known = new Set(missing.keys());
  const further: string[] = [];
  const lines = seen.flatMap((entry) => {
    const other = missing.get(key(entry));
    missing.delete(key(entry));
    if (other === undefined && added === 'named') return `${printable(entry.path)} is not part of the release`;
    if (other === undefined) {
      further.push(key(entry));
      return [];
    }
    return compareEntries(entry, other) ?? [];
  });
  const absent = [...missing.values()].map((entry) => `${printable(entry.path)} is missing`);
  return [...countAdded(further, known), ...lines, ...absent];
}

/** An application may have added them, and a name can be a secret, so each counts for a directory of the release. */
function countAdded(paths: string[], known: ReadonlySet<string>): string[] {
  const knownParentOf = (path: string): string => {
    const parent = posix.dirname(path);
    return parent === '.' || known.has(parent) ? parent : knownParentOf(parent);
  };
  return [...Map.groupBy(paths, knownParentOf)].map(([dir, { length }]) => {
    const place = dir === '.' ? 'its top directory' : printable(Buffer.from(dir, 'latin1'));
    return `${place} has ${length === 1 ? '1 entry that is' : `${length} entries that are`} not part of the release`;
  });
}

export interface Manifest {
  /** Increases with every install on this node, independently of the wall clock. */
  order: number;
  entries: TreeEntry[];
}

type Row = [pathHex: string, kind: TreeEntry['kind'], mode: number, size: number, content: string];

const manifestFile = (base: string, hash: string): string => join(nodePaths(base).data, 'manifests', `${hash}.json`);

export const listFile = (base: string, hash: string): string => join(nodePaths(base).data, 'manifests', `${hash}.list`);

/** The list of a service's release; null when there is none that can be read. See `decodeList` for `skipped`. */
export function readList(base: string, hash: string, skipped?: string[]): ReleaseList | null {
  try {
    return decodeList(readFileSync(listFile(base, hash)), hash, skipped);
  } catch {
    return null;
  }
}

function parseManifest(text: string): Manifest | null {
  try {
    const { order, entries } = JSON.parse(text) as { order: number; entries: Row[] };
    if (!Number.isSafeInteger(order)) return null;
    return {
      order,
      entries: entries.map(([path, kind, mode, size, content]) => ({
        path: Buffer.from(path, 'hex'),
        kind,
        mode,
        size,
        content,
      })),
    };
  } catch {
    return null; // A corrupt manifest counts as missing.
  }
}

/** The manifest of a release; null when there is none that can be read. */
export async function readManifest(base: string, hash: string): Promise<Manifest | null> {
  const list = readList(base, hash);
  if (list !== null) return { order: readOrder(base, hash), entries: treeOf(list).entries };
  const text = await readFile(manifestFile(base, hash), 'utf8').catch(() => null);
  return text === null ? null : parseManifest(text);
}

/** Reads only the install order, from the first bytes of the file. Returns 0 if there is no manifest. */
export function readOrder(base: string, hash: string): number {
  try {
    using manifest = openFile(manifestFile(base, hash), 'r');
    const buffer = Buffer.alloc(40);
    const order = /^\{"order":(\d{1,15}),/.exec(buffer.toString('latin1', 0, readSync(manifest.fd, buffer)))?.[1];
    return Number(order ?? 0);
  } catch {
    return 0;
  }
}

/** Writes the manifest atomically. Throws errno errors. */
export async function writeManifest(base: string, hash: string, manifest: Manifest): Promise<void> {
  const rows = manifest.entries.map(
    (entry): Row => [entry.path.toString('hex'), entry.kind, entry.mode, entry.size, entry.content],
  );
  await replaceFile(manifestFile(base, hash), JSON.stringify({ order: manifest.order, entries: rows }), {
    mode: 0o600,
    flush: true,
  });
}

/**
 * Writes the manifest of a service's release, which the daemon and the sandboxes read too. Throws errno errors.
 * @param flush whether to wait for the disk
 */
export async function writeList(base: string, order: number, list: ReleaseList, flush = true): Promise<void> {
  await replaceFile(listFile(base, list.hash), encodeList(list), { mode: 0o644, flush });
  // This file only has the order.
  await replaceFile(manifestFile(base, list.hash), JSON.stringify({ order, entries: null }), { mode: 0o644, flush });
}

async function replaceFile(
  file: string,
  content: string | Buffer,
  how: { mode: number; flush: boolean },
): Promise<void> {
  await mkdir(join(file, '..'), { recursive: true });
  const temporary = `${file}.tmp`;
  await writeFile(temporary, content, how);
  await rename(temporary, file);
}

export async function removeManifest(base: string, hash: string): Promise<void> {
  for (const file of [listFile(base, hash), manifestFile(base, hash)]) await rm(file, { force: true });
}
