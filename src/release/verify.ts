import { ClusterError } from '../errors.ts';
import type { VersionInfo } from '../ports/release-info.ts';
import { compareTrees, hashRelease, readManifest } from './hash.ts';
import { readLayerSources } from './layers.ts';
import { checkServiceTree, readServiceVersion, serviceOfBase } from './service-tree.ts';
import { hashesByInstall, isDirectory, releasePath } from './store.ts';
import type { LayerSources, TreeHash } from './tree-hash.js';
import { readVersion } from './version.ts';

export interface StoredRelease {
  hash: string;
  /** Absolute. */
  path: string;
  version: VersionInfo;
}

export interface VerifiedRelease extends StoredRelease {
  totalBytes: number;
  /** Number of files, links and directories, including the root and version.json. */
  inodes: number;
  tree: TreeHash;
}

/**
 * Lists the releases with a matching version.json, most recently installed first. It is cheap, because it does not hash
 * the trees again. A release with a damaged version.json is skipped without an error.
 */
export async function listReleases(base: string): Promise<StoredRelease[]> {
  const hashes = await hashesByInstall(base);
  const releases = await Promise.all(
    hashes.map(async (hash) => {
      const path = releasePath(base, hash);
      const version = await readVersionFor(base, path).catch(() => null);
      return version?.buildHash === hash ? [{ hash, path, version }] : [];
    }),
  );
  return releases.flat();
}

/** Reads the stamp in `dir` as the kind of release that `base` holds. Throws ClusterError 'release-invalid'. */
async function readVersionFor(base: string, dir: string): Promise<VersionInfo> {
  return serviceOfBase(base) === null ? readVersion(dir) : readServiceVersion(dir);
}

/** Checks for the files that every release must contain. */
function checkShape(dir: string, tree: TreeHash): void {
  for (const name of ['index.js', 'guard.js']) {
    const entry = tree.entries.find((candidate) => candidate.path.equals(Buffer.from(name)));
    if (entry?.kind === 'file') continue;
    throw new ClusterError('release-invalid', `${dir} is not a release: it has no ${name}`, {
      seen: entry === undefined ? `no ${name}` : `${name} is a ${entry.kind}`,
      wanted: 'index.js and guard.js',
      next: 'build it with npm run build',
    });
  }
}

/** Compares the tree in `dir` with `hash`. Throws ClusterError 'verify-failed' with both hashes, or 'release-invalid'. */
export async function verifyTree(dir: string, hash: string): Promise<VerifiedRelease> {
  return verify(null, dir, hash, async () => undefined);
}

/**
 * Like `verifyTree`, by the rules of `base`: the daemon's, or those of its service. If `reference` has the expected
 * entries, the error names the differences.
 */
export async function verifyTreeFor(
  base: string,
  dir: string,
  hash: string,
  reference?: TreeHash['entries'],
): Promise<VerifiedRelease> {
  return verify(serviceOfBase(base), dir, hash, async () => reference);
}

async function verify(
  service: string | null,
  dir: string,
  hash: string,
  readReference: () => Promise<TreeHash['entries'] | undefined>,
  layers?: LayerSources,
): Promise<VerifiedRelease> {
  const tree = await hashRelease(dir, service === null ? 'daemon' : 'service', layers);
  if (tree.hash !== hash) {
    const reference = await readReference();
    const added = service === null ? 'named' : 'counted';
    const different = reference === undefined ? [] : compareTrees(tree.entries, reference, added);
    const where = different.length === 0 ? '' : `: ${different.slice(0, 3).join(', ')}`;
    const more = different.length > 3 ? ` and ${different.length - 3} more` : '';
    // Guards record this message, and daemons read the differences from it. Its beginning must not change.
    throw new ClusterError('verify-failed', `the tree does not match release ${hash.slice(0, 12)}${where}${more}`, {
      seen: `${tree.hash}${where}${more} (in ${dir})`,
      wanted: hash,
      next: 'stage it again from a node with an intact copy',
    });
  }
  const found = { hash, path: dir, totalBytes: tree.totalBytes, inodes: tree.entries.length + 2, tree };
  if (service !== null) return { ...found, version: checkServiceTree(service, dir, tree) };
  checkShape(dir, tree);
  const version = await readVersion(dir);
  if (version.buildHash !== hash) {
    throw new ClusterError(
      'release-invalid',
      `the buildHash in version.json does not match the tree of ${hash.slice(0, 12)}`,
      {
        seen: `buildHash ${version.buildHash}`,
        wanted: hash,
        next: 'stamp the build again: node scripts/write-version.js DIR',
      },
    );
  }
  return { ...found, version };
}

/**
 * Verifies the whole tree of an installed release (P7). Throws ClusterError 'not-found', 'verify-failed' (with both
 * hashes, and the differences if there is a manifest), 'release-invalid' or 'disk'.
 */
export async function verifyRelease(base: string, hash: string): Promise<VerifiedRelease> {
  const path = releasePath(base, hash);
  if (!(await isDirectory(path))) {
    throw new ClusterError('not-found', `release ${hash.slice(0, 12)} is not on this node`, {
      seen: 'no such release on disk',
      wanted: hash,
      next:
        serviceOfBase(base) !== null ? 'deploy it again' : 'stage it first: claudecluster node stage HASH --from NODE',
    });
  }
  return verify(
    serviceOfBase(base),
    path,
    hash,
    async () => (await readManifest(base, hash))?.entries,
    readLayerSources(base, hash),
  );
}
