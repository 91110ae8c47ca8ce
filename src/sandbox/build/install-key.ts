/** Everything that the result of `install` may depend on. The key has only hashes, because variables may be secret. */

import { createHash } from 'node:crypto';
import { namesText } from '../../project/manifest/field-types.ts';
import { type ListEntry, shownPath } from '../../release/list.ts';
import type { BuildSystem } from '../../services/build-system.ts';
import type { Variables } from '../../services/environment.ts';

/** The name of each part for the user, and its hash. */
export type InstallKey = [name: string, hash: string][];

interface Causes {
  script: string;
  cwd: string;
  inputs: ListEntry[];
  env: Variables;
  /** The checksum of the archive of Node.js, and the package managers that the release gets. */
  runtime: string[];
  packages: string[];
  /** Read it before the build's own Node.js is in its place. */
  system: BuildSystem;
}

/** `dev up` gives them a new value for each build, and for each supervisor. */
const processMarks = ['CLAUDECLUSTER_INSTANCE', 'CLAUDECLUSTER_SERVICE_SUPERVISOR'];

export function installKey(causes: Causes): InstallKey {
  const { script, cwd, inputs, env, runtime, packages, system } = causes;
  const part = (name: string, value: unknown): InstallKey[number] => [
    name,
    createHash('sha256').update(JSON.stringify(value)).digest('hex'),
  ];
  const variables = Object.entries(env).filter(([name]) => !processMarks.includes(name));
  return [
    part('the command', [script, cwd]),
    ...inputs.map(({ path, kind, mode, content }) => part(shownPath(path), [path, kind, mode, content])),
    ...variables.map((variable) => part(`$${variable[0]}`, variable)),
    part('the runtime', runtime),
    part("the host's system", [process.arch, process.getuid?.(), packages, ...system]),
  ];
}

/** Returns null for equal keys. */
export function describeChange(before: InstallKey, now: InstallKey): string | null {
  const onlyIn = (one: InstallKey, other: InstallKey): string[] => {
    const hashes = new Set(other.map(([, hash]) => hash));
    return one.filter(([, hash]) => !hashes.has(hash)).map(([name]) => name);
  };
  const names = [...new Set([...onlyIn(now, before), ...onlyIn(before, now)])];
  // Another command may name other programs of the same system.
  if (names[0] === 'the command') return 'the command changed';
  return names.length === 0 ? null : `${namesText(names)} changed`;
}
