/** Makes the replicas of a host follow the start of `web`, an assignment, or a request to restart. */
import { dirname } from 'node:path';
import { writeJsonAtomic } from '../../../base/files.ts';
import type { Assignment } from '../../../ports/services.ts';
import { assignmentFile, readAssignment } from '../../../services/assignment.ts';
import { createServiceBase } from '../../../services/base-directory.ts';
import { selectProcesses } from '../../../services/spec.ts';
import { openTrial, readInstalled } from '../../trial/trial-view.ts';
import { addMarks, changeProgress, hasInstalledSecrets, type ProcessRecord, readProcess, specOf } from '../files.ts';
import { readServiceRollback } from '../instance.ts';
import type { ServiceGuardDeps } from '../ports.ts';
import { hasWebMoved, isCurrent, readInstanceStart, readSelection, recordedReplicas } from '../replicas.ts';
import { chooseSlot, isOutgoing, readTarget } from '../slots/slot-choice.ts';
import { outdatedSlots, unwantedSlots } from '../slots/slot-requests.ts';
import { isSameVersion } from '../slots/slots.ts';
import { placeOf } from '../slots/stored-slots.ts';
import { drainMs, restartInstance, tryRouting } from '../slots/traffic.ts';

/**
 * Restarts the replicas and slots that `findDue` selects from the records. The service manager may start a crashed one
 * meanwhile, and the leader would take a second restart for another crash. Throws ClusterError.
 */
export async function restartDueReplicas({ unit }: ServiceGuardDeps, findDue: () => string[]): Promise<void> {
  const names = findDue();
  if (names.length > 0) await unit.restartReplicas?.(names, findDue);
}

/**
 * Routes the traffic, then restarts the slots and the replicas that differ from the latest start of `web`. Call it after
 * each `beforeStart`. Throws ClusterError.
 */
export async function followWeb(deps: ServiceGuardDeps): Promise<void> {
  if (deps.unit.proxy !== undefined) await tryRouting(deps);
  await restartDueReplicas(deps, () => outdatedSlots(deps));
  await restartDueReplicas(deps, () => findOutdatedReplicas(deps));
}

function findOutdatedReplicas(deps: ServiceGuardDeps): string[] {
  const web = readProcess(deps);
  if (web?.series === undefined) return [];
  const { wanted } = readSelection(deps, web);
  const isOver = openTrial(deps.base) === null;
  const current = wanted.flatMap((one) => {
    const record = readProcess(deps, one.name);
    return isCurrent(one, record) && !(isOver && hasEndedOnTrial(record)) ? one.name : [];
  });
  const all = new Set([...wanted.map(({ name }) => name), ...recordedReplicas(deps)]);
  return [...all].filter((name) => !current.includes(name));
}

/** Such a process may wait for a rollback, which does not come if the floor keeps its release. */
const hasEndedOnTrial = (record: ProcessRecord | null): boolean => record?.state === 'exited' && record.trialId !== '';

/** Whether the latest start has the release and the secrets that the floor has kept after their trial failed. */
export function isKept(deps: ServiceGuardDeps): boolean {
  const { base } = deps;
  const web = readProcess(deps);
  if (web === null || openTrial(base) !== null || web.release !== readInstalled(base)) return false;
  const last = readServiceRollback(deps);
  return last?.kept === true && last.release === web.release && hasInstalledSecrets(base, web);
}

/** Starts the release of a new trial, unless a start after a crash has done that meanwhile. Throws ClusterError. */
export const restartForTrial = (deps: ServiceGuardDeps): Promise<void> =>
  restartInstance(deps, drainMs.request, () => {
    const web = readProcess(deps);
    return web?.state === 'running' && web.trialId === openTrial(deps.base)?.id;
  });

/**
 * Starts what a failed trial has left installed. If the floor has kept the release, only the processes that have ended
 * start: a needless restart of a member could cost its service the quorum. Throws ClusterError.
 */
export async function restartAfterTrial(deps: ServiceGuardDeps): Promise<void> {
  const web = readInstanceStart(deps);
  const stays =
    isKept(deps) && web?.state === 'running' && placeOf(web) !== 'leaving' && !isOutgoing(deps, readProcess(deps));
  await (stays ? followWeb(deps) : restartInstance(deps, drainMs.rollback, () => hasReturned(deps)));
}

/**
 * Whether the rollback target has started. The watcher, a start and the leader's request can all take part in one
 * rollback, and each must assume that the others have died before their restart.
 */
function hasReturned(deps: ServiceGuardDeps): boolean {
  const [web, target] = [readProcess(deps), readTarget(deps)];
  if (web === null || web.trialId !== '' || openTrial(deps.base) !== null) return false;
  if (placeOf(web) === 'leaving' || isOutgoing(deps, web) || !isSameVersion(web, target)) return false;
  const slotStarts = web.slot !== undefined && readProcess(deps, web.slot)?.series !== web.slotSeries;
  return (web.state === 'running' || slotStarts) && chooseSlot(deps, target)?.slot === web.slot;
}

/** Stores the assignment unless the stored one is newer, and starts and stops what it changes. Throws errno errors too. */
export async function assign(deps: ServiceGuardDeps, assignment: Assignment): Promise<void> {
  const { epoch, sequence, node, singletons, members, onlyWeb } = assignment;
  const { base, disk } = deps;
  createServiceBase(base, disk);
  const stored = readAssignment(base);
  const given = { epoch, sequence, node, singletons, ...(members && { members }), ...(onlyWeb && { onlyWeb }) };
  if (stored === null || (epoch - stored.epoch || sequence - stored.sequence) > 0) {
    renewSoak(deps, stored, given);
    writeJsonAtomic(assignmentFile(base), { v: 1, ...given }, disk);
  } else {
    // An earlier attempt may have died after its rename.
    disk.fsyncDir(dirname(assignmentFile(base)));
  }
  const web = readProcess(deps);
  const selection = readSelection(deps, web);
  const wanted = selection.wanted.map(({ name }) => name);
  await restartDueReplicas(deps, () => [
    ...wanted.filter((name) => readProcess(deps, name) === null),
    ...recordedReplicas(deps).filter((name) => !wanted.includes(name)),
    ...unwantedSlots(deps),
  ]);
  if (hasWebMoved(web, selection)) await restartInstance(deps, drainMs.request);
}

/** A trial must end (P3), so it waits for only this many changes. */
const renewalsMax = 10;

/** If the processes of a trial change, the leader may begin its soak again, and the commit deadline restarts. */
function renewSoak(deps: ServiceGuardDeps, before: Assignment | null, after: Assignment): void {
  const trial = openTrial(deps.base);
  const start = readInstanceStart(deps);
  const spec = trial === null || start?.trialId !== trial.id ? null : specOf(deps.base, trial.release);
  if (trial === null || start === null || spec === null) return;
  if (JSON.stringify(selectProcesses(spec, before)) === JSON.stringify(selectProcesses(spec, after))) return;
  changeProgress(deps, trial, ({ replaced = [] }) =>
    replaced.length >= renewalsMax
      ? {}
      : { replaced: [...replaced, start.incarnation], startedAtMs: deps.clock.nowMs() },
  );
}

/** Makes the replicas of a process, or all replicas, out of date. Returns their names. The same `id` changes nothing. */
export function markForRestart(deps: ServiceGuardDeps, id: string, process?: string): string[] {
  const { wanted } = readSelection(deps, readProcess(deps));
  const names = wanted.filter((one) => (process ?? one.process) === one.process).map(({ name }) => name);
  if (names.length === 0) return [];
  addMarks(deps, Object.fromEntries(names.map((name) => [name, id])));
  return names;
}

/** A replica that starts changes the instance's incarnation too, so that alone does not show that `web` has restarted. */
export function markWebReplaced(deps: ServiceGuardDeps, web: ProcessRecord | null): void {
  if (web?.series !== undefined) addMarks(deps, { web: (web.first ?? web).incarnation });
}

/** A restart needs a new incarnation, even if it finds a `web` without a port that is just recycling. */
export function endSuccession(deps: ServiceGuardDeps, web: ProcessRecord | null): void {
  if (web?.port === null && web.state !== 'stopped') addMarks(deps, { ends: (web.first ?? web).incarnation });
}

/** Restarts the replicas of one process, once for each `id`. Throws ClusterError. */
export async function restartProcess(deps: ServiceGuardDeps, id: string, process: string): Promise<void> {
  const names = markForRestart(deps, id, process);
  await restartDueReplicas(deps, () => names.filter((name) => readProcess(deps, name)?.restartId !== id));
}

/** Starts the replicas that do not run, as after a manual stop. Throws ClusterError. */
export async function startStoppedReplicas(deps: ServiceGuardDeps): Promise<void> {
  const names = readSelection(deps, readProcess(deps)).wanted.map(({ name }) => name);
  await restartDueReplicas(deps, () => names.filter((name) => readProcess(deps, name)?.state !== 'running'));
}
