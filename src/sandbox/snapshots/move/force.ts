/** Makes rsync compare by content each file of the copy that the listings do not vouch for. */
import { randomInt } from 'node:crypto';
import { chmodSync, lstatSync, lutimesSync } from 'node:fs';
import { join } from 'node:path';
import { createDisk, readOrEmpty, removeDurable, renameDurable, writeTextAtomic } from '../../../base/files.ts';
import { pathIn } from '../../../release/list.ts';
import { pairWith, readListing, unchangedFiles, writeListing } from './listing.ts';
import { directoryOf } from './rsync.ts';
import { walk } from './walk.ts';

/** Every file in it had this stamp on the source before the copy got its content, and that content is on the disk. */
const trustedListing = (records: string): string => join(records, 'trusted');
export const newListing = (records: string): string => join(records, 'new');

/**
 * Reduces the trusted listing to the files that have not changed since. It happens before rsync writes, so an
 * interrupted pass leaves nothing trusted that it has touched. Throws errno errors.
 */
export function distrustChanged(records: string, origin: string): void {
  const [trusted, originFile, reduced] = [trustedListing(records), join(records, 'origin'), join(records, 'reduced')];
  if (readOrEmpty(originFile) !== origin) {
    removeDurable(trusted);
    writeTextAtomic(originFile, origin, createDisk());
  }
  writeListing(reduced, unchangedFiles(readListing(newListing(records)), readListing(trusted)));
  renameDurable(reduced, trusted);
}

/** Call it only when the copy and the new listing are on the disk. Throws errno errors. */
export const trustNewListing = (records: string): void => renameDurable(newListing(records), trustedListing(records));

/**
 * Gives each untrusted file an mtime that its source does not have. It uses no path of the sender. Returns the size of
 * the trusted files. Throws errno errors.
 */
export function forceUntrusted(copy: string, records: string): number {
  const seconds = randomInt(1, 2 ** 30) + Math.random();
  let trustedBytes = 0;
  for (const [{ path, type }, trusted] of pairWith(walk(copy), readListing(trustedListing(records)))) {
    if (!type.isFile()) continue;
    trustedBytes += trusted?.size ?? 0;
    if (trusted !== undefined) continue;
    const file = pathIn(copy, path);
    lutimesSync(file, seconds, seconds);
    // rsync writes these in place, and sets the mode afterwards.
    if (path.startsWith(`${directoryOf.postgres}/`) && (lstatSync(file).mode & 0o200) === 0) chmodSync(file, 0o600);
  }
  return trustedBytes;
}
