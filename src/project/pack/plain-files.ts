/**
 * Says which entries of a source are plain: packing copies them into the release, and has nothing to say about them. If
 * only those change, a host derives the release from an earlier one (design/hosts.md). Pure.
 *
 * A check of packing that finds its files with `follow` or by their traits is covered. Any other needs a rule here, or in
 * sandbox/build/basis.ts.
 */
import { createHash } from 'node:crypto';
import type { BuildOrder, SourceRules } from '../../ports/builds.ts';
import type { ListEntry } from '../../release/list.ts';
import { inputsIn } from './install-inputs.ts';
import { hasPrivateName } from './secrets.ts';
import { findTraits } from './traits.ts';

/** Packing reads these, or leaves them out although a client uploads them. */
export const specialName =
  /(^|\/)(node_modules|\.claudecluster[^/]*|claudecluster\.ya?ml|\.git|\.env|\.npmrc|pyvenv\.cfg)(\/|$)|\.(pem|ce?rt)$/;

/** Returns a test for an entry of a source or of its release. A file must also have `isPlainContent`. */
export function matchPlain(fixed: Set<string>): (entry: ListEntry) => boolean {
  return ({ kind, path }) =>
    kind !== 'link' && !isInside(fixed, path) && !specialName.test(path) && !hasPrivateName(path);
}

/** Whether `paths` has this path, or a directory above it. */
export function isInside(paths: Set<string>, path: string): boolean {
  for (let end = path.indexOf('/'); end >= 0; end = path.indexOf('/', end + 1))
    if (paths.has(path.slice(0, end))) return true;
  return paths.has(path);
}

const plainInterpreter = /^#! ?(\/usr)?\/bin\/(env +)?(node|python[\d.]*|ruby|perl|php)\n/;

/** @param start as for `findTraits` */
export function isPlainContent(path: string, start: Buffer, { recipe }: Pick<BuildOrder, 'recipe'>): boolean {
  // The client has chosen the host's Node.js, and a derivation compares that choice.
  const { script, callsNode: _, ...others } = findTraits(path, start) ?? {};
  if (script === 'crlf' || Object.keys(others).length > 0) return false;
  if (recipe.node === undefined) return true;
  // The release's Node.js gets the package managers that its shell scripts call.
  return !path.endsWith('.sh') && (script === undefined || plainInterpreter.test(start.toString('latin1', 0, 100)));
}

/** Hashes all of a source that `install` and packing depend on. */
export function shapeOf(
  entries: ListEntry[],
  rules: Pick<SourceRules, 'fixed' | 'lookedUp'>,
  order: BuildOrder,
): string {
  const isPlain = matchPlain(new Set(rules.fixed));
  const inputs = new Set(inputsIn(entries, order));
  const lookedUp = new Set(rules.lookedUp);
  const hash = createHash('sha256');
  for (const entry of entries) {
    const { path, kind, mode, content } = entry;
    if (inputs.has(entry) || !isPlain(entry)) hash.update(JSON.stringify([path, kind, mode, content]));
    else if (lookedUp.has(path)) hash.update(JSON.stringify([path, kind, mode]));
  }
  return hash.digest('hex');
}

/** A plain entry as the release has it. */
export const asReleased = (entry: ListEntry): ListEntry =>
  entry.kind === 'file' ? { ...entry, mode: entry.mode & 0o100 ? 0o555 : 0o444 } : entry;

export const isSameEntry = (one: ListEntry, other: ListEntry | undefined): boolean =>
  one.kind === other?.kind && one.mode === other.mode && one.content === other.content;
