import { join } from 'node:path';
import { removeDurable, writeJsonAtomic } from '../../../base/files.ts';
import { nodePaths } from '../../../base/paths.ts';
import { readFields } from '../../../base/strict-fields.ts';
import { ClusterError } from '../../../errors.ts';
import { webProcess } from '../../../ports/services.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { otherTrialError, type TrialCommandDeps } from '../../commands/context.ts';
import { requireNoRestore } from '../../snapshots/requests.ts';
import { openTrial, readInstalled } from '../../trial/trial-view.ts';
import { rememberData, requireData } from '../data/missing-data.ts';
import { forgetUnstarted } from '../data/unstarted.ts';
import { isStopped, readProcess, stopMark } from '../files.ts';
import type { ServiceGuardDeps } from '../ports.ts';
import { readTarget } from '../slots/slot-choice.ts';
import { chooseBeside, endBeside } from '../slots/slot-requests.ts';
import { drainMs, markOutgoing, restartInstance } from '../slots/traffic.ts';
import { requireNotForbidden } from '../start/start-plan.ts';
import { factsOf } from '../verdict/run.ts';
import {
  endSuccession,
  markForRestart,
  markWebReplaced,
  restartProcess,
  startStoppedReplicas,
} from './replica-requests.ts';
import { withCommands } from './trial-commands.ts';

export async function operate(
  deps: ServiceGuardDeps,
  commands: TrialCommandDeps,
  action: 'restart' | 'stop' | 'start',
  { updateId, process, beside }: { updateId: string; process?: string; beside?: string },
): Promise<void> {
  const { base, disk, service } = deps;
  const key = `${action} ${updateId}`;
  const latest = readProcess(deps);
  const incarnation = latest?.incarnation ?? '';
  const { keys, replaces } = readOperations(base);
  const repeated = keys.includes(key);
  // The latest operation is unfinished until the incarnation has changed.
  if (repeated && (keys.at(-1) !== key || replaces !== incarnation)) return;
  const trial = openTrial(base);
  if (trial !== null) throw otherTrialError(commands, trial, updateId);
  if (process !== undefined && isStopped(base))
    throw new ClusterError('refused', `${service} is stopped`, { next: `claudecluster start ${service}` });
  // This also keeps a restart from stopping a process that still has its files open.
  if (action !== 'stop') requireUsableData(deps, readInstalled(base) ?? emptyRelease);
  // After the stop, nothing shows that a volume was unmounted under the process.
  else rememberData(deps);
  if (!repeated && action === 'start' && !isStopped(base)) {
    await startStoppedReplicas(deps);
    if (latest?.state === 'running' || latest?.idle === 'web') return recordOperation(deps, key, null);
  }
  // A restart would stop a process that cannot start again.
  if (action !== 'stop') requireNotForbidden(deps, readInstalled(base) ?? emptyRelease);
  if (beside !== undefined) chooseBeside(deps, updateId, readTarget(deps), beside);
  if (!repeated) recordOperation(deps, key, incarnation);
  if (process !== undefined && process !== webProcess) return restartProcess(deps, updateId, process);
  // They restart after `web`.
  if (action === 'restart' && process === undefined) markForRestart(deps, updateId);
  if (action !== 'stop' || !isStopped(base)) forgetUnstarted(deps);
  if (action !== 'stop') removeDurable(stopMark(base), disk);
  // The process is ending already, so a full disk must not make the repetition report a failure.
  else if (!repeated || !isStopped(base)) writeJsonAtomic(stopMark(base), { v: 1 }, disk);
  if (action === 'stop') await endBeside(deps);
  if (action === 'restart') endSuccession(deps, latest);
  if (action === 'restart' && beside === undefined && latest?.slot !== undefined) markOutgoing(deps, incarnation);
  const isDone = (): boolean => {
    const now = readProcess(deps);
    if (now?.incarnation === incarnation) return false;
    // The service manager may restart a failed unit just now, and that start sees the change too.
    return repeated || (action === 'start' && now?.state === 'running');
  };
  await restartInstance(deps, drainMs.request, isDone);
  if (action === 'restart' && beside === undefined) markWebReplaced(deps, latest);
  // Operators mount a volume after a stop, so the host must know which directories had files then.
  if (action === 'stop') rememberData(deps);
}

const operationsFile = (base: string): string => join(nodePaths(base).data, 'operations.json');

/** The recent operations, oldest first, and the incarnation that the latest one replaces. */
function readOperations(base: string): { keys: unknown[]; replaces: unknown } {
  const { keys, replaces } = readFields(operationsFile(base));
  return { keys: Array.isArray(keys) ? keys : [], replaces };
}

export function recordOperation({ base, disk }: ServiceGuardDeps, key: string, replaces: string | null): void {
  const keys = [...readOperations(base).keys, key].slice(-32);
  writeJsonAtomic(operationsFile(base), { v: 1, keys, replaces }, disk);
}

/** Only a restart gives a process a layer that has been repaired, or the data of another overlay. Never rejects. */
export async function mountAgain(deps: ServiceGuardDeps): Promise<void> {
  if (isStopped(deps.base)) return;
  const updateId = `repair-${deps.clock.randomId(8)}`;
  // A trial or a restore refuses the restart, and the import has succeeded all the same.
  await requireNoRestore(deps)
    .then(() => withCommands(deps, false, (commands) => operate(deps, commands, 'restart', { updateId })))
    .catch(() => {});
}

/** Throws ClusterError 'refused' if the data is missing, or lies behind a link with which no process can start. */
export function requireUsableData(deps: ServiceGuardDeps, release: string): void {
  requireData(deps, release);
  const { volumeProblem } = factsOf(deps, release);
  if (volumeProblem?.preventsStart) throw new ClusterError('refused', volumeProblem.seen, { next: volumeProblem.next });
}
