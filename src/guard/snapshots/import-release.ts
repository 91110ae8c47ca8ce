/** Imports the release of a snapshot. It is as untrusted as an upload, so it becomes one. */

import { closeSync, lstatSync, mkdirSync, openSync, writeFileSync } from 'node:fs';
import { orElse, quietly } from '../../base/files.ts';
import { openFile } from '../../base/open-file.ts';
import { encodeWanted } from '../../release/exchange.ts';
import { findHardLinks } from '../../release/hard-links.ts';
import { admitList, blockBytes, incomingFiles, incomingPath } from '../../release/incoming.ts';
import { findIntactRelease } from '../../release/install.ts';
import { encodeList, type ListEntry, pathIn, type ReleaseList, readListed, shownPath } from '../../release/list.ts';
import { inSlices, sharedInodeOf, toRead } from '../../release/tree-hash.js';
import { ensureCopy } from '../../services/writable.ts';
import { importList } from '../service/releases/import.ts';
import { unmarkDamaged } from '../trial/release-integrity.ts';
import { damaged, type MetaFiles } from './meta.ts';
import type { ConductorDeps } from './ports.ts';

/** Throws like `admitList`. */
export function listOf(deps: ConductorDeps, files: MetaFiles, hash: string): ReleaseList {
  if (files['release.list'] === undefined) throw damaged(deps, 'meta/release.list');
  return admitList(files['release.list'], hash, deps.imports.bytesMax);
}

/**
 * Reads the listed files of the real directory `dir`, which no process can change any more. A list names each directory
 * before its entries, so no link is followed. `onPiece` gets only the files in `wanted`.
 */
function* readFiles(
  deps: ConductorDeps,
  dir: string,
  list: ReleaseList,
  wanted: Set<ListEntry>,
  onPiece: (piece: Buffer) => void,
): Generator<unknown, void> {
  const buffer = Buffer.allocUnsafe(blockBytes);
  const contentByInode = new Map<string | null, string>();
  for (const entry of list.entries) {
    const path = pathIn(dir, entry.path);
    const refusal = (): Error => damaged(deps, `release/${shownPath(entry.path)}`);
    const stats = orElse(() => lstatSync(path), null);
    if (entry.kind === 'dir' && !stats?.isDirectory()) throw refusal();
    if (entry.kind !== 'file') continue;
    if (!stats?.isFile() || stats.size !== entry.size) throw refusal();
    const inode = sharedInodeOf(stats);
    if (!wanted.has(entry) && contentByInode.get(inode) === entry.content) continue;
    if (inode !== null) contentByInode.set(inode, entry.content);
    using file = openFile(path, toRead);
    const pieces = readListed(file.fd, entry, buffer);
    let piece = pieces.next();
    for (; !piece.done; piece = pieces.next()) yield wanted.has(entry) && onPiece(piece.value);
    if (!piece.value) throw refusal();
  }
}

/** Throws ClusterError 'verify-failed' if an import would. */
export const checkRelease = (deps: ConductorDeps, dir: string, list: ReleaseList): Promise<void> =>
  inSlices(readFiles(deps, dir, list, new Set(), () => {}));

/** `inbox` is a private directory, which the caller deletes. Throws ClusterError and errno errors. */
export async function importRelease(deps: ConductorDeps, dir: string, list: ReleaseList, inbox: string): Promise<void> {
  const { base, disk, reserveBytes, imports, withLayerGate = (work) => work(false) } = deps;
  const { hash, entries } = list;
  if ((await findIntactRelease(base, hash)) !== null) return ensureCopy(base, hash, imports.copies);
  const files = incomingFiles(inbox, hash);
  mkdirSync(incomingPath(inbox, hash), { recursive: true, mode: 0o700 });
  writeFileSync(files.list, encodeList(list));
  const hardLinks = findHardLinks(list);
  const wanted = new Set(entries.filter((entry) => entry.kind === 'file' && !hardLinks.has(entry)));
  const positions = entries.flatMap((entry, at) => (wanted.has(entry) ? at : []));
  writeFileSync(files.wanted, encodeWanted({ positions, skipBytes: 0 }));
  const contents = openSync(files.contents, 'wx', 0o600);
  await inSlices(readFiles(deps, dir, list, wanted, (piece) => writeFileSync(contents, piece))).finally(() =>
    closeSync(contents),
  );
  await withLayerGate((layered) => importList({ base, inbox, hash, reserveBytes, layered, ...imports }, disk));
  await ensureCopy(base, hash, imports.copies);
  quietly(() => unmarkDamaged(base, hash, disk));
}
