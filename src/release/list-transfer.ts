/** A node's side of the transfers in exchange.ts: it locks the inbox, and has a sandbox talk to the peer. */
import { chmod, mkdir, utimes } from 'node:fs/promises';
import { finished } from 'node:stream/promises';
import { errorLine } from '../base/process-output.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import type { OpenPipe } from '../ports/transfer.ts';
import { diskError } from './disk-space.ts';
import { callNode, type Differs, sendRelease, type TransferIo } from './exchange.ts';
import { incomingPath } from './incoming.ts';
import { withPartialLock } from './install.ts';
import { shownPath } from './list.ts';
import { type ReceiveOptions, receiveRelease } from './receive.ts';
import { createLocator, loadList } from './stored-list.ts';
import type { ServedRelease } from './transfer.ts';
import { removeTree } from './tree.ts';

/** The part of a transfer that parses a peer's data. It is plain data, because it may run in another process. */
export type ListJob = { does: 'send'; store: string; hash: string } | ({ does: 'receive' } & ReceiveOptions);

/** Ends `output` after a success. Throws ClusterError. */
export type RunListJob = (job: ListJob, io: TransferIo) => Promise<void>;

/** Runs the job in this process. */
export const runListJob: RunListJob = async (job, io) => {
  if (job.does === 'receive') return receiveRelease(job, io);
  const list = await loadList(job.store, job.hash);
  const locate = createLocator(job.store, job.hash);
  await sendRelease({ list, locate: ({ path }) => ({ file: locate(path) }) }, io, damagedSource);
};

const damagedSource: Differs = ({ path }, why) =>
  new ClusterError('verify-failed', `${shownPath(path)} is damaged on the source node`, {
    seen: why,
    next: 'deploy again, which repairs it',
  });

/** What was received stays for the next attempt, unless that cannot succeed or the disk is full. */
export const isResumable = ({ code }: ClusterError): boolean => !['disk', 'refused', 'release-invalid'].includes(code);

/** Fills `releases/<hash>.incoming`. Throws like `receiveRelease`. */
export function receiveIntoInbox(run: RunListJob, options: ReceiveOptions, io: TransferIo): Promise<void> {
  const { inbox, hash } = options;
  const dir = incomingPath(inbox, hash);
  return withPartialLock(inbox, hash, io.signal, async () => {
    try {
      await mkdir(dir, { recursive: true });
      // The sandbox has another user of this group. The new time keeps the directory from being cleaned up.
      await chmod(dir, 0o770);
      await utimes(dir, new Date(), new Date());
      await run({ does: 'receive', ...options }, io);
    } catch (thrown) {
      const error = asClusterError(diskError(thrown, 'preparing the transfer'));
      if (!isResumable(error)) await removeTree(dir).catch(() => {});
      throw error;
    }
  });
}

/** Fetches a release into the inbox. Returns and throws like `callNode`. */
export function fetchIntoInbox(
  run: RunListJob,
  options: ReceiveOptions,
  call: { openPipe: OpenPipe } & Pick<TransferIo, 'signal' | 'onProgress'>,
): Promise<number> {
  const { hash } = options;
  return callNode({ ...call, direction: 'pull', hash }, (io) => receiveIntoInbox(run, options, io));
}

/** Runs the serving end, and turns its failure into the result for the client. Never rejects. */
export async function serveList(
  { output }: Pick<TransferIo, 'output'>,
  work: () => Promise<void>,
): Promise<ServedRelease> {
  try {
    await work();
    return { exitCode: 0, stderr: '' };
  } catch (thrown) {
    return { exitCode: 1, stderr: errorLine(asClusterError(thrown, 'disk')) };
  } finally {
    // The result must not overtake the last block.
    await finished(output.end(), { readable: false }).catch(() => {});
  }
}
