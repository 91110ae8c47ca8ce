/** The meaning of a task in a deployment, and its time limits. Pure. */
import { emptyRelease } from '../../services/base.ts';
import { commitMarginMs, type UpdateOptions } from '../update/options.ts';
import type { Deployment, NodeTask, ReleaseTiming, UpdateRecord } from '../update/record.ts';

/** The times of a release that the definition does not know. */
export const defaultTiming: ReleaseTiming = { readyMs: 60_000, soakMs: 10_000, stopMs: 30_000 };
/** A trial leaves this much time for the election of another leader, ms. */
const takeOverMs = 30_000;

export function deploymentOf({ id, deployment }: UpdateRecord): Deployment {
  if (deployment === undefined) throw new Error(`${id} is not a deployment`);
  return deployment;
}

/** Returns what a task does to the installed release, or null if it switches to another release. */
export function operationOf(record: UpdateRecord, task: NodeTask): 'restart' | 'stop' | 'start' | null {
  const { action } = deploymentOf(record);
  if (action === 'restart' || action === 'stop') return action;
  return task.from?.buildHash === task.to ? 'start' : null;
}

export const retires = ({ to }: NodeTask): boolean => to === emptyRelease;

/** Whether the instance serves after the task. */
export function shouldServe(record: UpdateRecord, task: NodeTask): boolean {
  return !retires(task) && deploymentOf(record).action !== 'stop';
}

/** Returns the times of the task's release. Either release may have to stop, so the longer `stop` counts. */
export function timingOf(record: UpdateRecord, task: NodeTask): ReleaseTiming {
  const { settings = defaultTiming, timingBefore = defaultTiming } = deploymentOf(record);
  const { readyMs, soakMs } = task.direction === 'forward' ? settings : timingBefore;
  return {
    readyMs,
    soakMs: shouldServe(record, task) ? soakMs : 0,
    stopMs: Math.max(settings.stopMs, timingBefore.stopMs),
  };
}

/** Returns the deadlines of a trial. The host counts `ready` from the end of the old process. */
export function limitsOf({
  readyMs,
  soakMs,
  stopMs,
}: ReleaseTiming): Pick<UpdateOptions, 'healthTimeoutMs' | 'stabilizeTimeoutMs' | 'trialMs'> {
  const stabilizeTimeoutMs = soakMs + takeOverMs;
  return {
    healthTimeoutMs: readyMs,
    stabilizeTimeoutMs,
    trialMs: stopMs + readyMs + stabilizeTimeoutMs + commitMarginMs,
  };
}

/** Returns the command that repeats this deployment, in backticks. */
export function commandOf(record: UpdateRecord): string {
  const { action } = deploymentOf(record);
  if (action === 'deploy') return '`claudecluster deploy`';
  const release = action === 'rollback' ? ` ${record.target.buildHash.slice(0, 12)}` : '';
  return `\`claudecluster ${action === 'remove' ? 'services remove' : action} ${record.service}${release}\``;
}

export function checkLogAdvice(record: UpdateRecord, nodeId: string): string {
  return `check \`claudecluster logs ${record.service} --node ${nodeId}\`, fix the cause, then run ${commandOf(record)} again`;
}
