/**
 * The Node.js runtime of a release on an installed host (design/hosts.md). `runtime.json`, which the release
 * hash covers, has its SHA-256 for each architecture. The executable is `<base>/runtimes/<sha256>/node`.
 *
 * stage.ts fetches a runtime, and root imports it in root/import-release.ts. Daemons of `dev up` run
 * on the Node.js that started them.
 */

import { fstatSync, writeFileSync } from 'node:fs';
import { lstat, readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { checkBuildHash, isBuildHash } from '../base/build-hash.ts';
import { changeStampOf, orElse, quietly, readOrEmpty, readTextOrNull } from '../base/files.ts';
import { openFile } from '../base/open-file.ts';
import { nodePaths } from '../base/paths.ts';
import { ClusterError } from '../errors.ts';
import { isDirectory, releaseHashes, releasePath } from './store.ts';
import { fileSystemNowMs, removeTree } from './tree.ts';
import { chunkBytes, digestFile, hashPieces, inSlices, toRead } from './tree-hash.js';

const file = 'runtime.json';
/** The platform name as Node.js and npm spell it. */
const platform = `${process.platform}-${process.arch}`;

/** The directory of a runtime, which contains only the executable. Throws ClusterError 'usage' for an invalid hash. */
export const runtimePath = (base: string, hash: string): string => join(nodePaths(base).runtimes, checkBuildHash(hash));

/** File name of the executable, also during a transfer. */
export const runtimeProgram = 'node';

/**
 * The SHA-256 of the runtime that the release in `dir` needs on this host, or null if it runs on the default one.
 * Throws ClusterError 'release-invalid' if runtime.json has no entry for this architecture.
 */
export function runtimeOf(dir: string): string | null {
  const text = readTextOrNull(join(dir, file));
  if (text === null) return null;
  const hash = orElse<unknown>(() => JSON.parse(text)[platform], undefined);
  if (isBuildHash(hash)) return hash;
  throw new ClusterError('release-invalid', `the release names no Node.js runtime for ${platform}`, {
    seen: text.slice(0, 200),
    wanted: `a SHA-256 for ${platform} in its ${file}`,
    next: 'use a release that was built for this architecture',
  });
}

/** Whether a transferred tree contains a runtime instead of a release. */
export async function holdsRuntime(dir: string): Promise<boolean> {
  const names = await readdir(dir).catch(() => []);
  return names.length === 1 && names[0] === runtimeProgram;
}

/** Throws ClusterError 'verify-failed' if the executable does not match the hash, or 'disk' if it is unreadable. */
export async function verifyProgram(program: string, hash: string): Promise<void> {
  const seen = await digestFile(program).catch((cause: Error) => {
    throw new ClusterError('disk', `cannot read ${program}`, { seen: cause.message, next: 'check the disk' }, cause);
  });
  if (seen === hash) return;
  throw new ClusterError('verify-failed', `the Node.js runtime does not match its hash ${hash.slice(0, 12)}`, {
    seen: `${seen} (${program})`,
    wanted: hash,
    next: 'get the release archive from its source again',
  });
}

/** Whether the runtime is on this host and intact. Never rejects. */
export async function hasRuntime(base: string, hash: string): Promise<boolean> {
  const program = join(runtimePath(base, hash), runtimeProgram);
  return verifyProgram(program, hash).then(
    () => true,
    () => false,
  );
}

/** Changes with any write to the file, and with the bits that a disk loses. Throws errno errors. */
function* fingerprintOf(program: string): Generator<unknown, string> {
  using file = openFile(program, toRead);
  let checksum = 0;
  for (const piece of hashPieces(file.fd, null, Buffer.allocUnsafe(chunkBytes))) {
    checksum = crc32(piece, checksum);
    yield;
  }
  const { ino, size, ctimeNs } = fstatSync(file.fd, { bigint: true });
  return `${ino} ${size} ${ctimeNs} ${checksum}`;
}

/**
 * Returns a `hasRuntime` for root. It still reads every byte, but hashes only a file whose fingerprint has changed
 * since its last hash.
 * @param dir keeps the fingerprints; only root can write there
 */
export function rememberingRuntimes(dir: string): typeof hasRuntime {
  return async (base, hash) => {
    const [program, record] = [join(runtimePath(base, hash), runtimeProgram), join(dir, `runtime-${hash}`)];
    const fingerprint = await inSlices(fingerprintOf(program)).catch(() => null);
    if (fingerprint === null) return false;
    if (fingerprint === readOrEmpty(record)) return true;
    if (!(await hasRuntime(base, hash))) return false;
    quietly(() => writeFileSync(record, fingerprint, { mode: 0o600 }));
    return true;
  };
}

/**
 * Calls `isIntact` again only if the runtime has been written or replaced since it passed. This suits a process that
 * lives for about a minute, whose further reads would come from the page cache.
 */
export function skippingUnchanged(isIntact: typeof hasRuntime): typeof hasRuntime {
  const passed = new Map<string, string>();
  return async (base, hash) => {
    const program = join(runtimePath(base, hash), runtimeProgram);
    const stamp = changeStampOf(program);
    if (stamp === null) return false;
    if (passed.get(program) === stamp) return true;
    if (!(await isIntact(base, hash))) return false;
    passed.set(program, stamp);
    return true;
  };
}

/**
 * Whether the runtime was imported. It does not hash the 154 MB: root does that before it imports a release that uses
 * it (P7).
 */
export const isRuntimeImported = (base: string, hash: string): Promise<boolean> => isDirectory(runtimePath(base, hash));

/**
 * Checks that the runtime of the release in `dir` is on this host and intact (P7). Throws ClusterError 'not-found' with
 * the SHA-256 in `wanted`, so that the caller can send that runtime and retry.
 */
export async function requireRuntime(base: string, dir: string, isIntact = hasRuntime): Promise<void> {
  const hash = runtimeOf(dir);
  if (hash === null || (await isIntact(base, hash))) return;
  throw new ClusterError('not-found', 'the release needs a Node.js runtime that this host does not have', {
    seen: `${join(runtimePath(base, hash), runtimeProgram)} is missing or damaged`,
    wanted: hash,
    next: 'update from the full release archive (claudecluster-VERSION-release.tar.gz), which includes the runtime, or run `claudecluster setup` from a client of that version, which installs its package',
  });
}

const hashes = /[0-9a-f]{64}/g;

/** A runtime arrives before its release. It is kept this long while it waits for that release. */
export const runtimeGraceMs = 3_600_000;

/**
 * Removes incomplete runtimes, and runtimes that no release on disk uses and that are older than `keepYoungerMs`
 * (default 0). Throws errno errors.
 */
export async function pruneRuntimes(base: string, keepYoungerMs = 0): Promise<void> {
  const releases = await releaseHashes(base);
  const texts = await Promise.all(
    releases.map((hash) => readFile(join(releasePath(base, hash), file), 'utf8').catch(() => '')),
  );
  const wanted = new Set(texts.flatMap((text) => text.match(hashes) ?? []));
  const { runtimes } = nodePaths(base);
  const unnamed = (await readdir(runtimes).catch(() => [])).filter((name) => !wanted.has(name));
  const nowMs = keepYoungerMs === 0 || unnamed.length === 0 ? null : await fileSystemNowMs(runtimes);
  for (const name of unnamed) {
    const importedMs = (await lstat(join(runtimes, name)).catch(() => null))?.ctimeMs ?? 0;
    const waits = isBuildHash(name) && nowMs !== null && nowMs - importedMs < keepYoungerMs;
    if (!waits) await removeTree(join(runtimes, name));
  }
}
