/** Uploads a service's release from a client, without a copy of it on the disk. */
import { ClusterError } from '../errors.ts';
import type { OpenPipe, Progress } from '../ports/transfer.ts';
import { callNode, type Differs, sendRelease } from './exchange.ts';
import { type ReleaseSource, shownPath } from './list.ts';

export const changedDuringUpload: Differs = ({ path }, why) =>
  new ClusterError('refused', `${shownPath(path)} changed during the upload`, {
    seen: why,
    wanted: 'the file as it was packed',
    next: 'wait until the build has finished, then deploy again; no service was changed',
  });

export interface UploadOptions {
  source: ReleaseSource;
  openPipe: OpenPipe;
  /** The timeout of the whole upload, ms. */
  timeoutMs: number;
  onProgress?: ((progress: Progress) => void) | undefined;
}

/** Returns the bytes transferred. Throws ClusterError 'refused' if a file has changed, 'transfer-failed', or the node's. */
export function uploadRelease(options: UploadOptions): Promise<number> {
  const { source, openPipe, timeoutMs, onProgress } = options;
  const { hash } = source.list;
  const call = { openPipe, direction: 'push', hash, signal: AbortSignal.timeout(timeoutMs), onProgress } as const;
  return retryIfDamaged(() => callNode(call, (io) => sendRelease(source, io, changedDuringUpload)));
}

/** The first attempt relies on the receiver's lists. The second one hashes its files, and fetches those that differ. */
export function retryIfDamaged<T>(attempt: () => Promise<T>): Promise<T> {
  return attempt().catch((thrown: unknown) => {
    if (thrown instanceof ClusterError && thrown.code === 'verify-failed') return attempt();
    throw thrown;
  });
}
