/**
 * Verifies a build against its version.json, so that no damaged one is uploaded. An archive is extracted into a temporary
 * directory first.
 */
import { statSync } from 'node:fs';
import { chmod, cp, mkdtemp, readdir } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import type { InspectedRelease } from '../../client/context.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { unpackArchive } from '../../release/archive.ts';
import { hashRelease } from '../../release/hash.ts';
import { removeTree } from '../../release/tree.ts';
import { sum } from '../../release/tree-hash.js';
import { verifyTree } from '../../release/verify.ts';
import { readVersion } from '../../release/version.ts';

/** Throws ClusterError 'release-invalid' if the path is not a release or does not match its version.json. */
export async function inspectRelease(path: string): Promise<InspectedRelease> {
  const given = resolve(path);
  if (!statSync(given).isFile()) return { ...(await inspectDirectory(given)), runtimes: null };
  const archive = await openArchive(given);
  try {
    const { done, ...release } = await inspectDirectory(archive.dir);
    return { ...release, runtimes: archive.runtimes, done: () => done().then(archive.remove) };
  } catch (thrown) {
    await archive.remove();
    throw thrown;
  }
}

type Inspected = Omit<InspectedRelease, 'runtimes'>;

async function inspectDirectory(dir: string): Promise<Inspected> {
  const version = await readVersion(dir);
  try {
    await verifyTree(dir, version.buildHash);
  } catch (thrown) {
    const error = asClusterError(thrown);
    if (error.code !== 'verify-failed') throw error;
    const copy = await copyWithBuiltModes(dir, version.buildHash);
    if (copy !== null) return { dir: copy, version, done: () => removeTree(copy) };
    throw new ClusterError(
      'release-invalid',
      `${dir} does not match the build hash in its version.json`,
      {
        seen: error.detail.seen ?? error.message,
        wanted: version.buildHash,
        next: 'files changed after the build: rebuild it, or update version.json with `node scripts/write-version.js DIR`',
      },
      error,
    );
  }
  return { dir, version, done: async () => undefined };
}

/** The file modes that `npm run build` sets. */
const builtMode = (mode: number): number => (mode & 0o100 ? 0o555 : 0o444);

/**
 * `npm install` and copying under a strict umask change file modes, which are part of the build hash.
 * Returns a temporary copy with the original modes, or null if more than the modes differs.
 */
async function copyWithBuiltModes(dir: string, hash: string): Promise<string | null> {
  const { entries } = await hashRelease(dir);
  const asBuilt = entries.map((one) => ({ ...one, mode: one.kind === 'file' ? builtMode(one.mode) : one.mode }));
  const read = (hex: string): Buffer => Buffer.from(hex, 'hex');
  if (sum(asBuilt.map((one) => ({ ...one, digest: read(one.content), target: read(one.content) }))).hash !== hash) {
    return null;
  }
  const copy = await mkdtemp(join(process.env.TMPDIR || '/var/tmp', 'claudecluster-release-'));
  try {
    await cp(dir, copy, { recursive: true, verbatimSymlinks: true });
    const at = (path: Buffer): Buffer => Buffer.concat([Buffer.from(`${copy}/`), path]);
    for (const { kind, path, mode } of asBuilt)
      if (kind !== 'link') await chmod(at(path), kind === 'dir' ? 0o755 : mode);
    return copy;
  } catch (thrown) {
    await removeTree(copy);
    throw thrown;
  }
}

export interface OpenArchive {
  /** The release directory. */
  dir: string;
  /** Directory with the bundled Node.js runtimes (`<sha256>/node`), or null if there are none. */
  runtimes: string | null;
  remove(): Promise<void>;
}

/**
 * Extracts a tar file (plain, gzip or zstd). It contains a release, or one directory with a release and optionally
 * `runtimes` beside it. Uses TMPDIR or /var/tmp, because /tmp is in memory on many hosts.
 * Throws ClusterError 'release-invalid' or 'disk'.
 */
export async function openArchive(file: string, env: NodeJS.ProcessEnv = process.env): Promise<OpenArchive> {
  const { dir, remove } = await unpackArchive(
    file,
    { wanted: 'a release as a tar archive (gzip or zstd)', next: 'create one with `npm run package`' },
    env,
  );
  const names = await readdir(dir);
  const [only, ...others] = names.filter((name) => name !== 'runtimes');
  const runtimes = names.includes('runtimes') ? join(dir, 'runtimes') : null;
  return { dir: only !== undefined && others.length === 0 ? join(dir, only) : dir, runtimes, remove };
}
