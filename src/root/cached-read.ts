/** Spares root's programs the repeated work on a file that has not changed. */
import { lstatSync } from 'node:fs';
import { orElse } from '../base/files.ts';

/** Returns a function that keeps the result of `read` while `path` stays the same regular file. It throws like `read`. */
export function cachedUntilChanged<T>(path: string, read: () => T): () => T {
  let last: { stamp: string; value: T } | undefined;
  return () => {
    // The stamp comes first, so that a change during the read is noticed next time.
    const stats = orElse(() => lstatSync(path, { bigint: true }), null);
    if (!stats?.isFile()) return read();
    const stamp = `${stats.ino} ${stats.size} ${stats.ctimeNs}`;
    if (last?.stamp !== stamp) last = { stamp, value: read() };
    return last.value;
  };
}
