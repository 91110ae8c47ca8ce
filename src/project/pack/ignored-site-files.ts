/** Keeps the untracked files that git ignores out of a static site, unless visitors would miss them. */
import { readdirSync } from 'node:fs';
import { join, posix } from 'node:path';
import { orElse } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import { isRuleSource } from '../../services/site-rules.ts';
import { servesOnlyFiles } from '../../services/spec.ts';
import { namesText, visible } from '../manifest/field-types.ts';
import { type Manifest, manifestNames } from '../manifest/manifest.ts';
import { servedDirectories } from '../manifest/site-fields.ts';
import { type Draft, parentsOf } from './draft.ts';
import type { GitIgnore } from './git-ignore.ts';
import { type IsIgnored, ignoreFile, patternFor, readInclusions } from './ignore-rules.ts';
import { findReferences } from './page-references.ts';
import { isBelow, isPublic, pathFrom } from './served-files.ts';

/**
 * Takes paths from the top of a site. Returns those that the service's running release serves, or 'unknown' if it has one
 * and the cluster is too old to tell.
 */
export type FindPublished = (service: string, paths: string[]) => Promise<string[] | 'unknown'>;

export interface Site {
  /** The real path of the project. */
  root: string;
  manifest: Manifest & Required<Pick<Manifest, 'static'>>;
  git: GitIgnore;
  findPublished: FindPublished | undefined;
}

export interface SiteFilter {
  /** For the listing, which must ask about every path. */
  isIgnored: IsIgnored;
  /** Call it with the listing. Throws ClusterError 'refused' if a file that stays out is needed, or errno errors. */
  finish(draft: Draft): Promise<void>;
}

/** Only a pattern for all files matches this name. */
const anyName = 'claudecluster-any-name';
const linesMax = 10;

/**
 * Throws like `readPatterns`, also from the result.
 * @param isListed the rules of .claudeclusterignore
 */
export function createSiteFilter(site: Site, isListed: IsIgnored): SiteFilter {
  const { root, manifest, git } = site;
  const top = manifest.static.dir;
  const isIncluded = readInclusions(root);
  const built = servedDirectories(manifest).flatMap(({ dir }) => (isOutput(site, dir) ? dir : []));
  const uploadedWhole = [...built, ...(manifest.data ?? []), ...manifestNames];
  const hasCommands = !servesOnlyFiles(manifest);

  const staysOut = (path: string): boolean => {
    if (!isBelow(top, path) || uploadedWhole.some((one) => isBelow(one, path))) return false;
    // The release gets the rules instead of these files.
    if (isRuleSource(path.replace(/\.txt$/i, ''))) return false;
    if (hasCommands && (!isPublic(pathFrom(top, path)) || isBelow('node_modules', path))) return false;
    if (!git.isIgnored(path) || isIncluded(path)) return false;
    // `!/public/` after `/*` only selects a directory, and says nothing about what git ignores in it.
    return !parentsOf(path).some((dir) => isIncluded(`${dir}/`) && git.matches(`${dir}/`));
  };

  const leftOut = new Set<string>();
  return {
    isIgnored(path) {
      if (isListed(path)) return true;
      // A line may include one file of an ignored directory.
      if (path.endsWith('/') || !staysOut(path)) return false;
      leftOut.add(path);
      return true;
    },
    async finish(draft) {
      removeEmptiedDirectories(draft, top, git);
      const missing = [...leftOut].filter((path) => isPublic(pathFrom(top, path)));
      if (missing.length > 0) await refuseNeededFiles(site, draft, missing);
    },
  };
}

/** Whether git ignores a directory as a whole: by its name, or by a pattern such as `dist/*` that leaves no page. */
function isOutput({ root, git }: Site, dir: string): boolean {
  if (git.matches(dir === '.' ? '' : `${dir}/`)) return true;
  const entries = orElse(() => readdirSync(join(root, dir), { withFileTypes: true }), null);
  if (entries === null || !git.matches(posix.join(dir, anyName))) return false;
  return entries
    .filter(({ name }) => isPublic(name))
    .every((entry) => git.isIgnored(posix.join(dir, entry.name) + (entry.isDirectory() ? '/' : '')));
}

/** A checkout lacks these directories, so they must not change the hash. */
function removeEmptiedDirectories({ entries }: Draft, top: string, git: GitIgnore): void {
  const occupied = new Set([top]);
  for (const { path, kind } of [...entries.values()].reverse()) {
    const isEmpty = kind === 'directory' && !occupied.has(path);
    if (isEmpty && isBelow(top, path) && git.isIgnored(`${path}/`)) entries.delete(path);
    else occupied.add(posix.dirname(path));
  }
}

async function refuseNeededFiles(site: Site, draft: Draft, missing: string[]): Promise<void> {
  const { manifest, findPublished } = site;
  const top = manifest.static.dir;
  const inSite = missing.map((path) => pathFrom(top, path));
  const found = (await findPublished?.(manifest.name, inSite)) ?? [];
  const published = found === 'unknown' ? missing : found.map((path) => posix.join(top, path));
  const referrers = findReferences(draft, manifest, new Set(missing));
  const needed = [...new Set([...referrers.keys(), ...published])].sort();
  if (needed.length === 0) return;

  const shown = (paths: string[]): string => namesText(paths.map((path) => visible(path, 200)));
  const serves = found === 'unknown' ? 'the running release may serve' : 'the running release serves';
  const reasons = [
    ...[...Map.groupBy(referrers.keys(), (path) => referrers.get(path) ?? '')]
      .slice(0, 3)
      .map(([referrer, paths]) => `${visible(referrer, 200)} refers to ${shown(paths)}`),
    ...(published.length > 0 ? [`${serves} ${shown(published)}`] : []),
  ];
  const patterns = patternsFor(site, needed);
  const lines = (prefix: string): string =>
    namesText(
      patterns.map((pattern) => `\`${prefix}${visible(pattern, 400)}\``),
      linesMax,
    );
  throw new ClusterError('refused', `static: git ignores ${shown(needed)}, which the site would lack`, {
    seen: reasons.join('; '),
    wanted: `a line in ${ignoreFile} that includes or excludes each file`,
    next: `add lines to ${ignoreFile}: ${lines('')} to keep private, or ${lines('!')} to publish`,
  });
}

/** Names each file, or if they are many, the ignored directories that have them. */
function patternsFor({ git }: Site, paths: string[]): string[] {
  if (paths.length <= linesMax) return paths.map(patternFor);
  const topmost = (path: string): string =>
    parentsOf(path)
      .map((dir) => `${dir}/`)
      .find(git.isIgnored) ?? path;
  return [...new Set(paths.map(topmost))].map(patternFor);
}
