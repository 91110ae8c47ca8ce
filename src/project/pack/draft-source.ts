/** Drafts the source that a host builds: about what a fresh checkout has. Checks of the result wait for pack-built.ts. */

import { existsSync, readdirSync } from 'node:fs';
import { join, posix } from 'node:path';
import { ClusterError } from '../../errors.ts';
import { nodeDirectory } from '../../services/build-protocol.ts';
import type { BuildSettings } from '../manifest/build-fields.ts';
import { visible } from '../manifest/field-types.ts';
import { type Manifest, manifestNames } from '../manifest/manifest.ts';
import { isNamed, readProjectFile } from '../manifest/project.ts';
import { refuseIncompleteCheckout } from './checkout.ts';
import { checkDataDirectories, findDataSubdirectories } from './data-directories.ts';
import { addEntry, type Draft, fileInMemory, parentsOf } from './draft.ts';
import { type IsIgnored, ignoreFile } from './ignore-rules.ts';
import { dataPathsOf, watchAccessRules } from './initial-data.ts';
import type { LeftOut } from './missed-files.ts';
import { packageManagers } from './package-managers.ts';
import { listTree, readTree, type Tree } from './read-tree.ts';
import { npmLogin } from './secrets.ts';
import { leaveOutOthersSecrets, readWorkspaceRules, refuseTakenData } from './workspace-files.ts';

const lockFiles = [...packageManagers.flatMap((manager) => manager.lockFiles), 'uv.lock', 'poetry.lock'];

/** Throws ClusterError 'release-invalid' or 'refused', or errno errors. */
export async function draftSource(
  tree: Tree,
  manifest: Manifest,
  { output = '', install }: BuildSettings,
  isGitIgnored: IsIgnored,
): Promise<{ draft: Draft; notes: string[]; secretNotes: string[]; leftOut: LeftOut }> {
  const { project, root, home, archive } = tree;
  const isListed = readWorkspaceRules(project, home, ['.npmrc']);
  const needed = [ignoreFile, ...[ignoreFile, ...manifestNames].map((name) => posix.join(home, name))];
  const envFile = posix.join(home, '.env');
  const isInstalled = (path: string): boolean =>
    ['node_modules', nodeDirectory].includes(posix.basename(path)) ||
    (path.endsWith('/') && ['pyvenv.cfg', 'conda-meta'].some((mark) => existsSync(join(root, path, mark))));
  const leftOut: LeftOut = { root, paths: new Map() };
  const isIgnored = (path: string): boolean => {
    // The build host needs these to pack the release.
    if (needed.includes(path)) return false;
    if (isInstalled(path)) return true;
    if (posix.basename(path) === '.env' && !path.endsWith('/')) {
      leftOut.paths.set(path, 'env');
      // It never travels, and its note is due although git ignores it.
      return isListed(path) || (path !== envFile && isGitIgnored(path));
    }
    if (isListed(path)) leftOut.paths.set(path, 'listed');
    else if (isGitIgnored(path)) leftOut.paths.set(path, 'git');
    else return false;
    return true;
  };
  const paths = dataPathsOf(manifest, posix.join(home, output));
  const { data } = paths;
  const checkedOut = data.filter((path) => ![...parentsOf(path), path].some((dir) => isIgnored(`${dir}/`)));
  const notes = checkDataDirectories(project, checkedOut, paths.initial);
  // The build makes an ignored output anew, and packing that has the same check.
  const rules = watchAccessRules(isIgnored, output === '' ? paths : { ...paths, data: checkedOut }, manifest);
  const { draft, notes: leftOutNotes } = await listTree(tree, rules.isIgnored, paths);
  for (const name of lockFiles.filter((one) => existsSync(join(root, one)) && !draft.entries.has(one)))
    notes.push(
      `${name} is ignored, so the build does not get it. If \`${install ? 'install' : 'build'}\` needs it, commit it.`,
    );
  notes.push(...leftOutNotes, ...leaveOutLogins(draft, readWorkspaceRules(project, home)));
  const { secretNotes } = await readTree(tree, draft, data, () => {
    if (home !== '') notes.push(...leaveOutOthersSecrets(draft, home));
    removeEmptiedDirectories(draft);
  });
  notes.push(...rules.notes(draft));
  refuseMissingInputs(draft, home, install?.inputs ?? []);
  if (home !== '' && output === '') refuseTakenData(draft, manifest.data ?? []);
  const subdirectories = findDataSubdirectories(project, checkedOut, isIgnored);
  notes.push(...subdirectories.notes);
  refuseIncompleteCheckout(project, [...draft.entries.values()], archive !== null);
  // By these placeholders, packing finds the directories again, even if the build writes into them.
  for (const path of [...checkedOut.filter((dir) => existsSync(join(root, dir))), ...subdirectories.paths])
    if (!draft.entries.has(`${path}/.gitkeep`)) addEntry(draft, fileInMemory(`${path}/.gitkeep`, Buffer.alloc(0)));
  for (const path of checkedOut) leftOut.paths.set(`${path}/`, 'data');
  return { draft, notes: [...notes, ...secretNotes], secretNotes, leftOut };
}

function refuseMissingInputs({ entries }: Draft, home: string, inputs: string[]): void {
  const missing = inputs.find((path) => !entries.has(posix.join(home, path)));
  if (missing === undefined) return;
  throw new ClusterError('release-invalid', `installFiles: the source has no ${visible(missing, 200)}`, {
    next: `correct the path, or check .gitignore and ${ignoreFile}`,
  });
}

/** npm needs the settings of .npmrc to install what the lock file says, so only one with a login stays behind. */
function leaveOutLogins({ root, entries }: Draft, isIgnoredInRelease: IsIgnored): string[] {
  const paths = [...entries.keys()].filter(
    (path) => isNamed(path, '.npmrc') && isIgnoredInRelease(path) && npmLogin.test(readProjectFile(root, path)),
  );
  for (const path of paths) entries.delete(path);
  const remedy = `Write \${NPM_TOKEN} in its place, and list NPM_TOKEN in \`buildSecrets\`.`;
  return paths.map((path) => `${visible(path)} is not uploaded: it has a token or password. ${remedy}`);
}

/** A checkout lacks a directory that has only ignored files, so it must not change the hash. */
function removeEmptiedDirectories({ root, entries }: Draft): void {
  const occupied = new Set<string>();
  for (const { path, kind } of [...entries.values()].reverse()) {
    const isEmptied = kind === 'directory' && !occupied.has(path);
    if (isEmptied && readdirSync(join(root, path)).some((name) => name !== '.git')) entries.delete(path);
    else occupied.add(posix.dirname(path));
  }
}
