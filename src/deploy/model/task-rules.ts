/** The meaning of a task in a deployment, and its time limits. Pure. */

import { deployCommand } from '../../base/service-names.ts';
import type { UpdateOptions } from '../../cluster/update/options.ts';
import type { Deployment, ReleaseTiming, RotationTiming } from '../../ports/deployment.ts';
import { commitMarginMs, type NameRelease, type Rollout, shortHash } from '../../rollout/record.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { adviseOnLog } from '../../services/blame/words.ts';
import type { InstanceReport } from '../../services/messages.ts';
import type { DeploymentRecord, HostTask } from './record.ts';

/** The times of a release that the definition does not know. */
export const defaultTiming: ReleaseTiming = { readyMs: 60_000, soakMs: 10_000, stopMs: 30_000 };
/** A trial leaves this much time for the election of another leader, ms. */
const takeOverMs = 30_000;
/** A command without a visible effect is repeated after this long, ms. */
export const repeatMs = 2_000;

/** Whether to send a command, given the time since it was last sent; 0 means never. */
export const isDue = (lastMs: number, everyMs = repeatMs): boolean => lastMs === 0 || lastMs >= everyMs;

/** Returns what a task does to the installed release, or null if it switches to another release or other secrets. */
export function operationOf(record: DeploymentRecord, task: HostTask): 'restart' | 'stop' | 'start' | null {
  const { action } = record.deployment;
  if (action === 'restart' || action === 'stop') return action;
  return task.from?.buildHash === task.to && matchesSecrets(record, task, task.secretsBefore) ? 'start' : null;
}

/** 'switch' begins a trial of another release or other secrets, and restarts the instance for it. */
export type HostStep = 'hold' | 'drain' | 'switch' | 'restart' | 'stop' | 'start';

/** Returns what a task does to its host before the checks begin, in order. */
export function hostStepsOf(record: DeploymentRecord, task: HostTask): HostStep[] {
  const change = operationOf(record, task) ?? 'switch';
  return rotationFor(record, task) === undefined ? ['hold', change] : ['hold', 'drain', change];
}

/** Whether the task starts `web` beside the old process, and then only moves the traffic. A start replaces no process. */
export const startsBeside = (record: DeploymentRecord, task: HostTask): boolean =>
  task.beside === true && operationOf(record, task) !== 'start';

/** Whether the task's trial may run together with those of other services. A revert must show by itself whether it works. */
export const sharesHost = (record: DeploymentRecord, task: HostTask): boolean =>
  record.deployment.sharesHosts === true && task.direction === 'forward' && startsBeside(record, task);

/** A host that only moves its traffic stays in rotation. */
export const rotationFor = (record: DeploymentRecord, task: HostTask): RotationTiming | undefined =>
  startsBeside(record, task) ? undefined : record.deployment.rotation;

/** Whether the process beside is the one that the task wants. One from an earlier deployment counts only while healthy. */
export function isTargetBeside(record: DeploymentRecord, task: HostTask, { beside, trial }: InstanceReport): boolean {
  if (trial !== null || beside?.release !== task.to || !matchesSecrets(record, task, beside.secrets)) return false;
  return beside.updateId === record.id || (record.deployment.action !== 'restart' && beside.state === 'healthy');
}

/** The further ports of the old process that the task's process beside lacks, or lacked when it failed. */
export function lackedPortsOf(task: HostTask, { lackedPorts }: InstanceReport): number[] {
  return lackedPorts?.release === task.to ? lackedPorts.ports : [];
}

export const besideStepKinds: readonly string[] = ['startBeside', 'share', 'failBeside', 'stopBeside'];

/** The hosts on which this deployment may have left a process beside `web`. */
export function besideHosts({ tasks, deployment }: DeploymentRecord): string[] {
  if (deployment.beside === undefined) return [];
  const mayHaveStarted = ({ beside }: HostTask): boolean => (deployment.collision ? beside !== undefined : !!beside);
  const own = tasks.filter((task) => mayHaveStarted(task) && task.phase !== 'skipped' && !task.failure?.postponed);
  return [...new Set([...own.map(({ nodeId }) => nodeId), ...(deployment.untouched ?? [])])];
}

/** Whether the deployment waits for an operator or for its canary. */
export function isPaused({ requested, options, canaryPassed, revertBegun, tasks }: DeploymentRecord): boolean {
  const hasCanary = options.canary && !canaryPassed && !revertBegun;
  return requested === 'pause' || (hasCanary && tasks.some(({ phase }) => phase === 'committed'));
}

/** Whether the canary share has begun, and has not passed. */
export const isSharing = ({
  deployment,
  canaryPassed,
}: Pick<DeploymentRecord, 'deployment' | 'canaryPassed'>): boolean =>
  deployment.canaryShare !== undefined && deployment.beside?.healthyAfterMs !== undefined && !canaryPassed;

/** Whether the committed hosts are reverted if the deployment stops. */
export const revertsOnStop = ({ requested, options }: DeploymentRecord): boolean =>
  requested === 'revert' || (options.onFailure === 'revert' && requested !== 'abort');

/** Whether a revert is decided, or has begun. */
export const willRevert = (record: DeploymentRecord): boolean =>
  record.revertBegun || record.requested === 'revert' || (record.state === 'stopping' && revertsOnStop(record));

/** Returns the revision of the secrets that a task installs, or undefined if it keeps those of the host. */
export function secretsOf(record: DeploymentRecord, task: HostTask): string | undefined {
  const { secrets } = record.deployment;
  return retires(task) ? undefined : secrets?.[task.direction === 'forward' ? 'revision' : 'before'];
}

export function matchesSecrets(record: DeploymentRecord, task: HostTask, revision = ''): boolean {
  return (secretsOf(record, task) ?? revision) === revision;
}

/** Whether the latest start had the task's release and secrets. */
export function runsTarget(record: DeploymentRecord, task: HostTask, { release, secrets }: InstanceReport): boolean {
  return release.buildHash === task.to && matchesSecrets(record, task, secrets?.running);
}

export const isDone = ({ phase }: HostTask): boolean => phase === 'committed' || phase === 'skipped';

/** Whether a task changes something that a revert restores. */
export function isRevertible({ deployment: { secrets } }: DeploymentRecord, { from, to }: HostTask): boolean {
  return from?.buildHash !== to || secrets?.revision !== secrets?.before;
}

/** Whether the changed hosts can be reverted after a failure or on request. */
export const allowsRevert = (action: Deployment['action']): boolean =>
  action === 'deploy' || action === 'rollback' || action === 'secrets';

export const retires = ({ to }: HostTask): boolean => to === emptyRelease;

/** Whether the instance serves after the task. */
export function shouldServe(record: DeploymentRecord, task: HostTask): boolean {
  return !retires(task) && record.deployment.action !== 'stop';
}

/** Whether members stop only while the others have a quorum. A first release that fails stops everywhere. */
export const isGated = ({ deployment, revertBegun }: DeploymentRecord): boolean =>
  deployment.quorum !== undefined && !(deployment.isFirst && revertBegun);

/** Whether the task's member must be caught up before its commit. */
export const mustCatchUp = (record: DeploymentRecord, task: HostTask): boolean =>
  record.deployment.quorum?.releases?.includes(task.to) === true;

/** `catchUpMs` is the time that a healthy member has to catch up. Default 0. */
type TaskTiming = ReleaseTiming & { catchUpMs?: number };

/** Returns the times of the task's release. Either release may have to stop, so the longer `stop` counts. */
export function timingOf(record: DeploymentRecord, task: HostTask): TaskTiming {
  const { settings = defaultTiming, timingBefore = defaultTiming } = record.deployment;
  const { readyMs, soakMs } = task.direction === 'forward' ? settings : timingBefore;
  return {
    readyMs,
    soakMs: shouldServe(record, task) ? soakMs : 0,
    stopMs: Math.max(settings.stopMs, timingBefore.stopMs),
    ...(mustCatchUp(record, task) && { catchUpMs: readyMs }),
  };
}

/** Returns the deadlines of a trial. The host counts `ready` from the end of the old process. */
export function limitsOf({
  readyMs,
  soakMs,
  stopMs,
  catchUpMs = 0,
}: TaskTiming): Pick<UpdateOptions, 'healthTimeoutMs' | 'stabilizeTimeoutMs' | 'trialMs'> {
  const stabilizeTimeoutMs = catchUpMs + soakMs + takeOverMs;
  return {
    healthTimeoutMs: readyMs,
    stabilizeTimeoutMs,
    trialMs: stopMs + readyMs + stabilizeTimeoutMs + commitMarginMs,
  };
}

/** Returns the command that repeats this deployment, in backticks. */
export function commandOf(record: DeploymentRecord): string {
  const { action, process } = record.deployment;
  if (action === 'deploy') return deployCommand(record.service);
  if (action === 'secrets') return 'your `claudecluster secrets` command';
  if (process !== undefined) return `\`claudecluster restart ${record.service} --process ${process}\``;
  const release = action === 'rollback' ? ` ${record.target.buildHash.slice(0, 12)}` : '';
  return `\`claudecluster ${action === 'remove' ? 'services remove' : action} ${record.service}${release}\``;
}

export function checkLogAdvice(record: DeploymentRecord, nodeId: string): string {
  return adviseOnLog({ service: record.service, nodeId, command: commandOf(record) });
}

/** Names the releases of a deployment by the versions that its plan showed. Updates keep their hashes. */
export function releaseNamesOf({
  deployment,
  target,
  tasks,
}: Rollout & Partial<Pick<DeploymentRecord, 'deployment'>>): NameRelease {
  if (deployment === undefined) return shortHash;
  return (hash) => {
    const releases = [target, ...tasks.flatMap(({ from }) => from ?? [])];
    const { version = '', buildHash } = releases.find((one) => one.buildHash.startsWith(hash)) ?? {};
    if (version === '' || buildHash === emptyRelease) return shortHash(hash);
    const isAmbiguous = releases.some((one) => one.version === version && one.buildHash !== buildHash);
    return isAmbiguous ? `${version} (${shortHash(hash)})` : version;
  };
}

/** Lists names in a message that stays short in a large cluster. */
export function nameSome(names: string[], max = 10): string {
  return names.slice(0, max).join(', ') + (names.length > max ? ` and ${names.length - max} more` : '');
}

/** An instance that is only stopped manually still needs claudecluster's stop, which outlasts a reboot. */
export const staysStopped = ({ state, startsAtBoot }: InstanceReport): boolean =>
  state === 'stopped' && startsAtBoot !== true;

/** Whether the host has reported that the task's release failed there, and has its old one. */
export const isBackOnOldRelease = ({ phase, failure }: HostTask): boolean =>
  phase === 'rolled-back' || failure?.beside === true;

type Unsuccessful = Pick<DeploymentRecord, 'tasks' | 'revertBegun' | 'failure'>;

/** Whether an abort leaves the task's host on the new release. */
export function keepsTarget(record: Unsuccessful, { phase, direction }: HostTask): boolean {
  if (direction === 'forward') return phase === 'committed' && !record.revertBegun && record.failure !== null;
  return (
    phase !== 'committed' && record.tasks.some((one) => one.direction === 'back' && one.failure?.kind === 'operator')
  );
}

/** The same, or its rollback is impossible or not confirmed. */
export function mayKeepTarget(record: Unsuccessful, task: HostTask): boolean {
  const { phase, direction, failure } = task;
  if (failure?.kept || failure?.phase === 'rolling-back') return true;
  return direction === 'back' ? phase !== 'committed' : keepsTarget(record, task);
}
