/** Uploads a service's release from a client, without a copy of it on the disk. Only older nodes need one, for rsync. */
import { chmodSync, closeSync, mkdirSync, openSync, symlinkSync, writeFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { temporaryRoot } from '../base/temporary-root.ts';
import { removeOnTermination } from '../base/termination.ts';
import { ClusterError } from '../errors.ts';
import type { OpenPipe, Progress, Transfer } from '../ports/transfer.ts';
import { callNode, contentOf, type Differs, sendRelease } from './exchange.ts';
import { blockBytes } from './incoming.ts';
import { pathIn, type ReleaseSource, shownPath } from './list.ts';
import { inSlices, serviceStampFile } from './tree-hash.js';

export const changedDuringUpload: Differs = ({ path }, why) =>
  new ClusterError('refused', `${shownPath(path)} changed during the upload`, {
    seen: why,
    wanted: 'the file as it was packed',
    next: 'wait until the build has finished, then deploy again; no service was changed',
  });

export interface UploadOptions {
  source: ReleaseSource;
  openPipe: OpenPipe;
  /** For nodes that do not know lists. */
  transfer: Transfer;
  /** The timeout of the whole upload, ms. */
  timeoutMs: number;
  onProgress?: ((progress: Progress) => void) | undefined;
}

/** Returns the bytes transferred. Throws ClusterError 'refused' if a file has changed, 'transfer-failed', or the node's. */
export async function uploadRelease(options: UploadOptions): Promise<number> {
  const { source, openPipe, timeoutMs, onProgress } = options;
  const { hash } = source.list;
  const call = { openPipe, direction: 'push', hash, signal: AbortSignal.timeout(timeoutMs), onProgress } as const;
  const bytes = await retryIfDamaged(() => callNode(call, (io) => sendRelease(source, io, changedDuringUpload)));
  return bytes ?? uploadWithRsync(options);
}

/** The first attempt relies on the receiver's lists. The second one hashes its files, and fetches those that differ. */
export function retryIfDamaged<T>(attempt: () => Promise<T>): Promise<T> {
  return attempt().catch((thrown: unknown) => {
    if (thrown instanceof ClusterError && thrown.code === 'verify-failed') return attempt();
    throw thrown;
  });
}

async function uploadWithRsync({ source, openPipe, transfer, timeoutMs }: UploadOptions): Promise<number> {
  let temporary = '';
  let cancel = (): void => {};
  try {
    temporary = await mkdtemp(join(temporaryRoot(process.env), 'claudecluster-service-'));
    cancel = removeOnTermination(temporary);
    const dir = join(temporary, 'release');
    await writeSource(source, dir);
    return (await transfer.push({ dir, hash: source.list.hash, openPipe, timeoutMs })).bytesTransferred;
  } catch (thrown) {
    if (!(thrown instanceof Error && 'syscall' in thrown)) throw thrown;
    const next = 'set TMPDIR to a directory with free space, or upgrade the hosts with `claudecluster setup`';
    throw new ClusterError(
      'disk',
      'cannot copy the release for an older leader',
      { seen: thrown.message, next },
      thrown,
    );
  } finally {
    if (temporary !== '') await rm(temporary, { recursive: true, force: true }).finally(cancel);
  }
}

/** Creates `dir` with the tree and its stamp. Throws ClusterError 'refused' if a file has changed, or errno errors. */
export async function writeSource(source: ReleaseSource, dir: string): Promise<void> {
  await source.prepare?.(source.list.entries.filter(({ kind }) => kind === 'file'));
  await inSlices(writeInSteps(source, dir));
}

function* writeInSteps(source: ReleaseSource, dir: string): Generator<unknown, void> {
  const buffer = Buffer.allocUnsafe(blockBytes);
  mkdirSync(dir);
  chmodSync(dir, 0o755);
  for (const entry of source.list.entries) {
    const path = pathIn(dir, entry.path);
    if (entry.kind === 'link') {
      symlinkSync(Buffer.from(entry.content, 'hex'), path);
      continue;
    }
    if (entry.kind === 'dir') mkdirSync(path);
    else {
      const fd = openSync(path, 'wx');
      try {
        for (const piece of contentOf(source, entry, buffer, changedDuringUpload)) yield writeFileSync(fd, piece);
      } finally {
        closeSync(fd);
      }
    }
    chmodSync(path, entry.kind === 'dir' ? 0o755 : entry.mode);
  }
  writeFileSync(join(dir, serviceStampFile), source.list.stamp);
  chmodSync(join(dir, serviceStampFile), 0o444);
}
