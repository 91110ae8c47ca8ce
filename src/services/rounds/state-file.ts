/** The files of a service's rounds that others than their conductor look at. Builtins only. */
import { join } from 'node:path';
import { nodePaths } from '../../base/paths.ts';
import { readFields } from '../../base/strict-fields.ts';
import type { RoundsState } from '../../ports/rounds.ts';

export const roundsStateFile = (base: string): string => join(nodePaths(base).data, 'rounds.json');

/** Returns null while the host has no plan. Only the guard's user writes the file. Never throws. */
export function readRoundsState(base: string): RoundsState | null {
  const fields = readFields(roundsStateFile(base));
  return typeof fields.revision === 'string' ? (fields as unknown as RoundsState) : null;
}

/** The spool and the copies of running rounds. The store is on the disk of the data, and no save reads it. */
export const roundsDirOf = (store: string): string => join(store, 'rounds');
