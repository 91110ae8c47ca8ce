/** Lists the files of a project that belong in its release. It reads no content, so a project that is too large fails fast. */
import { isUtf8 } from 'node:buffer';
import { existsSync, lstatSync, readdirSync, type Stats } from 'node:fs';
import { ClusterError } from '../../errors.ts';
import type { Progress } from '../../ports/transfer.ts';
import { metadataDir, serviceDepthMax } from '../../release/service-tree.ts';
import { createSizeLimit } from '../../release/size-limit.ts';
import { inSlices, printable } from '../../release/tree-hash.js';
import { visible } from '../manifest/field-types.ts';
import { type Draft, type DraftEntry, isFile, type ListedFile } from './draft.ts';
import { type IsIgnored, ignoreFile } from './ignore-rules.ts';

/** They hold history, secrets or keys. No pattern includes them again, at any depth. */
const neverUploaded = ['.git', '.env', '.claudecluster-dev', metadataDir];

export function cannotUpload(path: string, seen: string, wanted: string, remedy: string): ClusterError {
  return new ClusterError('release-invalid', `cannot upload ${visible(path, 200)}`, {
    seen,
    wanted,
    next: `${remedy}, or list it in ${ignoreFile}`,
  });
}

export function changedMeanwhile(path: string): ClusterError {
  return new ClusterError('refused', `${visible(path, 200)} changed while it was packed`, {
    next: `wait until nothing writes to it and try again, or list it in ${ignoreFile}`,
  });
}

/** By path. A directory with `names` needs no `readdir` either. */
export type KnownEntries = Map<string, DraftEntry & { names?: string[] }>;

interface Selection {
  isIgnored: IsIgnored;
  /** The directory that has the manifest. Default: the top. */
  home?: string;
  /** Takes a relative path, such as that of a `data` directory. */
  isLeftOut(path: string): boolean;
  bytesMax: number;
  /** Entries that need no `lstat`. Default: none. */
  known?: KnownEntries | undefined;
  onProgress?: ((progress: Progress) => void) | undefined;
}

/** Returns null for a socket, pipe or device. */
export function entryOf(path: string, stats: Stats): DraftEntry | ListedFile | null {
  if (stats.isDirectory()) return { path, kind: 'directory', sizeBytes: 0 };
  if (stats.isSymbolicLink()) return { path, kind: 'link', sizeBytes: 0 };
  if (!stats.isFile()) return null;
  const { mode, size, mtimeMs, ctimeMs, ino, dev } = stats;
  const kind = mode & 0o100 ? 'executable' : 'file';
  return { path, kind, sizeBytes: size, mtimeMs, ctimeMs, ino, dev, digest: '', traits: undefined };
}

/**
 * Returns the draft, whose links have no targets and whose files no digests yet, and notes for the user. Throws
 * ClusterError 'release-invalid' or 'refused', or errno errors.
 * @param root the real path of the project
 */
export async function selectFiles(
  root: string,
  { isIgnored, home = '', isLeftOut, bytesMax, known, onProgress }: Selection,
): Promise<{ draft: Draft; notes: string[] }> {
  const entries = new Map<string, DraftEntry>();
  const notes: string[] = [];
  const limit = createSizeLimit(bytesMax, 'the project', `list the largest files in ${ignoreFile}`);
  let [files, bytes] = [0, 0];

  /** `prefix` is empty, or a directory with a slash at its end. */
  const namesIn = (prefix: string): string[] => {
    const names = known?.get(prefix.slice(0, -1))?.names ?? readdirSync(`${root}/${prefix}`);
    if (!names.some((name) => name.includes('\ufffd'))) return names;
    return readdirSync(`${root}/${prefix}`, 'buffer').flatMap((name) => {
      if (isUtf8(name)) return name.toString();
      if (isIgnored(prefix + name)) return [];
      throw cannotUpload(prefix + name, printable(name), 'a name in UTF-8', 'rename it');
    });
  };

  const select = (path: string, name: string): DraftEntry | null => {
    if (isLeftOut(path)) return null;
    const stats = known?.has(path) ? undefined : lstatSync(`${root}/${path}`, { throwIfNoEntry: false });
    const entry = stats === undefined ? known?.get(path) : entryOf(path, stats);
    if (isIgnored(entry?.kind === 'directory' ? `${path}/` : path)) return null;
    if (entry === undefined) throw changedMeanwhile(path);
    if (neverUploaded.includes(name) && !(path === '.env' && existsSync(`${root}/.env/pyvenv.cfg`))) {
      if (path === '.env' || path === `${home}/.env`)
        notes.push(`${path} is not uploaded. Set its variables in \`env\`, or with \`claudecluster secrets set\`.`);
      return null;
    }
    if (entry === null) notes.push(`${visible(path)} is not uploaded: it is a socket, pipe or device.`);
    return entry;
  };

  function* selectBelow(prefix: string, depth: number): Generator<void, void> {
    if (depth > serviceDepthMax)
      throw cannotUpload(prefix.slice(0, -1), `${depth} nested directories`, `at most ${serviceDepthMax}`, 'move it');
    for (const [index, name] of namesIn(prefix).entries()) {
      // Signals and timers get their turn.
      if (index % 64 === 0) yield;
      const entry = select(prefix + name, name);
      if (entry === null) continue;
      entries.set(entry.path, entry);
      limit.add(entry.path, entry.sizeBytes);
      if (entry.kind === 'directory') yield* selectBelow(`${entry.path}/`, depth + 1);
      if (!isFile(entry)) continue;
      files += 1;
      bytes += entry.sizeBytes;
      onProgress?.({ files, filesTotal: 0, bytes, bytesTotal: 0 });
    }
  }

  await inSlices(selectBelow('', 0));
  limit.check();
  return { draft: { root, entries }, notes };
}
