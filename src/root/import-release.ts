/**
 * Imports a release or Node.js runtime that the daemon's user fetched into root's store. It copies first and verifies
 * the copy, because a process with an open descriptor could still modify the original.
 */
import {
  chmodSync,
  closeSync,
  fstatSync,
  mkdirSync,
  readdirSync,
  readlinkSync,
  readSync,
  symlinkSync,
  writeSync,
} from 'node:fs';
import { rename, utimes } from 'node:fs/promises';
import { join } from 'node:path';
import { openFile, ownDescriptor } from '../base/open-file.ts';
import { nodePaths } from '../base/paths.ts';
import { ClusterError } from '../errors.ts';
import { requireSupportedRelease } from '../guard/trial/unsupported-releases.ts';
import { inodesOfTree, requireDiskSpace } from '../release/disk-space.ts';
import { findIntactRelease, type Installed, installPartial } from '../release/install.ts';
import { removeDirectory } from '../release/prune.ts';
import { hasRuntime, requireRuntime, runtimePath, runtimeProgram, verifyProgram } from '../release/runtime.ts';
import type { Admit } from '../release/signed/admit.ts';
import { isDirectory, partialPath } from '../release/store.ts';
import { removeTree, sealTree, syncDirectory } from '../release/tree.ts';
import { verifyTree } from '../release/verify.ts';
import { requireHostContract } from '../systemd/host-package.ts';
import { asOwner, type Owner, openRegularFile } from './as-owner.ts';
import { requireAllowedUnit } from './unit-conf.ts';

/** Deeper than any release. */
const maxDepth = 32;

export interface HostImportOptions {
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
  /** Verifies the release's runtime. Default: by its hash. */
  hasRuntime?: typeof hasRuntime | undefined;
}

/**
 * Throws ClusterError 'disk', 'refused', 'verify-failed', 'self-test-failed' or 'release-invalid', and then leaves
 * nothing behind.
 */
export async function importHostRelease(options: HostImportOptions): Promise<Installed> {
  const { base, from, hash, owner, receiver, bytesMax, reserveBytes, selfTest, admit } = options;
  const existing = await findIntactRelease(base, hash, admit);
  if (existing !== null) {
    requireSupportedRelease(base, existing.path);
    await requireRuntime(base, existing.path, options.hasRuntime);
    return { release: existing, alreadyThere: true };
  }
  const partial = partialPath(base, hash);
  await requireDiskSpace(base, reserveBytes, 0, await inodesOfTree(from));
  await removeTree(partial);
  try {
    // Keep the copy private until it is verified.
    mkdirSync(partial, { mode: 0o700 });
    copyTree({ from, to: partial, owner, receiver, left: { bytes: bytesMax } }, maxDepth);
    // Verify first, because a symlink in the tree could make root read another file.
    await verifyTree(partial, hash);
    await admit?.(partial, hash);
    requireSupportedRelease(base, partial);
    requireHostContract(partial);
    await requireRuntime(base, partial, options.hasRuntime);
    await requireAllowedUnit(partial);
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

/** A directory, a link with its target, or an open file. */
interface Source {
  to: string;
  target?: string;
  fd?: number;
}

/** Each change of user waits for every thread of the process, so one change opens many files. */
const sourcesAtOnce = 200;

/** Must be advanced as the owner. */
function* openSources(copy: Copy, levelsLeft: number): Generator<Source> {
  if (levelsLeft < 0) throw new ClusterError('refused', 'the directories of the fetched release are nested too deeply');
  for (const entry of readdirSync(copy.from, { withFileTypes: true })) {
    const [from, to] = [join(copy.from, entry.name), join(copy.to, entry.name)];
    if (entry.isDirectory()) {
      yield { to };
      yield* openSources({ ...copy, from, to }, levelsLeft - 1);
    } else if (entry.isSymbolicLink()) yield { to, target: readlinkSync(from) };
    else yield { to, fd: openRegularFile(from, copy.owner, copy.receiver) };
  }
}

function copyTree(copy: Copy, levels: number): void {
  const { owner, left } = copy;
  const sources = openSources(copy, levels);
  for (;;) {
    const batch: Source[] = [];
    try {
      asOwner(owner, () => {
        while (batch.length < sourcesAtOnce) {
          const next = sources.next();
          if (next.done) return;
          batch.push(next.value);
        }
      });
      for (const { to, target, fd } of batch) {
        left.bytes -= 4096;
        if (fd !== undefined) copyContent(fd, to, left);
        else if (target !== undefined) symlinkSync(target, to);
        else mkdirSync(to, { mode: 0o755 });
        if (left.bytes < 0) throw new ClusterError('refused', 'the fetched release exceeds the release size limit');
      }
    } finally {
      for (const { fd } of batch) if (fd !== undefined) closeSync(fd);
    }
    if (batch.length < sourcesAtOnce) return;
  }
}

/**
 * Copies a regular file of the owner or the receiver, until the `left` bytes are used up. Throws like
 * `openRegularFile`.
 */
export function copyFile({ from, to, owner, receiver, left }: Copy): void {
  using source = ownDescriptor(openRegularFile(from, owner, receiver));
  copyContent(source.fd, to, left);
}

function copyContent(source: number, to: string, left: Copy['left']): void {
  const { mode, size } = fstatSync(source);
  using target = openFile(to, 'wx', mode & 0o777);
  const buffer = Buffer.allocUnsafe(Math.min(size + 1024, 1 << 20));
  for (let length = -1; length !== 0 && left.bytes >= 0;) {
    length = readSync(source, buffer, 0, buffer.length, null);
    for (let at = 0; at < length;) at += writeSync(target.fd, buffer, at, length - at);
    left.bytes -= length;
  }
}

/**
 * Imports a Node.js binary. `from` is the binary and `hash` its SHA-256. A damaged existing copy is replaced. Throws
 * ClusterError 'disk', 'refused' or 'verify-failed', and then leaves nothing behind.
 */
export async function importHostRuntime(options: HostImportOptions): Promise<{ alreadyThere: boolean }> {
  const { base, from, hash, owner, receiver, bytesMax, reserveBytes } = options;
  const target = runtimePath(base, hash);
  if (await hasRuntime(base, hash)) {
    // Protect it from pruneRuntimes until its release arrives.
    const now = new Date();
    await utimes(target, now, now);
    return { alreadyThere: true };
  }
  await requireDiskSpace(base, reserveBytes, 0);
  const { runtimes } = nodePaths(base);
  const partial = `${target}.partial`;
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
    if (await isDirectory(target)) await removeDirectory(target);
    await rename(partial, target);
    await syncDirectory(runtimes);
    return { alreadyThere: false };
  } catch (thrown) {
    // Ignore cleanup errors, so that the operator sees the original error.
    await removeTree(partial).catch(() => undefined);
    if (thrown instanceof ClusterError) throw thrown;
    throw new ClusterError('refused', 'cannot import the fetched Node.js binary', { seen: String(thrown) }, thrown);
  }
}
