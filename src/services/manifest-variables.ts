/** The variables that a manifest gives to its processes. A secret of the same name hides each of them. */

import type { ProcessSpec, ServiceSpec } from '../ports/services.ts';
import { servesOnlyFiles } from './spec.ts';

export interface ManifestVariable {
  name: string;
  value: string;
  /** The value is written with `expand`. */
  expands: boolean;
  /** Where the manifest has it, such as processes.worker.env. */
  field: string;
}

type Spec = Omit<ServiceSpec, 'v' | 'version'>;

const variablesIn = (field: string, { env = {}, expand = {} }: Partial<ProcessSpec> = {}): ManifestVariable[] => [
  ...Object.entries(env).map(([name, value]) => ({ name, value, expands: false, field })),
  ...Object.entries(expand).map(([name, value]) => ({ name, value, expands: true, field })),
];

export function manifestVariables(spec: Spec): ManifestVariable[] {
  // Only the build of such a site reads `env`, and it gets no secret unless the manifest asks for that.
  if (servesOnlyFiles(spec)) return [];
  const processes = Object.entries({ web: spec.web, ...spec.processes });
  const all = [
    ...variablesIn('env', spec),
    ...processes.flatMap(([name, own]) => variablesIn(`processes.${name}.env`, own)),
  ];
  // The application never gets the registry's login.
  return all.filter(({ name }) => name !== spec.image?.login);
}

/** Leaves out an empty variable, which only holds the place of its secret. */
export const envNamesOf = (spec: Spec): string[] => [
  ...new Set(manifestVariables(spec).flatMap(({ name, value }) => (value === '' ? [] : name))),
];

const stateVariable = /\$\{?(STATE_DIRECTORY|HOME)\b/;

/** Whether its command or a variable points the application to the state directory, other than to search there. */
export function namesStateDirectory(run: string[] = [], expand: Record<string, string> = {}): boolean {
  const values = Object.entries(expand).flatMap(([name, value]) =>
    /^(\w+_)?PATH$/.test(name) && value.includes(':') ? [] : value,
  );
  return [...run, ...values].some((text) => stateVariable.test(text));
}
