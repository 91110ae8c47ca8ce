/** The host's table of mounts at each start of `web`. It shows which copy of its data a running process has opened. */
import { readFileSync } from 'node:fs';
import { quietly } from '../../../base/files.ts';
import { readFields } from '../../../base/strict-fields.ts';
import type { Slot } from '../../../ports/services.ts';
import { readProcess, runFile, writeRunFile } from '../files.ts';
import type { InstanceFiles, ServiceGuardDeps } from '../ports.ts';

const fileOf = (slot?: Slot): `mounts-${string}.json` => `mounts-${slot ?? 'web'}.json`;

/** Call it after the check of the data, which triggers automounts. Never throws. */
export function recordStartMounts(deps: ServiceGuardDeps, incarnation: string, slot?: Slot): void {
  const { mountTable } = deps;
  if (mountTable === undefined) return;
  quietly(() => writeRunFile(deps, fileOf(slot), { incarnation, table: readFileSync(mountTable, 'utf8') }));
}

/** Returns null unless the guard has recorded this start of `web`, and it is the latest. Never throws. */
export function readStartMounts(files: InstanceFiles, incarnation: string): string | null {
  const fields = readFields(runFile(files, fileOf(readProcess(files)?.slot)));
  return fields.incarnation === incarnation && typeof fields.table === 'string' ? fields.table : null;
}
