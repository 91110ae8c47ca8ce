/** Who has which release is the daemon's to know, and the guard's to say when nothing can be started: it reads where root keeps things. */
import { join } from 'node:path';
import { type Disk, quietly } from '../../../base/files.ts';
import { holdersFile, keepHolders, parseHolders } from '../../../trial/holders-file.ts';
import { type Owner, readSmall } from './as-owner.ts';
import type { HostPlaces } from './places.ts';

/** Enough for a cluster of several thousand nodes, in bytes. */
const holdersBytesMax = 1 << 20;

/**
 * Copies the daemon's list of which node has which release, so that the guard can name a source when nothing can start.
 * Never throws: the guard then uses the previous list.
 */
export function takeHolders({ base, own }: Pick<HostPlaces, 'base' | 'own'>, owner: Owner, disk: Disk): void {
  quietly(() => {
    const holders = parseHolders(readSmall(join(own, holdersFile), owner, holdersBytesMax));
    if (holders.length > 0) keepHolders(base, holders, disk);
  });
}
