/** Receives a build's source. The last one stays in a store like a service's, so the next upload sends only changes. */
import {
  chmodSync,
  constants,
  copyFileSync,
  lstatSync,
  mkdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { nodePaths } from '../../base/paths.ts';
import { ClusterError } from '../../errors.ts';
import type { BuildOrder } from '../../ports/builds.ts';
import { assembleRelease } from '../../release/assemble.ts';
import { bytesOfEntries, requireDiskSpace } from '../../release/disk-space.ts';
import type { TransferIo } from '../../release/exchange.ts';
import { incomingPath } from '../../release/incoming.ts';
import { type ListEntry, pathIn, shownPath } from '../../release/list.ts';
import { receiveRelease } from '../../release/receive.ts';
import { metadataDir, readServiceVersion, serviceMarker } from '../../release/service-tree.ts';
import { releaseHashes, releasePath } from '../../release/store.ts';
import { loadList } from '../../release/stored-list.ts';
import { inSlices } from '../../release/tree-hash.js';
import { verifyRelease } from '../../release/verify.ts';
import { emptyDirectory, remove } from './cache.ts';

export interface Source {
  /** Its place in the store. */
  dir: string;
  /** Each directory comes before its content. */
  entries: ListEntry[];
  gitCommit: string;
}

/** Throws like `receiveRelease`, or errno errors. */
export async function receiveSource(order: BuildOrder, dir: string, io: TransferIo): Promise<Source> {
  const { source: hash, bytesMax } = order;
  // The assembler puts its trash beside the base directory.
  const base = join(dir, 'store');
  try {
    // The client sends its files once, so the receiver must not count on a damaged one.
    await openStore(base, order)
      .then(async () => Promise.all((await releaseHashes(base)).map((one) => verifyRelease(base, one))))
      .catch(() => remove(dir).then(() => openStore(base, order)));
    await receiveRelease({ inbox: base, store: base, hash, bytesMax }, io);
    await assembleRelease({ base, inbox: base, hash, bytesMax, share: true, trustsLstat: true, isCache: true });
    await emptyDirectory(dir, (name) => name === 'store');
    await emptyDirectory(nodePaths(base).releases, (name) => name === hash);
    await emptyDirectory(join(nodePaths(base).data, 'manifests'), (name) => name.startsWith(hash));
    const entries = (await loadList(base, hash)).entries.filter(({ path }) => path.split('/', 1)[0] !== metadataDir);
    await requireDiskSpace(dir, 0, bytesOfEntries(entries), entries.length);
    return { dir: releasePath(base, hash), entries, gitCommit: readServiceVersion(releasePath(base, hash)).gitCommit };
  } catch (thrown) {
    // Only an interrupted upload is worth keeping.
    if (!(thrown instanceof ClusterError && thrown.code === 'transfer-failed')) await remove(dir).catch(() => {});
    throw thrown;
  }
}

async function openStore(base: string, { source, spec }: BuildOrder): Promise<void> {
  const isKept = (name: string): boolean => !name.includes('.') || name === `${source}.incoming`;
  await emptyDirectory(nodePaths(base).releases, isKept);
  mkdirSync(incomingPath(base, source), { recursive: true });
  writeFileSync(join(base, serviceMarker), `${spec.name}\n`);
}

/**
 * The copies are writable, and have the current time, as after a checkout. A path that exists in `to` stays as it is.
 * Returns those that differ from the source. Throws errno errors.
 */
export const copySource = ({ dir }: Source, entries: ListEntry[], to: string): Promise<string[]> =>
  inSlices(copyFiles(entries, dir, to));

function* copyFiles(entries: ListEntry[], from: string, to: string): Generator<unknown, string[]> {
  const covered: string[] = [];
  const coveredDirs: string[] = [];
  for (const { kind, path, mode, size, content } of entries) {
    if (coveredDirs.some((dir) => path.startsWith(dir))) continue;
    const place = pathIn(to, path);
    const found = lstatSync(place, { throwIfNoEntry: false });
    if (found !== undefined) {
      if (kind === 'dir' && found.isDirectory()) continue;
      const mayEqual = kind === 'file' && found.isFile() && found.size === size;
      if (mayEqual && readFileSync(place).equals(readFileSync(pathIn(from, path)))) continue;
      if (kind === 'dir') coveredDirs.push(`${path}/`);
      covered.push(shownPath(path));
    } else if (kind === 'dir') mkdirSync(place, 0o755);
    else if (kind === 'link') symlinkSync(Buffer.from(content, 'hex'), place);
    else {
      copyFileSync(pathIn(from, path), place, constants.COPYFILE_FICLONE);
      chmodSync(place, mode | 0o200);
    }
    yield;
  }
  return covered;
}
