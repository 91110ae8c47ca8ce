/** Selects the files of a workspace that is packed for one of its packages. `home` is that package's path. */
import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import { orElse } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import { namesText, visible } from '../manifest/field-types.ts';
import { findManifest, manifestNames, parseManifest, readManifestFile } from '../manifest/manifest.ts';
import { addEntry, type Draft, follow, isFile, parentsOf } from './draft.ts';
import { type IsIgnored, ignoreFile, readIgnoreRules, readInclusions } from './ignore-rules.ts';
import { isNamedLikeSecret } from './secrets.ts';

/**
 * The package obeys only its own .claudeclusterignore. Any other path obeys each one above it, and the manifests and `data`
 * of other services stay behind. Throws like `readIgnoreRules`, also from the result.
 * @param home '' for a project without a workspace
 */
export function readWorkspaceRules(root: string, home: string, exceptions: string[] = []): IsIgnored {
  const own = readIgnoreRules(join(root, home), exceptions);
  if (home === '') return own;
  const known = new Map<string, IsIgnored>();
  const rulesOf = (dir: string): IsIgnored =>
    known.getOrInsertComputed(dir, () => readOtherRules(join(root, dir), dir === '', exceptions));
  return (path) => {
    if (`${home}/`.startsWith(path) && path.endsWith('/')) return false;
    if (path.startsWith(`${home}/`)) return own(path.slice(home.length + 1));
    const above = parentsOf(path.replace(/(^|\/)node_modules\/.*/s, '$1node_modules').replace(/\/$/, ''));
    return rulesOf('')(path) || above.some((dir) => rulesOf(dir)(path.slice(dir.length + 1)));
  };
}

function readOtherRules(dir: string, isTop: boolean, exceptions: string[]): IsIgnored {
  const isListed = isTop || existsSync(join(dir, ignoreFile)) ? readIgnoreRules(dir, exceptions) : () => false;
  const manifest = findManifest(dir);
  const data = manifest === null ? [] : orElse(() => parseManifest(readManifestFile(manifest)).data ?? [], []);
  // Only the top one applies again after the build: another package's would remove what this one has installed there.
  const leftOut = [...manifestNames, ...(isTop ? [] : [ignoreFile]), ...data.map((path) => `${path}/`)];
  return (path) => leftOut.includes(path) || isListed(path);
}

/** The hosts of one service must not get the secrets of the others. The files must be hashed. Returns notes. */
export function leaveOutOthersSecrets({ root, entries }: Draft, home: string): string[] {
  const isIncluded = readInclusions(root);
  const paths = [...entries.values()]
    .filter((entry) => isFile(entry) && (entry.traits?.hasKey || isNamedLikeSecret(entry.path)))
    .map(({ path }) => path)
    .filter((path) => !path.startsWith(`${home}/`) && !isIncluded(path));
  for (const path of paths) entries.delete(path);
  const names = paths.map((path) => visible(path, 200));
  const remedy = `To upload one, add a line such as \`!/${names[0]}\` to the workspace's ${ignoreFile}.`;
  return names.length === 0
    ? []
    : [`Files outside ${home} that may have secrets are not uploaded: ${namesText(names)}. ${remedy}`];
}

/** The link to a `data` directory stands at the top of the release. Throws ClusterError 'release-invalid'. */
export function refuseTakenData({ entries }: Draft, data: string[]): void {
  const taken = data.find((path) => entries.has(path));
  if (taken === undefined) return;
  throw new ClusterError('release-invalid', `data: the workspace's root has ${taken} too`, {
    wanted: 'a path that only the package has',
    next: `list /${taken} in the workspace's ${ignoreFile}, or rename one of them`,
  });
}

/** npm installs programs in the workspace's root. With these links, node_modules/.bin/NAME works from the package too. */
export function linkHoistedPrograms(draft: Draft, home: string): void {
  const bin = 'node_modules/.bin';
  if (['node_modules', bin].some((dir) => draft.entries.get(`${home}/${dir}`)?.kind === 'link')) return;
  for (const { path, kind } of [...draft.entries.values()]) {
    const own = `${home}/${path}`;
    if (kind !== 'link' || posix.dirname(path) !== bin || draft.entries.has(own) || follow(draft, path) === null)
      continue;
    addEntry(draft, { path: own, kind, sizeBytes: 0, target: posix.relative(`/${home}/${bin}`, `/${path}`) });
  }
}
