/** Searches a project's directories for hints. A search goes level by level, so its limits cut off only deep paths. */
import type { Dirent } from 'node:fs';
import { join, posix } from 'node:path';
import { entriesIn } from '../base/files.ts';

export interface Walk {
  /** The first directory, from the project's. Default: the project's own. */
  top?: string;
  /** Whether to search a subdirectory. It is asked after its parent was yielded. Default: all. */
  enters?(name: string, path: string): boolean;
  /** How many levels are read; 1 reads only `top`. Default: all. */
  levelsMax?: number;
  /** How many directories are read. Default: all. */
  directoriesMax?: number;
}

/** Yields `top` and the directories below it. Follows no link. An unreadable directory has no entries. */
export function* walkDirectories(dir: string, walk: Walk): Generator<{ path: string; entries: Dirent[] }> {
  const { top = '.', enters = () => true, levelsMax = Infinity, directoriesMax = Infinity } = walk;
  const queue = [{ path: top, level: 1 }];
  for (const { path, level } of queue) {
    const entries = entriesIn(join(dir, path));
    yield { path, entries };
    if (level === levelsMax) continue;
    for (const { name } of entries.filter((entry) => entry.isDirectory())) {
      const below = posix.join(path, name);
      if (queue.length < directoriesMax && enters(name, below)) queue.push({ path: below, level: level + 1 });
    }
  }
}

/** Yields everything in those directories that is not a directory itself. */
export function* walkFiles(dir: string, walk: Walk): Generator<{ name: string; path: string }> {
  for (const { path, entries } of walkDirectories(dir, walk))
    for (const entry of entries)
      if (!entry.isDirectory()) yield { name: entry.name, path: posix.join(path, entry.name) };
}
