/**
 * Builds a service's release from what receive.ts wrote, and from the service's earlier releases (design/releases.md).
 * On an installed host root runs this. It trusts nothing that was received, and hashes each file that it writes.
 * - assembly-method.ts gathers the facts, and decides which layers the release gets and how far earlier files are trusted
 * - assembly-tree.ts writes the tree by that decision
 * - install.ts puts the tree in its place
 * - shared-damage.ts then repairs the earlier releases in which the assembly has found damaged files
 */

import { openSync } from 'node:fs';
import { ownDescriptor } from '../base/open-file.ts';
import { ClusterError } from '../errors.ts';
import {
  type AssemblyFacts,
  type AssemblyMethod,
  type AssemblyRights,
  decideMethod,
  gatherAssemblyFacts,
} from './assembly-method.ts';
import { type Assembly, hasIntactWritable, writeTree } from './assembly-tree.ts';
import { diskError } from './disk-space.ts';
import { readList } from './hash.ts';
import {
  admitList,
  blockBytes,
  decodeWanted,
  incomingFiles,
  listBytesMax,
  type Received,
  readAtMost,
  wantedBytesMax,
} from './incoming.ts';
import { findIntactRelease, placeRelease } from './install.ts';
import type { ListEntry, ReleaseList } from './list.ts';
import { findSharedDamage, repairSharedFiles } from './shared-damage.ts';
import { partialPath } from './store.ts';
import { matchesList } from './stored-list.ts';
import { discard } from './trash.ts';
import { toRead } from './tree-hash.js';
import type { VerifiedRelease } from './verify.ts';

export interface AssembleOptions extends AssemblyRights {
  /** The service's base directory, and the one that received the release. */
  base: string;
  inbox: string;
  hash: string;
  /** The size limit of the release. */
  bytesMax: number;
  reserveBytes?: number | undefined;
  /** The caller hashes the release before each use and can do without it, so its files need no fsync. Default false. */
  isCache?: boolean;
  /** Opens a received file for reading. Default: as this user. */
  open?(path: string): number;
  /** The contents that a build on this host has written for root. Default: the receiver has written them. */
  spool?: { open(): number; remove(): void } | undefined;
}

/**
 * Ensures that `releases/<hash>` is intact and has the times of the received list. Throws ClusterError 'verify-failed'
 * if a content is damaged, which another transfer mends, or 'release-invalid', 'refused' or 'disk'.
 */
export async function assembleRelease(options: AssembleOptions): Promise<void> {
  const { base, hash } = options;
  try {
    await install(options);
  } catch (thrown) {
    await discard(base, partialPath(base, hash)).catch(() => {});
    if (thrown instanceof ClusterError || (thrown instanceof Error && 'syscall' in thrown))
      throw diskError(thrown, `installing release ${hash.slice(0, 12)}`);
    throw new ClusterError('refused', 'cannot import the fetched release', { seen: String(thrown) }, thrown);
  }
}

async function install(options: AssembleOptions): Promise<void> {
  const { base, hash, bytesMax, isCache } = options;
  const list = admitList(readAtMost(openReceived(options, 'list'), listBytesMax(bytesMax)), hash, bytesMax);
  if (await isInstalled(base, list)) return;

  const { release, method, damaged } = await assemble(options, list);
  // Otherwise the sync of the release would write them to the disk too.
  options.spool?.remove();

  const shared = await findSharedDamage(base, damaged);
  await placeRelease(base, release, list, { isCache, layers: method.layers, reused: method.reused });
  await repairSharedFiles(base, hash, damaged, shared);
}

function openReceived(options: AssembleOptions, name: 'list' | 'wanted' | 'contents'): number {
  const { inbox, hash, open = (path) => openSync(path, toRead) } = options;
  return open(incomingFiles(inbox, hash)[name]);
}

async function isInstalled(base: string, list: ReleaseList): Promise<boolean> {
  if (readList(base, list.hash) === null || !(await matchesList(base, list, 'with-layers'))) return false;
  return (await findIntactRelease(base, list.hash)) !== null;
}

interface Assembled extends Pick<Assembly, 'damaged'> {
  release: VerifiedRelease;
  method: AssemblyMethod;
}

/** Writes the release to its partial directory. */
async function assemble(options: AssembleOptions, list: ReleaseList): Promise<Assembled> {
  const { base, reserveBytes, spool } = options;
  const wanted = readAtMost(openReceived(options, 'wanted'), wantedBytesMax(list.entries));
  const { files } = decodeWanted(wanted, list.entries);
  using contents = ownDescriptor(spool?.open() ?? openReceived(options, 'contents'));
  const buffer = Buffer.allocUnsafe(blockBytes / 4);
  const received: Received = { list, files, contents: contents.fd, offsets: offsetsOf(files), buffer };

  const facts = await gatherAssemblyFacts(base, received, options);
  const dir = partialPath(base, list.hash);
  const isBuiltHere = spool !== undefined;
  // Without `await`, the contents would be closed before they are read.
  return await writeByMethod({ ...received, base, dir, reserveBytes, isBuiltHere, damaged: new Map() }, facts);
}

/** One damaged file ends the trust in all others, so the tree is then written again, with each file hashed. */
async function writeByMethod(assembly: Assembly, facts: AssemblyFacts): Promise<Assembled> {
  const { damaged } = assembly;
  const method = decideMethod(facts);
  const release = await writeTree(assembly, method);
  if (method.kind !== 'link-by-lstat') return { release, method, damaged };

  const isSound = damaged.size === 0 && (await hasIntactWritable(assembly, method));
  return isSound ? { release, method, damaged } : writeByMethod(assembly, { ...facts, areEarlierIntact: false });
}

/** The contents follow each other without gaps. */
function offsetsOf(files: ListEntry[]): Map<string, number> {
  const offsets = new Map<string, number>();
  let at = 0;
  for (const { content, size } of files) {
    offsets.set(content, at);
    at += size;
  }
  return offsets;
}
