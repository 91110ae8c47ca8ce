/** Finds out which changes of a source would need no sandbox (project/pack/plain-files.ts), after a build without `build`. */

import { realpathSync } from 'node:fs';
import { posix, relative } from 'node:path';
import { orElse } from '../../base/files.ts';
import type { BuildOrder, SourceRules } from '../../ports/builds.ts';
import { isNamed, readStart } from '../../project/manifest/project.ts';
import { servedDirectories } from '../../project/manifest/site-fields.ts';
import { type Draft, everyPath, parentsOf } from '../../project/pack/draft.ts';
import { dataPathsOf } from '../../project/pack/initial-data.ts';
import {
  asReleased,
  isInside,
  isPlainContent,
  isSameEntry,
  matchPlain,
  shapeOf,
  specialName,
} from '../../project/pack/plain-files.ts';
import { bytesOfEntries } from '../../release/disk-space.ts';
import { type ListEntry, listPath, pathIn } from '../../release/list.ts';
import { chunkBytes } from '../../release/tree-hash.js';
import { nodeDirectory } from '../../services/build-protocol.ts';

export interface Packed {
  order: BuildOrder;
  source: ListEntry[];
  release: ListEntry[];
  /** Its files are still in their places. */
  draft: Draft;
  /** The topmost paths that `install` has written, from the top of the source. */
  installed: string[];
}

/** Returns null if any change may matter. Throws errno errors. */
export function findSourceRules(packed: Packed): SourceRules | null {
  const { order, source, release, draft, installed } = packed;
  const { spec } = order;
  // The client has not applied ignore rules that `install` wrote.
  const hasOwnRules = installed.some((path) => /(^|\/)\.?claudecluster(ignore|\.ya?ml)$/.test(path));
  if (hasOwnRules || spec.static !== undefined || draft.lookedUp?.has(everyPath)) return null;

  const fixed = new Set([...fixedDirectories(packed), ...fixedFiles(packed)]);
  if (fixed.has('.')) return null;
  for (const path of changedByPacking(packed, matchPlain(fixed))) if (!isInside(fixed, path)) fixed.add(path);

  // The release has these directories even if a later source does not.
  const writable = (spec.writable ?? []).map(listPath);
  const needed = [...writable, ...[...fixed, ...writable].flatMap(parentsOf)];
  const lookedUp = new Set([...needed, ...Array.from(draft.lookedUp ?? [], listPath)]);
  const rules = { fixed: [...fixed], lookedUp: [...lookedUp].filter((path) => !isInside(fixed, path)) };
  const otherBytes = bytesOfEntries(release) - bytesOfEntries(source.filter(matchPlain(fixed)));
  return { ...rules, shape: shapeOf(source, rules, order), otherBytes };
}

function fixedDirectories({ order: { spec }, source, installed }: Packed): string[] {
  const home = spec.workspace ?? '';
  const data = [...(spec.data ?? []), ...dataPathsOf(spec, home).data];
  const served = servedDirectories(spec).map(({ dir }) => posix.join(home, dir));
  const named = [nodeDirectory, ...installed, ...data, ...served].map(listPath);
  const virtualenvs = [...named, ...source.map(({ path }) => path)].filter((path) => isNamed(path, 'pyvenv.cfg'));
  return [...named, ...virtualenvs.map(posix.dirname)];
}

/** Returns the files whose content has mattered, also under the name of a link. */
function fixedFiles({ order, source, draft: { root, entries } }: Packed): string[] {
  return source.flatMap(({ kind, path, size }) => {
    const isScript = path.endsWith('.sh');
    if (kind === 'link' && (isScript || specialName.test(path)))
      return orElse(() => [listPath(relative(root, realpathSync(pathIn(root, path))) || '.')], []);
    const packed = entries.get(Buffer.from(path, 'latin1').toString());
    if (kind !== 'file' || packed === undefined || (packed.traits === undefined && !isScript)) return [];
    return isPlainContent(path, readStart(`${root}/${packed.path}`, Math.min(size, chunkBytes)), order) ? [] : [path];
  });
}

/** Returns the paths that look plain, and differ between the source and the release. Directories precede their content. */
function changedByPacking({ source, release }: Packed, isPlain: (entry: ListEntry) => boolean): string[] {
  const added = new Map(release.filter(isPlain).map((entry) => [entry.path, entry]));
  const changed: string[] = [];
  for (const entry of source.filter(isPlain)) {
    if (!isSameEntry(asReleased(entry), added.get(entry.path))) changed.push(entry.path);
    added.delete(entry.path);
  }
  return [...changed, ...added.keys()];
}
