/**
 * The rules of a deployment around the moment of a one-way release. Pure.
 * It pauses between hosts, so it holds none. After the approval, the step 'floor' writes the floor to the record, to the
 * definition and to the hosts, in this order. Only then does the step run that older versions cannot follow.
 */

import { ClusterError } from '../../errors.ts';
import type { Deployment, FloorStep } from '../../ports/deployment.ts';
import type { OneWay } from '../../ports/quorum.ts';
import { withoutEvents } from '../../rollout/change.ts';
import { busyNodes, findNode, waited } from '../../rollout/observation.ts';
import { failureOf } from '../../rollout/plan.ts';
import { type EventDraft, type FailureKind, isOpen, type Rollout } from '../../rollout/record.ts';
import type { Change } from '../../rollout/strategy.ts';
import { waitFor } from '../../rollout/waits.ts';
import { approveCommand, fixAdvice, isBelowFloor, momentOf } from '../2-preflight/one-way.ts';
import {
  type DeploymentRecord,
  type DeploymentStep,
  type HostTask,
  hostResponds,
  type ServiceObservation,
} from '../model/record.ts';
import { isDone, nameSome, retires } from '../model/task-rules.ts';
import { waitCode, waitReason } from './waits.ts';

/** An online host that does not respond delays the step for this long. It gets the floor when it returns, ms. */
const patienceMs = 20_000;

/** The steps that run the release, or lead to that without another pause. */
const startingSteps: readonly DeploymentStep['kind'][] = ['drain', 'job', 'overlap', 'startBeside'];

/** Whether the floor must be in place before these hosts begin. */
export function isAtMoment(observation: ServiceObservation, record: DeploymentRecord, tasks: HostTask[]): boolean {
  const { oneWay, overlap } = record.deployment;
  if (oneWay === undefined || oneWay.passed || record.revertBegun) return false;
  if (oneWay.at !== 'last-member' || overlap) return true;
  // The record may not show yet that a busy host has begun.
  const begun = new Set([...busyNodes(observation), ...tasks.map(({ nodeId }) => nodeId)]);
  return !record.tasks.some(
    (task) =>
      isOpen(task) &&
      !retires(task) &&
      !begun.has(task.nodeId) &&
      isBelowFloor(task.from, oneWay.below) &&
      hostResponds(findNode(observation, task.nodeId)),
  );
}

/**
 * Puts the approval and the floor before the step that begins these hosts. Call it only while no host is in flight.
 * @param plan is not called during the pause, so that none of its time limits runs
 */
export function planOneWay(
  observation: ServiceObservation,
  record: DeploymentRecord,
  tasks: HostTask[],
  plan: () => DeploymentStep,
): DeploymentStep {
  const { oneWay, jobsDue, overlap } = record.deployment;
  const [first] = tasks;
  if (oneWay === undefined || first === undefined || !isAtMoment(observation, record, tasks)) return plan();
  if (oneWay.approvedBy === undefined)
    return waitForApproval(observation, record, oneWay, momentOf(oneWay, jobsDue, overlap));
  const step = plan();
  return startingSteps.includes(step.kind) ? planFloor(observation, record, oneWay, first) : step;
}

/** The moment may not have come, for example if the last host has failed. No upgrade is committed without its floor. */
export function planFloorAtEnd(observation: ServiceObservation, record: DeploymentRecord): DeploymentStep | null {
  const { oneWay } = record.deployment;
  const last = record.tasks.at(-1);
  if (oneWay === undefined || oneWay.passed || last === undefined) return null;
  if (record.requested === 'pause')
    return waitFor(observation, 'pause', null, waitReason('operator'), 'paused before the end', 0);
  if (record.requested !== null) return stopWith(last, 'operator', 'stopped by an operator', 'deploy it again');
  return oneWay.approvedBy === undefined
    ? waitForApproval(observation, record, oneWay, 'the end')
    : planFloor(observation, record, oneWay, last);
}

function waitForApproval(
  observation: ServiceObservation,
  { service }: DeploymentRecord,
  { below }: OneWay,
  moment: string,
): DeploymentStep {
  const seen = `paused before ${moment}, after which no version below ${below} starts. Continue with: ${approveCommand(service)}`;
  return waitFor(observation, 'approval', null, waitReason('approval'), seen, 0);
}

function planFloor(
  observation: ServiceObservation,
  record: DeploymentRecord,
  { below }: OneWay,
  task: HostTask,
): DeploymentStep {
  const triedMs = waited(observation, 'first:floor:');
  if (triedMs < record.options.gateTimeoutMs) return { kind: 'floor', below, patient: triedMs < patienceMs };
  const seen = `the minimum version was not recorded (${record.waiting?.seen ?? 'a host refused it'})`;
  return stopWith(task, 'unknown', seen, 'check the disk of that host');
}

function stopWith(task: HostTask, kind: FailureKind, seen: string, next: string): DeploymentStep {
  const failure = failureOf(task, kind, seen, 'every host to record the minimum version', next);
  return { kind: 'finish', outcome: 'failed', operatorMust: null, failure };
}

/** Whether a revert would have to start a version below the floor. */
export const crossesFloor = ({ tasks, deployment }: Pick<DeploymentRecord, 'tasks' | 'deployment'>): boolean =>
  tasks.some(({ from, to }) => from?.buildHash !== to && isBelowFloor(from, deployment.floor));

/** From this write on, nothing reverts the deployment. A request to stop that came first wins. */
export function beforeFloor(record: DeploymentRecord, { below }: FloorStep): DeploymentRecord {
  if (record.requested !== null) return record;
  const next = { ...record, deployment: { ...record.deployment, floor: below } };
  return crossesFloor(next) ? { ...next, options: { ...next.options, onFailure: 'abort' } } : next;
}

export function afterFloor(record: DeploymentRecord, { below }: FloorStep): Change<DeploymentRecord> {
  const { oneWay, floor } = record.deployment;
  if (oneWay === undefined || floor !== below) return withoutEvents(record);
  const text = `the hosts have recorded the minimum version ${below}`;
  const deployment = { ...record.deployment, oneWay: { ...oneWay, passed: true } } as const;
  return { record: { ...record, deployment }, events: [{ kind: 'step', nodeId: null, text }], quarantine: null };
}

/** A deployment that stops past the floor leaves its hosts as they are, so it tells the operator. */
export function withFloorAdvice(record: DeploymentRecord, step: DeploymentStep): DeploymentStep {
  const { floor } = record.deployment;
  if (step.kind !== 'finish' || step.outcome === 'committed' || floor === undefined || !crossesFloor(record))
    return step;
  const hosts = new Map<string, string[]>();
  for (const task of record.tasks) {
    const { nodeId, from, failure } = task;
    const isUnknown = task.phase === 'failed' && ['activating', 'trial', 'rolling-back'].includes(failure?.phase ?? '');
    let has = isBelowFloor(from, floor) ? `${from?.version}, which does not start again` : from?.version || 'nothing';
    if (isDone(task) || failure?.kept) has = retires(task) ? 'nothing' : record.target.version;
    else if (isUnknown) has = 'an unknown release';
    hosts.getOrInsert(has, []).push(nodeId);
  }
  const states = [...hosts].map(([has, names]) => `${nameSome(names)} ${names.length === 1 ? 'has' : 'have'} ${has}`);
  const { blocked } = record.deployment;
  // A new release does not help against a cause outside the release, such as a damaged copy.
  const remedy = !blocked && record.failure?.excused ? record.failure.next : undefined;
  const next = step.operatorMust ?? remedy ?? fixAdvice(record.service, floor, blocked);
  const operatorMust = `the minimum version is ${floor}, so nothing was reverted: ${states.join('; ')}. Next: ${next}`;
  return { ...step, operatorMust };
}

export const awaitsApproval = ({ waiting }: Pick<DeploymentRecord, 'waiting'>): boolean =>
  waiting != null && waitCode(waiting) === 'approval';

/** What a user must do before the deployment continues. A canary with a duration continues by itself. */
export function awaitedAction(record: Pick<DeploymentRecord, 'waiting'>): 'approval' | 'resume' | null {
  const { waiting } = record;
  if (!waiting || waiting.atMostMs > 0) return null;
  if (awaitsApproval(record)) return 'approval';
  return waitCode(waiting) === 'operator' ? 'resume' : null;
}

/** Throws ClusterError 'refused' unless the deployment has paused for an approval. */
export function checkApprovable(record: Rollout & { deployment?: Deployment }): OneWay {
  const { id, service, deployment, requested } = record;
  if (deployment?.oneWay !== undefined && awaitsApproval(record) && requested === null) return deployment.oneWay;
  const early = requested === null ? 'it has not reached that point' : `an operator has asked to ${requested} it`;
  throw new ClusterError('refused', `${id} does not wait for an approval`, {
    seen: deployment?.oneWay === undefined ? 'it is not a one-way upgrade' : early,
    next: `\`claudecluster deployments watch ${service}\``,
  });
}

/** Repeating it has no effect. */
export function recordApproval(record: DeploymentRecord, by: string): Change<DeploymentRecord> {
  if (record.deployment.oneWay?.approvedBy !== undefined) return withoutEvents(record);
  const deployment = { ...record.deployment, oneWay: { ...checkApprovable(record), approvedBy: by } };
  const event: EventDraft = { kind: 'step', nodeId: null, text: `${by} approved the one-way upgrade` };
  return { record: { ...record, waiting: null, deployment }, events: [event], quarantine: null };
}
