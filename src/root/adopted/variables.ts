/** The variables of an adopted unit. Later ones win: the manifest's `env`, the unit's own, NAME.env, the secrets. */
import { mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { createDisk, writeJsonAtomic, writeTextAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { formatEnvFile, readEnvFile } from '../../services/env-file.ts';
import {
  memberVariables,
  nodeVariables,
  releaseVariables,
  targetVariables,
  type Variables,
} from '../../services/environment.ts';
import { expandValues } from '../../services/expand.ts';
import { readProxyHttp } from '../../services/proxy-settings.ts';
import { adoptedFiles } from '../../systemd/adoption-record.ts';
import type { ServicePaths } from '../../systemd/service-paths.ts';
import { type UnitSettings, variablesOf, wordsOf } from '../../systemd/unit-settings.ts';
import type { SystemdGuard } from '../service/unit.ts';

const systemdPath = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';

/** Records the names, for the daemon and the watcher, which cannot read the unit's files. Throws errno errors. */
export function noteVariables({ paths, disk }: SystemdGuard, unit: UnitSettings): void {
  const names = Object.entries(variablesOf(unit)).flatMap(([name, value]) => (value === '' ? [] : name));
  writeJsonAtomic(adoptedFiles(paths).variables, { names, envFile: unit.envFiles[0] }, disk);
}

/** What we add to the unit. systemd reads our file last, so it must omit the defaults that the unit sets itself. */
export function addedVariables(
  { base, envFile, nodeConfig }: ServicePaths,
  unit: UnitSettings,
  { release, spec, secrets }: { release: string; spec: ServiceSpec; secrets: Variables },
): Variables {
  const own = variablesOf(unit);
  const added = { ...readEnvFile(envFile).values, ...secrets, ...targetVariables(spec, readProxyHttp(base)) };
  const plain = {
    ...nodeVariables(nodeConfig),
    ...memberVariables(base),
    ...releaseVariables(spec, release, join(nodePaths(base).releases, release)),
    ...spec.env,
  };
  // A value with `expand` can refer to these, although we do not add them.
  const implied = { PATH: systemdPath, ...stateVariable(unit), ...(spec.port !== null && { PORT: String(spec.port) }) };
  const expanded = expandValues(spec.expand ?? {}, { ...implied, ...plain }, { ...own, ...added });
  const defaults = Object.entries({ ...plain, ...expanded }).filter(([name]) => !Object.hasOwn(own, name));
  return { ...Object.fromEntries(defaults), ...added };
}

/** STATE_DIRECTORY as systemd sets it for the unit. */
export function stateVariable({ StateDirectory }: UnitSettings): Variables {
  const dirs = wordsOf(StateDirectory).map((name) => join('/var/lib', name));
  return dirs.length === 0 ? {} : { STATE_DIRECTORY: dirs.join(':') };
}

/** Writes an environment file that only root can read. Throws errno errors. */
export function writeVariables(path: string, variables: Variables): void {
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  writeTextAtomic(path, formatEnvFile(variables), createDisk(), 0o600);
}
