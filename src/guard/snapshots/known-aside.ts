/**
 * The list of known directories belongs to one state directory, so it follows a swap. Restored data starts a new list,
 * and replaced data that was missing is missing again when it returns. Each copy is named after the inode of its state
 * directory, so a swap that is repeated after a power cut finds the right one.
 */

import { existsSync, lstatSync } from 'node:fs';
import { join } from 'node:path';
import { removeDurable } from '../../base/files.ts';
import { knownDataFile, readKnownData, writeKnownData } from '../../services/known-data.ts';
import { rememberData } from '../service/data/missing-data.ts';
import { readOnlyDatabases } from './other-files.ts';
import type { ConductorDeps } from './ports.ts';

const copyOf = ({ store }: ConductorDeps, id: string, dir: string): string =>
  join(store, id, `known-${lstatSync(dir, { bigint: true }).ino}.json`);

/** Precedes the exchange with the directory that lies aside as `id`. Throws errno errors. */
export function keepKnownData(deps: ConductorDeps, id: string): void {
  const { base, state, store, disk } = deps;
  const known = readKnownData(knownDataFile(base));
  writeKnownData(copyOf(deps, id, state), known, disk);
  const incoming = copyOf(deps, id, join(store, id, 'state'));
  // A swap of only the databases leaves the service its directories.
  if (readOnlyDatabases(join(store, id)) !== null) writeKnownData(incoming, known, disk);
  else if (!existsSync(incoming)) writeKnownData(incoming, [], disk);
}

/** Follows each swap. It uses the copy up, so a later swap without an exchange changes nothing. Throws errno errors. */
export function takeKnownData(deps: ConductorDeps, id: string): void {
  const { base, state, disk } = deps;
  const copy = copyOf(deps, id, state);
  if (!existsSync(copy)) return;
  writeKnownData(knownDataFile(base), readKnownData(copy), disk);
  removeDurable(copy, disk);
  rememberData(deps);
}
