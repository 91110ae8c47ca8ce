/** The steps that a release and the source of a build share: listing the files, and reading them. */

import { posix } from 'node:path';
import type { Progress } from '../../ports/transfer.ts';
import type { UnpackedArchive } from '../../release/archive.ts';
import { visible } from '../manifest/field-types.ts';
import { manifestName } from '../manifest/manifest.ts';
import type { Git } from '../manifest/project.ts';
import { openDigestCache } from './digest-cache.ts';
import { addEntry, type Draft, type DraftEntry, fileInMemory, isFile } from './draft.ts';
import { hashFiles } from './hash-files.ts';
import { type IsIgnored, ignoreFile } from './ignore-rules.ts';
import { type DataPaths, isLocalData, refuseInitialLinks } from './initial-data.ts';
import { findPrivateKey } from './key-owner.ts';
import { prepareLinks } from './links.ts';
import { isNamedLikeSecret } from './secrets.ts';
import { cannotUpload, type KnownEntries, selectFiles } from './select-files.ts';
import { applyGitModes, markExecutables } from './windows-modes.ts';

/** A directory to pack. */
export interface Tree {
  /** The path by which the user named it. */
  project: string;
  /** Its real path. */
  root: string;
  /** If the directory is a workspace, the path of the package that has the manifest. Otherwise ''. */
  home: string;
  /** Relative paths that are not packed. */
  leftOut: string[];
  /** The manifest to add. Default: the directory has its own. */
  manifest?: string | Buffer | undefined;
  bytesMax: number;
  /** For the digests of files. Null keeps none. */
  cacheDir: string | null;
  /** Entries that the caller has just read with `lstat`. Default: none. */
  listed?: KnownEntries | undefined;
  /** See `Draft`. */
  lookedUp?: Set<string> | undefined;
  git: Git;
  /** The archive that it was unpacked from. */
  archive: UnpackedArchive | null;
  onProgress?: ((progress: Progress) => void) | undefined;
}

/** Throws like `selectFiles`. */
export async function listTree(
  { root, home, leftOut, bytesMax, git, listed: known, lookedUp, onProgress }: Tree,
  isIgnored: IsIgnored,
  paths: DataPaths,
): Promise<{ draft: Draft; notes: string[] }> {
  const listed = await selectFiles(root, {
    isIgnored,
    home,
    isLeftOut: (path) => leftOut.includes(path) || isLocalData(paths, path),
    bytesMax,
    known,
    onProgress,
  });
  if (process.platform === 'win32') applyGitModes(listed.draft, await git('ls-files', '--stage', '-z'));
  refuseInitialLinks(listed.draft, paths);
  return { ...listed, draft: { ...listed.draft, lookedUp } };
}

/**
 * Gives links their targets and files their digests, and adds the manifest. Throws like `prepareLinks` and `hashFiles`.
 * @param beforeSearch may remove hashed files before the search for secrets
 */
export async function readTree(
  { project, root, home, manifest, cacheDir, archive, onProgress }: Tree,
  draft: Draft,
  data: string[],
  beforeSearch?: () => void,
): Promise<{ linkNotes: string[]; secretNotes: string[] }> {
  const linkNotes = prepareLinks(draft, project, data);
  await hashFiles(draft, openDigestCache(root, cacheDir), onProgress);
  if (process.platform === 'win32') markExecutables(draft, archive?.wasExecutable);
  beforeSearch?.();
  const secretNotes = findSecrets(root, [...draft.entries.values()]);
  if (manifest !== undefined) addEntry(draft, fileInMemory(posix.join(home, manifestName), Buffer.from(manifest)));
  return { linkNotes, secretNotes };
}

/**
 * Returns a note for each file that may have secrets. Throws ClusterError 'release-invalid' for a key of a cluster or a
 * restore file.
 */
function findSecrets(root: string, entries: DraftEntry[]): string[] {
  const notes: string[] = [];
  const remedy = 'move it out of the deployed directory';
  for (const { path, sizeBytes, traits } of entries.filter(isFile)) {
    if (traits?.isRestoreFile)
      throw cannotUpload(path, 'a restore file, which opens all snapshots', 'a release without such keys', remedy);
    if (isNamedLikeSecret(path))
      notes.push(`${visible(path)} is uploaded. If it has secrets, list it in ${ignoreFile}.`);
    // The certificates beside a key tell whose it is, so that is not cached.
    const owner = traits?.hasKey ? findPrivateKey(root, path, sizeBytes) : null;
    if (owner === 'cluster') {
      throw cannotUpload(path, 'a private key of a cluster', 'a release without such keys', remedy);
    }
    if (owner === 'other')
      notes.push(`${visible(path)} has a private key and is uploaded. To leave it out, list it in ${ignoreFile}.`);
  }
  return notes;
}
