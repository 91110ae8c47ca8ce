/**
 * A release that the daemon's user has fetched becomes one of the store, which is root's. It is copied first and the *copy* is
 * verified: whoever held a descriptor of the original could still write to it (seen). What the copy is not, installPartial says.
 */
import {
  chmodSync,
  closeSync,
  fstatSync,
  mkdirSync,
  openSync,
  readdirSync,
  readlinkSync,
  readSync,
  symlinkSync,
  writeSync,
} from 'node:fs';
import { join } from 'node:path';
import { ClusterError } from '../../../errors.ts';
import { goodRelease, type Installed, installPartial } from '../../../release/install.ts';
import { diskRoom, inodesOfTree, shortOfRoom } from '../../../release/room.ts';
import { needRuntime } from '../../../release/runtime.ts';
import type { Admit } from '../../../release/signed/admit.ts';
import { partialPath, verifyTree } from '../../../release/store.ts';
import { removeTree } from '../../../release/tree.ts';
import { asOwner, type Owner, openPlain } from './as-owner.ts';
import { needAllowedUnit } from './drop-in.ts';
import { needHostContract } from './host-contract.ts';

/** Deeper than any release. */
const depthMost = 32;

export interface TakeInOptions {
  base: string;
  /** A directory with the tree. */
  from: string;
  hash: string;
  owner: Owner;
  /** The uid of the user who received the files, and who may also own them. */
  receiver?: number | undefined;
  /** The size limit, in bytes. */
  bytesMax: number;
  reserveBytes?: number | undefined;
  /** Tests the copy, which only root can change. Its errors are passed on. Default: no test. */
  selfTest?: ((dir: string) => Promise<void>) | undefined;
  /** Checks the copy's signature before any of its code runs. Default: no check. */
  admit?: Admit | undefined;
}

/**
 * Throws ClusterError 'disk', 'refused', 'verify-failed', 'self-test-failed' or 'release-invalid', and then leaves
 * nothing behind.
 */
export async function takeIn(options: TakeInOptions): Promise<Installed> {
  const { base, from, hash, owner, receiver, bytesMax, reserveBytes, selfTest, admit } = options;
  const there = await goodRelease(base, hash, admit);
  if (there !== null) {
    await needRuntime(base, there.path);
    return { release: there, alreadyThere: true };
  }
  const partial = partialPath(base, hash);
  const short = shortOfRoom(await diskRoom(base, reserveBytes), 0, await inodesOfTree(from));
  if (short !== null) throw short;
  await removeTree(partial);
  try {
    // Keep the copy private until it is verified.
    mkdirSync(partial, { mode: 0o700 });
    copyTree({ from, to: partial, owner, receiver, left: { bytes: bytesMax } }, 0);
    // Verify first, because a symlink in the tree could make root read another file.
    await verifyTree(partial, hash);
    await admit?.(partial, hash);
    needHostContract(partial);
    await needRuntime(base, partial);
    await needAllowedUnit(partial);
    if (selfTest !== undefined) {
      chmodSync(partial, 0o755);
      await selfTest(partial);
    }
    return await installPartial(base, hash, { admit });
  } catch (thrown) {
    // Ignore cleanup errors, so that the operator sees the original error.
    await removeTree(partial).catch(() => undefined);
    if (thrown instanceof ClusterError) throw thrown;
    throw new ClusterError('refused', 'cannot import the fetched release', { seen: String(thrown) }, thrown);
  }
}

interface Copy {
  from: string;
  to: string;
  owner: Owner;
  receiver: number | undefined;
  left: { bytes: number };
}

function copyTree(copy: Copy, depth: number): void {
  const { from, to, owner, left } = copy;
  if (depth > depthMost)
    throw new ClusterError('refused', 'the directories of the fetched release are nested too deeply');
  for (const entry of asOwner(owner, () => readdirSync(from, { withFileTypes: true }))) {
    const one: Copy = { ...copy, from: join(from, entry.name), to: join(to, entry.name) };
    left.bytes -= 4096;
    if (entry.isDirectory()) {
      mkdirSync(one.to, { mode: 0o755 });
      copyTree(one, depth + 1);
    } else if (entry.isSymbolicLink()) {
      symlinkSync(
        asOwner(owner, () => readlinkSync(one.from)),
        one.to,
      );
    } else copyFile(one);
    if (left.bytes < 0) throw new ClusterError('refused', 'the fetched release exceeds the release size limit');
  }
}

/** Copies a regular file of the owner or the receiver, until the `left` bytes are used up. Throws like `openPlain`. */
export function copyFile({ from, to, owner, receiver, left }: Copy): void {
  const source = openPlain(from, owner, receiver);
  try {
    const target = openSync(to, 'wx', fstatSync(source).mode & 0o777);
    try {
      const buffer = Buffer.alloc(1 << 20);
      for (let length = -1; length !== 0 && left.bytes >= 0; ) {
        length = readSync(source, buffer, 0, buffer.length, null);
        for (let at = 0; at < length; ) at += writeSync(target, buffer, at, length - at);
        left.bytes -= length;
      }
    } finally {
      closeSync(target);
    }
  } finally {
    closeSync(source);
  }
}
