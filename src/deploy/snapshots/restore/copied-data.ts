/** Workers and schedules wait while a service has another one's data, because they could contact its customers. Pure. */

import type { ReleaseSettings } from '../../../ports/deployment.ts';
import { webProcess } from '../../../ports/services.ts';
import { type DeployInput, isUsersDeploy } from '../../1-gather/input.ts';
import { type Definition, findRelease } from '../../model/definition.ts';
import { processesOf } from '../../model/processes.ts';
import type { RestoreInput } from './input.ts';
import { awaitedStart, type CopiedData, isRestoring, resumeCommand, workersWait } from './state.ts';

function workOf(settings: ReleaseSettings | undefined): string[] {
  const hasWorkers = processesOf(settings).some(([name]) => name !== webProcess);
  return [...(hasWorkers ? ['workers'] : []), ...(settings?.schedule ? ['schedules'] : [])];
}

/** Returns 'workers' and 'schedules', as far as the service has them. */
export const backgroundWorkOf = (definition: Definition): string[] =>
  workOf(findRelease(definition, awaitedStart(definition)?.release ?? definition.current)?.settings);

/** Returns undefined if workers and schedules may run on the data that this restore brings. */
export function copiedBy(input: RestoreInput): CopiedData | undefined {
  const { definition, others, copyOf, isRename, snapshot } = input;
  if (copyOf === undefined) {
    // The service's own later snapshots may have the copied rows too.
    const copied = definition?.restore?.copied;
    return copied && Date.parse(snapshot.at) >= Date.parse(copied.at) ? copied : undefined;
  }
  const source = others.find(({ name }) => name === copyOf) ?? null;
  return isRename && !workersWait(source) ? undefined : { of: copyOf, at: snapshot.at };
}

/** Returns the service whose data keeps work waiting for `snapshots resume`. After `--no-start`, `start` is next. */
export function awaitedCopyOf(definition: Definition): string | undefined {
  if (isRestoring(definition) || awaitedStart(definition)) return undefined;
  const hasWork = definition.current === null || backgroundWorkOf(definition).length > 0;
  return hasWork ? definition.restore?.copied?.of : undefined;
}

const waitText = (service: string, copyOf: string): string =>
  `workers and schedules wait for ${resumeCommand(service)}, because ${service} has the data of ${copyOf}`;

/** For `services`. */
export function copiedDataNotes(definition: Definition): string[] {
  const copyOf = awaitedCopyOf(definition);
  return copyOf === undefined ? [] : [waitText(definition.name, copyOf)];
}

/** For a deployment that would otherwise start workers or schedules. */
export function copiedDataPlanNotes(input: DeployInput): string[] {
  const { definition, target } = input;
  const copied = definition?.restore?.copied;
  if (!definition || !copied || !isUsersDeploy(input) || workOf(target.settings).length === 0) return [];
  const isUnchanged = target.version.buildHash === definition.current && !definition.stopped;
  return isUnchanged ? [] : [waitText(definition.name, copied.of)];
}
