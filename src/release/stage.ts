/**
 * Stages a release from another node (`node stage`) or from a local directory, so that it can be activated. On an
 * installed host a missing Node.js runtime is fetched from the same source, and root imports it.
 */

import { monotonicMs } from '../base/boot.ts';
import { readLinkHash } from '../base/files.ts';
import { nodePaths } from '../base/paths.ts';
import { ClusterError } from '../errors.ts';
import type { VersionInfo } from '../ports/release-info.ts';
import type { Transfer } from '../ports/transfer.ts';
import { inheritCompileCache, saveCompileCache } from './compile-cache.ts';
import { findIntactRelease, type Installed, installPartial, removingBadPartial, withPartialLock } from './install.ts';
import { hasRuntime, requireRuntime, runtimeOf } from './runtime.ts';
import { defaultSelfTestMs, runSelfTest, selfTestWithControl } from './self-test.ts';
import type { Admit } from './signed/admit.ts';
import { partialPath, releasePath } from './store.ts';
import { copyIntoPartial, type PullOptions, pullItemized, pullRelease, withTimeLimit } from './transfer.ts';
import { removeTree } from './tree.ts';
import { verifyTree } from './verify.ts';
import { readVersion } from './version.ts';

export interface Staged {
  version: VersionInfo;
  /** Bytes sent and received. 0 if no transfer was needed. */
  bytesTransferred: number;
  alreadyThere: boolean;
  durationMs: number;
}

export interface StageOptions extends PullOptions {
  /** Runs on the verified tree before it is installed. Default: the self-test, run as this user. */
  onVerified?: (dir: string, signal: AbortSignal) => Promise<void>;
  /** Checks that the release is allowed on this node, before any of its code runs. Default: no check. */
  admit?: Admit | undefined;
}

const defaultTimeoutMs = 600_000;

interface Fetched {
  installed: Installed;
  bytesTransferred: number;
}

/** Runs `fetch` under the lock of the partial, unless an intact copy of the release exists. */
function stageUnlessIntact(
  { base, hash, admit, signal, timeoutMs = defaultTimeoutMs }: Omit<StageOptions, 'transfer' | 'openPipe'>,
  fetch: (signal: AbortSignal) => Promise<Fetched>,
): Promise<Staged> {
  const startedMs = monotonicMs();
  const stage = async (limit: AbortSignal): Promise<Omit<Staged, 'durationMs'>> => {
    const there = await findIntactRelease(base, hash, admit);
    if (there !== null) return { version: there.version, bytesTransferred: 0, alreadyThere: true };
    const { installed, bytesTransferred } = await fetch(limit);
    return { version: installed.release.version, bytesTransferred, alreadyThere: false };
  };
  return withTimeLimit(signal, timeoutMs, async (limit) => {
    const staged = await withPartialLock(base, hash, limit, () => stage(limit));
    return { ...staged, durationMs: monotonicMs() - startedMs };
  });
}

/**
 * Retries after a failed verification. A second pass transfers the files that differ from the source, which repairs
 * damage in transit. If nothing differs, the source itself is damaged. Returns the bytes of the second pass.
 */
async function secondPass(options: StageOptions, first: ClusterError): Promise<number> {
  const { changed, bytesTransferred } = await pullItemized(options);
  const seen = first.detail.seen ?? '';
  if (changed.length === 0) {
    const next = 'the copy on the source node is damaged: stage it from another node, or push the build again';
    throw new ClusterError(
      first.code,
      `${first.message}: the source node has the same damage`,
      { ...first.detail, seen, next },
      first,
    );
  }
  const files = changed.slice(0, 3).join(', ');
  try {
    await verifyTree(partialPath(options.base, options.hash), options.hash);
  } catch (thrown) {
    if (!(thrown instanceof ClusterError)) throw thrown;
    throw new ClusterError(thrown.code, `${thrown.message}: damaged in transit: ${files}`, thrown.detail, thrown);
  }
  return bytesTransferred;
}

/** Returns the bytes transferred. */
async function pullVerified(options: StageOptions): Promise<number> {
  const { bytesTransferred } = await pullRelease(options);
  try {
    await verifyTree(partialPath(options.base, options.hash), options.hash);
    return bytesTransferred;
  } catch (thrown) {
    if (!(thrown instanceof ClusterError) || thrown.code !== 'verify-failed') throw thrown;
    return bytesTransferred + (await secondPass(options, thrown));
  }
}

async function fetchAndInstall(options: StageOptions & { signal: AbortSignal }): Promise<Fetched> {
  const { base, hash, signal, admit } = options;
  const selfTest = async (dir: string, of = hash): Promise<void> => {
    inheritCompileCache(base, of);
    const cache = await runSelfTest(dir, defaultSelfTestMs, signal);
    if (cache !== null) saveCompileCache(base, of, cache);
  };
  const runs = readLinkHash(nodePaths(base).dist);
  const known = runs === null ? null : () => selfTest(releasePath(base, runs), runs);
  const { onVerified = (dir) => selfTestWithControl(() => selfTest(dir), known) } = options;
  return removingBadPartial(base, hash, async () => {
    // Verify the tree before its code runs (P7), and again afterwards, because that code may have modified it.
    const bytesTransferred = await pullVerified(options);
    await admit?.(partialPath(base, hash), hash);
    await onVerified(partialPath(base, hash), signal);
    return { installed: await installPartial(base, hash, { admit }), bytesTransferred };
  });
}

/**
 * Fetches, verifies, self-tests and installs a release, unless an intact copy exists. An interrupted transfer leaves a
 * partial that the next attempt resumes; an invalid partial is removed.
 * Throws ClusterError 'transfer-failed', 'verify-failed', 'release-invalid', 'self-test-failed', 'service-manager',
 * 'disk', or the error of `admit` or the source.
 */
export async function stageRelease(options: StageOptions): Promise<Staged> {
  const { timeoutMs = defaultTimeoutMs } = options;
  return stageUnlessIntact(options, (signal) => fetchAndInstall({ ...options, signal, timeoutMs }));
}

export interface ImportOptions {
  transfer: Transfer;
  base: string;
  /** A local build directory with a version.json. */
  dir: string;
  /** Bytes that stay free on the disk. Default: 2 GiB, or a tenth of a small disk. */
  reserveBytes?: number | undefined;
  signal?: AbortSignal;
}

/**
 * Copies a local build into `releases/`. Both the source and the copy are verified.
 * Throws ClusterError 'release-invalid', 'verify-failed', 'transfer-failed' or 'disk'.
 */
export async function importDirectory({ transfer, base, dir, reserveBytes, signal }: ImportOptions): Promise<Staged> {
  const { buildHash: hash } = await readVersion(dir);
  return stageUnlessIntact({ base, hash, ...(signal && { signal }) }, async (limit) => {
    const { totalBytes: bytes, inodes, tree } = await verifyTree(dir, hash);
    return removingBadPartial(base, hash, async () => {
      const copy = { transfer, base, hash, from: dir, reserveBytes, bytes, inodes, signal: limit };
      const { bytesTransferred } = await copyIntoPartial(copy);
      return { installed: await installPartial(base, hash, { reference: tree.entries }), bytesTransferred };
    });
  });
}

/** Asks root to import the runtime from `releases/<sha256>.partial` in the daemon's directory. */
export type RuntimeImporter = (hash: string) => Promise<void>;

/**
 * Fills the partial with `fetch`, has root import it, and removes it. A partial with the wrong hash is removed too; an
 * interrupted one is kept for the next attempt. Throws the errors of `fetch` and of root.
 */
export async function handOverRuntime(
  { base, hash, signal }: { base: string; hash: string; signal?: AbortSignal },
  importAsRoot: RuntimeImporter,
  fetch: () => Promise<unknown> = async () => undefined,
): Promise<void> {
  await withPartialLock(base, hash, signal, () =>
    removingBadPartial(base, hash, async () => {
      await fetch();
      await importAsRoot(hash);
      await removeTree(partialPath(base, hash));
    }),
  );
}

/**
 * Fetches the runtime of the release in `dir` unless the host has it. `base` is the daemon's directory and `store` the
 * host's. Throws ClusterError 'not-found' if the source lacks it too, or the error of the transfer.
 * @param isThere default: checks that the runtime exists and is intact
 */
export async function stageRuntime(
  options: Omit<PullOptions, 'hash'> & { store: string },
  dir: string,
  importAsRoot: RuntimeImporter,
  isThere = hasRuntime,
): Promise<void> {
  const { base, store, signal } = options;
  const hash = runtimeOf(dir);
  if (hash === null || (await isThere(store, hash))) return;
  const fetch = (): Promise<unknown> => pullRelease({ ...options, hash });
  const lock = { base, hash, ...(signal === undefined ? {} : { signal }) };
  await handOverRuntime(lock, importAsRoot, fetch).catch(async (thrown: unknown) => {
    // The source reports a missing release. Replace that with the more specific error about the runtime.
    if (thrown instanceof ClusterError && thrown.code === 'not-found') await requireRuntime(store, dir);
    throw thrown;
  });
}

/**
 * Has root import a release, which verifies its runtime. If the runtime has been damaged, root reports it as missing.
 * `refetchRuntime` then fetches it, and the import is retried once.
 */
export async function importWithRuntime(
  importAsRoot: () => Promise<void>,
  refetchRuntime: () => Promise<void>,
): Promise<void> {
  try {
    await importAsRoot();
  } catch (thrown) {
    if (!(thrown instanceof ClusterError) || thrown.code !== 'not-found') throw thrown;
    await refetchRuntime();
    await importAsRoot();
  }
}
