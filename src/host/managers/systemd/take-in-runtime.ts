/** The Node of a release becomes one of the host's, as the release itself does (take-in.ts): copied, and the *copy* verified. */
import { chmodSync, mkdirSync } from 'node:fs';
import { rename, utimes } from 'node:fs/promises';
import { join } from 'node:path';
import { nodePaths } from '../../../base/paths.ts';
import { ClusterError } from '../../../errors.ts';
import { removeDirectory } from '../../../release/prune.ts';
import { diskRoom, shortOfRoom } from '../../../release/room.ts';
import { hasRuntime, runtimePath, runtimeProgram, verifyProgram } from '../../../release/runtime.ts';
import { isDirectory } from '../../../release/store.ts';
import { removeTree, sealTree, syncDirectory } from '../../../release/tree.ts';
import { copyFile, type TakeInOptions } from './take-in.ts';

/**
 * Imports a Node.js binary. `from` is the binary and `hash` its SHA-256. A damaged existing copy is replaced. Throws
 * ClusterError 'disk', 'refused' or 'verify-failed', and then leaves nothing behind.
 */
export async function takeInRuntime(options: TakeInOptions): Promise<{ alreadyThere: boolean }> {
  const { base, from, hash, owner, receiver, bytesMax, reserveBytes } = options;
  const place = runtimePath(base, hash);
  if (await hasRuntime(base, hash)) {
    // Protect it from pruneRuntimes until its release arrives.
    const now = new Date();
    await utimes(place, now, now);
    return { alreadyThere: true };
  }
  const short = shortOfRoom(await diskRoom(base, reserveBytes), 0);
  if (short !== null) throw short;
  const { runtimes } = nodePaths(base);
  const partial = `${place}.partial`;
  await removeTree(partial);
  try {
    mkdirSync(runtimes, { recursive: true, mode: 0o755 });
    mkdirSync(partial, { mode: 0o700 });
    const program = join(partial, runtimeProgram);
    const left = { bytes: bytesMax };
    copyFile({ from, to: program, owner, receiver, left });
    if (left.bytes < 0) throw new ClusterError('refused', 'the fetched Node.js binary exceeds the release size limit');
    await verifyProgram(program, hash);
    chmodSync(program, 0o755);
    await sealTree(partial);
    if (await isDirectory(place)) await removeDirectory(place);
    await rename(partial, place);
    await syncDirectory(runtimes);
    return { alreadyThere: false };
  } catch (thrown) {
    // Ignore cleanup errors, so that the operator sees the original error.
    await removeTree(partial).catch(() => undefined);
    if (thrown instanceof ClusterError) throw thrown;
    throw new ClusterError('refused', 'cannot import the fetched Node.js binary', { seen: String(thrown) }, thrown);
  }
}
