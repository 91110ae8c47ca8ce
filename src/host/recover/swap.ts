/** New files and directories take the places of the old ones, which are put aside and never removed. */
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { createDisk, type Disk, renameDurable } from '../../base/files.ts';

export interface Swap {
  /** The directory with the old entries. */
  place: string;
  /** The directory with the new entries, under the same names. */
  fresh: string;
  /** The directory that the old entries are moved to. They are never deleted. */
  aside: string;
}

/**
 * Replaces old files and directories with new ones. Each step is one rename, so the same call resumes after a crash: an
 * entry is done once it has left `fresh`. Throws errno errors.
 */
export function swapIn({ place, fresh, aside }: Swap, names: readonly string[], disk: Disk = createDisk()): void {
  for (const name of names) {
    const [old, next, kept] = [place, fresh, aside].map((dir) => join(dir, name)) as [string, string, string];
    if (!existsSync(next)) continue;
    disk.mkdir(dirname(kept));
    disk.mkdir(dirname(old));
    // If `kept` exists, it is the old entry, and anything at `old` is left over from an earlier attempt.
    if (existsSync(old) && !existsSync(kept)) renameDurable(old, kept, disk);
    renameDurable(next, old, disk);
  }
}
