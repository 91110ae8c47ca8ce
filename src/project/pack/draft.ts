/** A release while it is packed: entries that refer to the project's files, and the few files that exist only in memory. */
import { createHash } from 'node:crypto';
import { join, posix } from 'node:path';
import { ClusterError } from '../../errors.ts';
import { createList, type ListEntry, listPath, type ReleaseSource } from '../../release/list.ts';
import { encodeRecords, hashRecords } from '../../release/tree-hash.js';
import { visible } from '../manifest/field-types.ts';
import { findTraits, type Traits } from './traits.ts';

export interface DraftEntry {
  /** Relative to the project, with `/` on every system. */
  path: string;
  kind: 'directory' | 'link' | 'file' | 'executable';
  /** 0 unless it is a file. */
  sizeBytes: number;
  /** Of a file that packing adds or rewrites. */
  content?: Buffer;
  /** The SHA-256 of a file in hex, once it is hashed. */
  digest?: string;
  traits?: Traits | undefined;
  /** Its path in the project, if packing has moved it. */
  from?: string;
  /** Of a link. */
  target?: string;
}

/** A file whose content is in the project, with what `lstat` said when it was listed. */
export interface ListedFile extends DraftEntry {
  mtimeMs: number;
  ctimeMs: number;
  ino: number;
  dev: number;
  /** Empty until the file is hashed. */
  digest: string;
}

export interface Draft {
  /** The real path of the project. */
  root: string;
  /** By path. Each directory comes before its content. */
  entries: Map<string, DraftEntry>;
  /** Collects the paths that `follow` has looked up, whether or not they exist. */
  lookedUp?: Set<string> | undefined;
}

/** In `lookedUp`, if a note depends on the names of all files. */
export const everyPath = '/';

/** The kernel's limit for one path. */
const linksMax = 40;

export const isListed = (entry: DraftEntry): entry is ListedFile => 'ino' in entry;
export const isFile = ({ kind }: DraftEntry): boolean => kind === 'file' || kind === 'executable';

/** "a/b/c" gives "a" and "a/b". */
export const parentsOf = (path: string): string[] =>
  path.includes('/') ? [...parentsOf(posix.dirname(path)), posix.dirname(path)] : [];

/** Resolves a path as a host will. Returns 'host' if a link leads to the host's own files, and null if nothing is there. */
export function follow({ entries, lookedUp }: Draft, path: string): DraftEntry | 'host' | null {
  const top: DraftEntry = { path: '', kind: 'directory', sizeBytes: 0 };
  const todo = path.split('/');
  let [at, links] = [top, 0];
  for (let name = todo.shift(); name !== undefined; name = todo.shift()) {
    if (at.kind !== 'directory' || (name === '..' && at === top)) return null;
    const next = posix.join(at.path, name, '.');
    lookedUp?.add(next);
    const entry = next === '.' ? top : entries.get(next);
    if (entry === undefined) return null;
    if (entry.target === undefined) at = entry;
    else if (entry.target.startsWith('/')) return 'host';
    else {
      links += 1;
      if (links > linksMax) return null;
      todo.unshift(...entry.target.split('/'));
    }
  }
  return at;
}

/** Adds the missing parents too. Throws ClusterError 'release-invalid' if something else is in the way. */
export function addEntry({ entries }: Draft, entry: DraftEntry): void {
  const parents = parentsOf(entry.path).map((path): DraftEntry => ({ path, kind: 'directory', sizeBytes: 0 }));
  for (const one of [...parents, entry]) {
    const present = entries.get(one.path);
    if (present === undefined) entries.set(one.path, one);
    else if (present.kind !== 'directory' || one.kind !== 'directory') {
      throw new ClusterError('release-invalid', `cannot add ${visible(entry.path)} to the release`, {
        seen: `${visible(one.path)} exists already`,
        next: 'choose another path in the manifest',
      });
    }
  }
}

export function fileInMemory(path: string, content: Buffer, kind: DraftEntry['kind'] = 'file'): DraftEntry {
  const digest = createHash('sha256').update(content).digest('hex');
  return { path, kind, sizeBytes: content.length, content, digest, traits: findTraits(path, content) };
}

/** Modes are normalised, so that the hash does not depend on the umask. */
export const listedAs = {
  directory: { kind: 'dir', mode: 0 },
  link: { kind: 'link', mode: 0 },
  file: { kind: 'file', mode: 0o444 },
  executable: { kind: 'file', mode: 0o555 },
} as const;

function listEntries({ entries }: Draft): ListEntry[] {
  return Array.from(entries.values(), ({ path, kind, sizeBytes, digest = '', target }) => ({
    path: listPath(path),
    kind: listedAs[kind].kind,
    mode: listedAs[kind].mode,
    size: sizeBytes,
    content: target === undefined ? digest : Buffer.from(target).toString('hex'),
    mtimeS: 0,
  }));
}

/** The tree's hash of the entries so far. All files must be hashed. */
export const hashDraft = (draft: Draft): string => hashRecords(encodeRecords(listEntries(draft)), 'service');

/** All files must be hashed. The caller locates the files of `others`. Throws like `createList`. */
export function finishDraft(draft: Draft, stampOf: (hash: string) => Buffer, others: ListEntry[] = []): ReleaseSource {
  const { root } = draft;
  const special = new Map<string, { content: Buffer } | { file: string }>();
  for (const { path, content, from } of draft.entries.values()) {
    if (content) special.set(listPath(path), { content });
    else if (from) special.set(listPath(path), { file: join(root, from) });
  }
  return {
    list: createList(listEntries(draft).concat(others), stampOf),
    locate: ({ path }) => special.get(path) ?? { file: join(root, Buffer.from(path, 'latin1').toString()) },
  };
}
