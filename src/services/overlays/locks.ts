/** The files in an overlay by which one process tells another one that it runs. No function throws. */
import { unlinkSync } from 'node:fs';
import { posix } from 'node:path';
import { orElse, quietly } from '../../base/files.ts';
import { isLock } from './rule.ts';
import { filesOf, type Overlay } from './store.ts';
import { createWrittenTest, type Entry, walk } from './survey.ts';

function* findLocks(base: string, overlay: Overlay): Generator<Entry> {
  const isWritten = createWrittenTest(base, overlay);
  // Caches can be large, and their locks are made for several processes.
  const skips = ({ path }: Entry): boolean => /cache|node_modules/i.test(posix.basename(path));
  for (const entry of walk(filesOf(overlay), skips))
    if (entry.stats.isSocket() || (entry.stats.isFile() && isLock(entry.path) && isWritten(entry))) yield entry;
}

/** A larger file of that name is a document. */
const pidFileBytesMax = 512;

/** These mean nothing without their process. A name such as yarn.lock may be a file that the next one needs. */
const endsWithProcess = ({ path, stats }: Entry): boolean =>
  stats.isSocket() || (path.endsWith('.pid') && stats.size <= pidFileBytesMax);

export const hasLocks = (base: string, overlay: Overlay): boolean =>
  orElse(() => findLocks(base, overlay).some(() => true), false);

export const hasStaleLocks = (base: string, overlay: Overlay): boolean =>
  orElse(() => findLocks(base, overlay).some(endsWithProcess), false);

/** Servers such as Rails refuse to start beside the pid file that a crash has left. No process may use the overlay. */
export function removeStaleLocks(base: string, overlay: Overlay): void {
  quietly(() => {
    for (const { opened } of findLocks(base, overlay).filter(endsWithProcess)) unlinkSync(opened);
  });
}
