/** Tells whether a unit runs the program of its service, or only what comes before and after it. */

import { orElse, readOrEmpty } from '../../base/files.ts';
import { readUnitStart } from '../../systemd/events.ts';
import { eventsOf, replicaUnit, type ServicePaths, servicesSlice, serviceUnit } from '../../systemd/service-paths.ts';
import { directoryOf, processesOf } from '../../systemd/unit-processes.ts';

/** The command lines of the hooks and of the launcher, and those that they have while systemd builds their sandbox. */
const ownCommands = [
  /^([^\0]*\0){1,2}\/usr\/lib\/claudecluster\/service-(event|launch|launch\.js)\0/,
  /^\([\w-]*-(event|launch)\)/,
  /^[^\0]*\/systemd-executor\0/,
];

/** See `ServiceHost.isStartingOrEnding`. Only the events tell about a unit that an operator has moved to another slice. */
export function isStartingOrEnding(paths: ServicePaths, replica?: string): boolean {
  if (orElse(() => readUnitStart(eventsOf(paths, replica)) === null, false)) return true;
  const unit = replica === undefined ? serviceUnit(paths.name) : replicaUnit(paths.name, replica);
  const group = `system.slice/${servicesSlice}/${unit}`;
  if (directoryOf(group) === undefined) return false;
  return isAroundProgram(processesOf(group).map((pid) => orElse(() => readOrEmpty(`/proc/${pid}/cmdline`), '') ?? ''));
}

/** A unit has no process between two of its commands. That lasts seconds while systemd reloads. Pure. */
export const isAroundProgram = (commandLines: string[]): boolean =>
  commandLines.length === 0 || commandLines.some((line) => ownCommands.some((own) => own.test(line)));
