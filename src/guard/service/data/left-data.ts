/** Finds the files that a release has in `data` or HOME, and that the next one would not see. It changes nothing. */
import { lstatSync } from 'node:fs';
import { join } from 'node:path';
import { orElse } from '../../../base/files.ts';
import { isWithin } from '../../../base/paths.ts';
import { releasePath } from '../../../release/store.ts';
import { dataRoot } from '../../../services/data.ts';
import { planCarry, storedPath } from '../../../services/data-carry.ts';
import { type DataLayout, findOverlaps, formerHomes } from '../../../services/data-layout.ts';
import { filledMark, initialDataDir } from '../../../services/initial-data.ts';
import type { LeftData } from '../../../services/messages.ts';
import { readDataLayout } from '../../../services/read-data-layout.ts';
import { hasFile, isLasting } from './find-files.ts';

const statsOf = (path: string) => orElse(() => lstatSync(path), null);

/**
 * Whether a directory of `data` has a file that the application has written.
 * @param counts gets the path from that directory
 */
function hasOwnFile(root: string, release: string, path: string, counts: (below: string) => boolean): boolean {
  const stored = storedPath(root, path);
  const top = join(root, stored);
  const filledMs = statsOf(filledMark(root, stored))?.mtimeMs ?? 0;
  // Root must not read the service's files, so it compares times. The mark is written after the copy.
  const isInitial = (below: string): boolean => {
    const file = statsOf(join(top, below));
    const original = statsOf(join(release, initialDataDir, path, below));
    if (file === null || original === null) return false;
    return file.ctimeMs <= filledMs && (file.isSymbolicLink() || file.size === original.size);
  };
  return hasFile(top, (entry, file) => {
    const below = file.slice(top.length + 1);
    return (
      counts(below) &&
      (entry.isDirectory() || !(/\.(pid|lock)$/.test(entry.name) || entry.isSocket() || isInitial(below)))
    );
  });
}

/** Throws errno errors. */
export function findLeftData(
  { base, state }: { base: string; state: string },
  hash: string,
  next: DataLayout,
): LeftData {
  const release = releasePath(base, hash);
  const root = dataRoot(state);
  const layout = readDataLayout(release);
  const kept = findOverlaps(layout, next).filter(
    (overlap) => planCarry(root, overlap, { replacesEmpty: true }).kind !== 'impossible',
  );
  const isLeft = (path: string): boolean => {
    const parts = kept.filter(({ before }) => before === path).map(({ belowBefore }) => belowBefore);
    return !parts.includes('') && hasOwnFile(root, release, path, (below) => !parts.includes(below));
  };
  const part = formerHomes(layout, next).find(({ data, below }) =>
    data === undefined
      ? hasFile(join(state, below), isLasting)
      : hasOwnFile(root, release, data, (path) => below === '' || isWithin(path, below) || isWithin(below, path)),
  );
  return { paths: layout.directories.map(({ path }) => path).filter(isLeft), ...(part && { home: part.home }) };
}
