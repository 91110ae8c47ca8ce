/** Tells whether a service has files in a directory, without reading all of it. Never throws. */
import { type Dirent, lstatSync, opendirSync, type Stats } from 'node:fs';
import { join } from 'node:path';
import { orElse } from '../../../base/files.ts';
import { isCache } from '../../../services/writable-paths.ts';

/** A search for a file ends after this many entries, because `data` may have millions. */
const searchedMax = 200_000;

/** The state directory is also HOME, and a service that has only traces of its programs there needs no volume. */
export function isLasting(entry: Dirent): boolean {
  if (/^\.claudecluster-|\.(pid|lock)$|^\..*_history$/.test(entry.name)) return false;
  return entry.isDirectory() ? !isCache(entry.name) : entry.isFile();
}

/** It reads no further than its caller, because a directory may have millions of entries. Never throws. */
function* entriesOf(dir: string): Generator<Dirent> {
  using stream = orElse(() => opendirSync(dir), null);
  const next = (): Dirent | null => orElse(() => stream?.readSync() ?? null, null);
  for (let entry = next(); entry !== null; entry = next()) yield entry;
}

/** A copy may keep a file's time of modification. A change of its owner, as systemd makes, is no write. */
function isWrittenAfter({ birthtimeMs, mtimeMs, ctimeMs }: Stats, afterMs: number): boolean {
  // Without a time of creation, Node.js reports 0, or the time of the latest change.
  return ctimeMs > afterMs && (birthtimeMs === 0 || Math.max(birthtimeMs, mtimeMs) > afterMs);
}

/**
 * Whether a tree has anything but directories, which was written after `afterMs` if that is given. It follows no link,
 * and goes deep first, because a store of uploads may have files only below several levels of directories.
 */
export function hasFile(top: string, counts: (entry: Dirent, path: string) => boolean, afterMs?: number): boolean {
  const pending = [top];
  let searched = 0;
  for (let dir = pending.pop(); dir !== undefined; dir = pending.pop()) {
    for (const entry of entriesOf(dir)) {
      searched += 1;
      if (searched >= searchedMax) return false;
      const path = join(dir, entry.name);
      if (!counts(entry, path)) continue;
      if (entry.isDirectory()) pending.push(path);
      else if (afterMs === undefined || orElse(() => isWrittenAfter(lstatSync(path), afterMs), false)) return true;
    }
  }
  return false;
}
