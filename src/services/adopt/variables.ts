/** The variables of an adopted unit. Later ones win: the manifest's `env`, the unit's own, NAME.env, the secrets. */
import { mkdirSync } from 'node:fs';
import { dirname } from 'node:path';
import { createDisk, writeJsonAtomic, writeTextAtomic } from '../../base/files.ts';
import type { HostFacts } from '../../ports/services.ts';
import { formatEnvFile, readEnvFile } from '../env-file.ts';
import { readFields } from '../guard/files.ts';
import type { ServicePaths } from '../systemd/paths.ts';
import type { SystemdGuard } from '../systemd/unit.ts';
import { adoptedFiles } from './record.ts';
import { type UnitSettings, variablesOf } from './unit-settings.ts';

type Variables = Record<string, string>;

/** Records the names, for the daemon and the watcher, which cannot read the unit's files. Throws errno errors. */
export function noteVariables({ paths, disk }: SystemdGuard, unit: UnitSettings): void {
  const names = Object.entries(variablesOf(unit)).flatMap(([name, value]) => (value === '' ? [] : name));
  writeJsonAtomic(adoptedFiles(paths).variables, { names, envFile: unit.envFiles[0] }, disk);
}

/** A variable that the unit sets is not missing, and a missing one belongs in the unit's own file. */
export function withUnitVariables<T extends Pick<HostFacts, 'missing' | 'envFile' | 'envProblem'>>(
  paths: ServicePaths,
  facts: T,
): T {
  const { names, envFile } = readFields(adoptedFiles(paths).variables);
  const missing = facts.missing.filter((name) => !(Array.isArray(names) && names.includes(name)));
  return { ...facts, missing, ...(typeof envFile === 'string' && facts.envProblem === '' && { envFile }) };
}

/** What we add to the unit. systemd reads our file last, so it must omit the defaults that the unit sets itself. */
export function addedVariables(
  { envFile }: ServicePaths,
  unit: UnitSettings,
  env: Variables,
  secrets: Variables,
): Variables {
  const own = variablesOf(unit);
  const defaults = Object.entries(env).filter(([name]) => !Object.hasOwn(own, name));
  return { ...Object.fromEntries(defaults), ...readEnvFile(envFile).values, ...secrets };
}

/** Writes an environment file that only root can read. Throws errno errors. */
export function writeVariables(path: string, variables: Variables): void {
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  writeTextAtomic(path, formatEnvFile(variables), createDisk(), 0o600);
}
