/** The file in which a host tells its daemon and its tasks how the rounds of a service are. Builtins only. */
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
