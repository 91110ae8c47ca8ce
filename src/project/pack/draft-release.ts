/** Drafts the release of a directory that is ready to run: a project as it is, or the output of a build. */
import { posix } from 'node:path';
import type { ServiceSpec } from '../../ports/services.ts';
import { refuseIncompleteCheckout } from './checkout.ts';
import { addWritableDirectories, checkDataDirectories, findDataSubdirectories } from './data-directories.ts';
import type { Draft } from './draft.ts';
import type { IsIgnored } from './ignore-rules.ts';
import { dataPathsOf, moveInitialData, watchAccessRules } from './initial-data.ts';
import { preparePrograms } from './programs.ts';
import { listTree, readTree, type Tree } from './read-tree.ts';
import { checkServedFiles, withoutUnserved } from './served-files.ts';
import type { Host } from './target-nodes.ts';
import { checkVirtualenv, relocateVirtualenv, virtualenvsIn } from './virtualenv.ts';
import { linkHoistedPrograms } from './workspace-files.ts';

interface ReleaseTarget {
  manifest: Omit<ServiceSpec, 'version'>;
  hosts: Host[];
  isIgnored: IsIgnored;
}

/**
 * The links to `data` leave the release, so the caller adds them after every step that follows links. Throws ClusterError
 * 'release-invalid' or 'refused', or errno errors.
 */
export async function draftRelease(
  tree: Tree,
  { manifest, hosts, isIgnored }: ReleaseTarget,
): Promise<{ draft: Draft; dataDirectories: string[]; notes: string[]; secretNotes: string[] }> {
  const { project, home, archive } = tree;
  const { v, writable = [], unit } = manifest;
  const paths = dataPathsOf(manifest, home);
  const { data } = paths;
  const isBuilt = manifest.built !== undefined;
  const notes = checkDataDirectories(project, data, paths.initial);
  const rules = watchAccessRules(isIgnored, paths, manifest);
  const { draft, notes: leftOutNotes } = await listTree(tree, withoutUnserved(manifest, rules.isIgnored), paths);
  const virtualenvs = virtualenvsIn([...draft.entries.values()]);
  const virtualenvNotes = virtualenvs.flatMap((name) => checkVirtualenv(project, name, hosts, isBuilt));
  const { linkNotes, secretNotes } = await readTree(tree, draft, data);
  notes.push(...rules.notes(draft));
  notes.push(...moveInitialData(draft, paths, home));
  const subdirectories = findDataSubdirectories(project, v === 2 && !unit ? data : [], isIgnored);
  notes.push(...leftOutNotes, ...subdirectories.notes);
  // The client has looked at the checkout that a build starts from.
  if (!isBuilt) refuseIncompleteCheckout(project, [...draft.entries.values()], archive !== null);
  notes.push(...virtualenvNotes, ...linkNotes, ...secretNotes, ...(await checkServedFiles(draft, manifest)));

  for (const name of virtualenvs) relocateVirtualenv(draft, project, name);
  addWritableDirectories(draft, writable);
  if (home !== '') linkHoistedPrograms(draft, home);
  notes.push(...preparePrograms(draft, manifest, hosts));
  const dataDirectories = subdirectories.paths.map((path) => posix.relative(`/${home}`, `/${path}`));
  return { draft, dataDirectories, notes, secretNotes };
}
