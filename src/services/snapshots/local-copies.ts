/** Where a host keeps its local copies, and which ones expire. The leader and the host share these rules. Pure. */
import { join } from 'node:path';
import { sumBy } from '../../base/sum.ts';
import type { LocalCopy } from '../../ports/local-copies.ts';

const keptCopies = 3;
/** Bounds a host's answer. It is far more than the rules keep. */
export const listedCopiesMax = 20;

/** @param store the service's private directory, which also has its replaced data */
export const localCopiesIn = (store: string): string => join(store, 'local-copies');

/**
 * Returns the copies that the next one displaces.
 * @param kept newest first
 * @param pinned the ids of the copies from before a first failed attempt
 */
export function displacedCopies(kept: LocalCopy[], pinned: string[]): LocalCopy[] {
  return kept.slice(keptCopies - 1).filter(({ snapshot }) => !pinned.includes(snapshot.id));
}

export const bytesOfCopies = (copies: LocalCopy[]): number => sumBy(copies, ({ snapshot }) => snapshot.bytes);

/** A restore loads the databases beside the dumps, and beside the databases that it replaces. */
export const bytesToRestore = ({ snapshot, postgresBytes = 0 }: LocalCopy): number => snapshot.bytes + postgresBytes;

export const lackOfRoomText = (neededBytes: number, spareBytes: number): string =>
  `the local copy of the databases needs ${Math.ceil(neededBytes / 1e6)} MB, and ${Math.floor(spareBytes / 1e6)} MB are free above the reserve`;
