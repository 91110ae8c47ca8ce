/** Drafts the release of a directory that is ready to run: a project as it is, or the output of a build. */
import { posix } from 'node:path';
import type { ServiceSpec } from '../../ports/services.ts';
import { hasPort } from '../../services/spec.ts';
import { refuseIncompleteCheckout } from './checkout.ts';
import { addWritableDirectories, checkDataDirectories, findDataSubdirectories } from './data-directories.ts';
import type { Draft } from './draft.ts';
import type { IsIgnored } from './ignore-rules.ts';
import { createSiteFilter, type Site } from './ignored-site-files.ts';
import { dataPathsOf, moveInitialData, watchAccessRules } from './initial-data.ts';
import { findPrivateFiles, listPrivateFiles, refusePublished } from './private-files.ts';
import { preparePrograms } from './programs.ts';
import { listTree, readTree, type Tree } from './read-tree.ts';
import { checkServedFiles, withoutUnserved } from './served-files.ts';
import type { Host } from './target-nodes.ts';
import { checkVirtualenv, relocateVirtualenv, virtualenvsIn } from './virtualenv.ts';
import { linkHoistedPrograms } from './workspace-files.ts';

interface ReleaseTarget {
  manifest: Omit<ServiceSpec, 'v' | 'version'>;
  hosts: Host[];
  isIgnored: IsIgnored;
  /** Whether a line with `!` names a path, from the directory in which commands start. */
  isIncluded(path: string): boolean;
  /** The values that a build got, by their names. Default: none. */
  buildSecrets?: Map<string, string> | undefined;
  /** For a static site that no host has built. */
  site?: Site | undefined;
}

/**
 * The links to `data` leave the release, so the caller adds them after every step that follows links. Throws ClusterError
 * 'release-invalid' or 'refused', or errno errors.
 */
export async function draftRelease(
  tree: Tree,
  { manifest, hosts, isIgnored, isIncluded, buildSecrets = new Map(), site }: ReleaseTarget,
): Promise<{ draft: Draft; dataDirectories: string[]; notes: string[]; secretNotes: string[] }> {
  const { project, home, archive } = tree;
  const { writable = [], unit } = manifest;
  const paths = dataPathsOf(manifest, home);
  const { data } = paths;
  const isBuilt = manifest.built !== undefined;
  const notes = checkDataDirectories(project, data, paths.initial);
  const rules = watchAccessRules(isIgnored, paths, manifest);
  const filter = site && createSiteFilter(site, rules.isIgnored);
  const isLeftOut = withoutUnserved(manifest, (filter ?? rules).isIgnored);
  const { draft, notes: leftOutNotes } = await listTree(tree, isLeftOut, paths);
  await filter?.finish(draft);
  const virtualenvs = virtualenvsIn([...draft.entries.values()]);
  const virtualenvNotes = virtualenvs.flatMap((name) => checkVirtualenv(project, name, hosts, isBuilt));
  const { linkNotes, secretNotes } = await readTree(tree, draft, data);
  const privateFiles = await findPrivateFiles(draft, buildSecrets);
  notes.push(...rules.notes(draft));
  notes.push(...moveInitialData(draft, paths, home));
  const subdirectories = findDataSubdirectories(project, unit ? [] : data, isIgnored);
  notes.push(...leftOutNotes, ...subdirectories.notes);
  // The client has looked at the checkout that a build starts from.
  if (!isBuilt) refuseIncompleteCheckout(project, [...draft.entries.values()], archive !== null);
  notes.push(...virtualenvNotes, ...linkNotes, ...secretNotes, ...(await checkServedFiles(draft, manifest)));
  // A file that was converted or moved is not served.
  refusePublished(
    privateFiles.filter(({ path }) => draft.entries.has(path)),
    manifest,
    isIncluded,
  );
  if (hasPort(manifest) && manifest.static === undefined) listPrivateFiles(draft, privateFiles);

  for (const name of virtualenvs) relocateVirtualenv(draft, project, name);
  addWritableDirectories(draft, writable);
  if (home !== '') linkHoistedPrograms(draft, home);
  notes.push(...preparePrograms(draft, manifest, hosts));
  const dataDirectories = subdirectories.paths.map((path) => posix.relative(`/${home}`, `/${path}`));
  return { draft, dataDirectories, notes, secretNotes };
}
