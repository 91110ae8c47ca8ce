/**
 * The planner's rules for a deployment that overlaps (design/traffic.md). Pure.
 * `web` starts beside the old process on all hosts, and must be healthy everywhere. Then one host switches its traffic
 * and soaks, and the others follow together. At the end, plan-old-processes.ts stops those that do not serve.
 * In an urgent rollback, all hosts that respond switch together.
 * The hosts' reports say what runs beside, so starts and stops are not recorded, and any leader can repeat them.
 */

import type { BesideStep } from '../../ports/deployment.ts';
import { busyNodes, findNode } from '../../rollout/observation.ts';
import { failedStep, failureOf } from '../../rollout/plan.ts';
import { type AnyStep, isOpen } from '../../rollout/record.ts';
import { waitFor } from '../../rollout/waits.ts';
import { describePorts } from '../../services/further-ports.ts';
import type { BesideReport, InstanceReport } from '../../services/messages.ts';
import {
  type DeploymentRecord,
  type DeploymentStep,
  type Host,
  type HostTask,
  hostResponds,
  isDown,
  observedWeb,
  type ServiceObservation,
} from '../model/record.ts';
import {
  besideStepKinds,
  checkLogAdvice,
  isDue,
  isPaused,
  isTargetBeside,
  lackedPortsOf,
  startsBeside,
  timingOf,
  willRevert,
} from '../model/task-rules.ts';
import { failureOfRollback } from './blame.ts';
import { giveUp, hasCommitted } from './host-trial.ts';
import { hostOf, planHost, planUnreachable } from './plan-host.ts';
import { innerServerMs, mayHaveCollided, planCollision } from './plan-port-collision.ts';
import { smokeLimitMs, smokeOf } from './plan-smoke.ts';
import { waitReason } from './waits.ts';

export const isBesideStep = (step: AnyStep): step is BesideStep => besideStepKinds.includes(step.kind);

export const isAction = ({ kind }: DeploymentStep): boolean => kind !== 'await';

/** Returns the process to which the host can switch now. */
export function healthyBeside(
  record: DeploymentRecord,
  task: HostTask,
  report?: InstanceReport,
): BesideReport | undefined {
  if (report === undefined || lackedPortsOf(task, report).length > 0) return undefined;
  const { beside } = report;
  return beside?.state === 'healthy' && !beside.ending && isTargetBeside(record, task, report) ? beside : undefined;
}

/** Plans a host in flight. It differs from `planHost` only in a deployment that overlaps. */
export function planOverlappingHost(
  observation: ServiceObservation,
  record: DeploymentRecord,
  task: HostTask,
): DeploymentStep {
  const step = planHost(observation, record, task);
  const host = record.deployment.overlap ? hostOf(observation, record, task) : null;
  if (host === null) return step;
  if (step.kind === 'activate') {
    const moving = waitForSingletons(host);
    if (moving !== null || !startsBeside(record, task)) return moving ?? step;
    if (task.direction === 'forward' && willRevert(record)) return moveBack(host);
    return planBeside(host) ?? { ...step, beside: host.report.beside?.incarnation ?? '' };
  }
  const isOnTrial = task.phase !== 'rolling-back' && host.report.trial?.updateId === record.id;
  const isDoomed = isOnTrial && task.direction === 'forward' && willRevert(record) && !hasCommitted(host);
  return isDoomed && step.kind !== 'rollback' ? moveBack(host) : step;
}

/** A revert is coming, so a soak would only keep the traffic on the release for longer. */
function moveBack(host: Host): DeploymentStep {
  const { failure } = host.record;
  return failure === null || failure.kind === 'operator'
    ? giveUp(host, 'operator', 'an operator requested a revert')
    : giveUp(host, 'unknown', `the deployment stopped at ${failure.nodeId}`);
}

/** A host on trial gives up no singleton, so none switches while another one waits for a singleton to stop. */
function waitForSingletons({ observation, record, task }: Host): DeploymentStep | null {
  const mayMove = record.deployment.assigns && task.direction === 'forward' && task.phase === 'draining';
  if (!mayMove || !observation.underWay?.some(({ kind }) => kind === 'drain')) return null;
  return waitFor(observation, 'answer', null, waitReason('response'), 'in progress', 0);
}

/** Brings the task's release up beside the process that serves. Returns null while it is healthy there. */
function planBeside(host: Host): DeploymentStep | null {
  const { observation, record, task, report, timer } = host;
  const { nodeId, address } = task;
  const { beside, lastBeside, trial } = report;
  const wait = (seen: string): DeploymentStep =>
    waitFor(observation, 'beside', nodeId, waitReason('beside', task.to.slice(0, 12)), seen, 0);
  if (lastBeside?.updateId === record.id && lastBeside.release === task.to) {
    // As after a rollback, the release is blamed only once the host has hashed its copy.
    if (lastBeside.verifying && timer('beside-hash') < record.options.stageTimeoutMs)
      return wait(`it failed on ${nodeId}, which hashes its copy`);
    if (mayHaveCollided(host, lastBeside)) return planCollision(host);
    return failedStep({ ...failureOfRollback(host, lastBeside), beside: true });
  }
  if (healthyBeside(record, task, report)) return null;
  if (timer('beside-ports') >= innerServerMs) return planCollision(host);

  const { readyMs, stopMs } = timingOf(record, task);
  const limitMs = record.options.gateTimeoutMs + stopMs;
  const fail = (seen: string): DeploymentStep =>
    failedStep(failureOf(task, 'activate', seen, `${record.service} to start`, checkLogAdvice(record, nodeId)));
  const isFailing = timer('first:failBeside') > 0;
  if (beside !== undefined && isTargetBeside(record, task, report) && (isFailing || !beside.ending)) {
    const hasCrashed = beside.crashes >= record.options.bootsMax;
    const isInTime = timer('beside') < readyMs + smokeLimitMs(host) && timer('beside-slot') < limitMs + readyMs;
    const mayPass = smokeOf(host)?.state !== 'failed' && isInTime;
    const reason =
      beside.state === 'healthy'
        ? `the old process holds ${describePorts(lackedPortsOf(task, report))}, and the new one has opened none in its place`
        : beside.reason;
    if (!hasCrashed && !isFailing && mayPass) return wait(`${nodeId}: ${reason}`);
    if (timer('first:failBeside') >= limitMs) return fail(`failed to start, and did not stop (${beside.reason})`);
    if (!isDue(timer('last:failBeside'))) return wait(`it failed on ${nodeId}, and stops`);
    return { kind: 'failBeside', nodeId, address, cause: hasCrashed ? 'boots' : 'healthy-deadline' };
  }
  if (isFailing) return fail('failed to start, and the host has no record of the cause');
  if (timer('first:startBeside') >= limitMs) return fail(`${nodeId} did not start it beside the old process`);
  if (!isDue(timer('last:startBeside'))) return wait(`${nodeId}: not started yet`);
  // The host keeps a process that has the release and has not failed. In a revert, that one may be finishing its requests.
  const fresh = record.deployment.action === 'restart' || (beside?.ending === true && task.direction === 'forward');
  return { kind: 'startBeside', nodeId, address, ...(fresh && { fresh }), ...(trial && { endsTrial: trial.updateId }) };
}

/** Returns what each of these hosts needs before it can switch, and null for one that is ready. An action ends the list. */
export function planWaiting(
  observation: ServiceObservation,
  record: DeploymentRecord,
  tasks: HostTask[],
): (DeploymentStep | null)[] {
  const busy = busyNodes(observation);
  const reason = waitReason('beside', (tasks[0]?.to ?? '').slice(0, 12));
  const starting = waitFor(observation, 'beside', null, reason, 'starting', 0);
  const steps: (DeploymentStep | null)[] = [];
  for (const task of tasks) {
    const host = task.phase === 'pending' || busy.has(task.nodeId) ? null : hostOf(observation, record, task);
    const responds = hostResponds(findNode(observation, task.nodeId));
    const step = host ? planBeside(host) : responds ? starting : planUnreachable(observation, record, task);
    steps.push(step);
    if (step !== null && isAction(step)) break;
  }
  return steps;
}

export const waitingTasks = (record: DeploymentRecord): HostTask[] =>
  record.tasks.filter((task) => isOpen(task) && startsBeside(record, task));

/**
 * Plans while no host is in flight. Returns the next host to switch, a step that prepares one, or null if all remaining
 * hosts change in place.
 */
export function planFirstSwitch(
  observation: ServiceObservation,
  record: DeploymentRecord,
): { next: HostTask } | DeploymentStep | null {
  const tasks = waitingTasks(record);
  if (tasks.length === 0) return null;
  const { beside } = record.deployment;
  if (beside === undefined && !record.revertBegun) return { kind: 'overlap' };
  const steps = planWaiting(observation, record, tasks);
  const needed = steps.filter((step) => step !== null);
  const action = needed.find(isAction);
  if (action !== undefined) return action;

  const ready = tasks.filter((_, at) => steps[at] === null);
  const next = ready.find(({ nodeId }) => isDown(observedWeb(findNode(observation, nodeId)))) ?? ready[0];
  if (next !== undefined && (record.revertBegun || beside?.healthyAfterMs !== undefined)) return { next };
  // The wait for a silent host has a limit, so it says more. An urgent rollback needs only the hosts that respond.
  const silent = needed.find((step) => step.kind === 'await' && step.key !== 'beside');
  const starting = needed.find((step) => step.kind === 'await' && step.key === 'beside');
  const wait = record.deployment.urgent && next !== undefined ? starting : (silent ?? starting);
  if (wait?.kind === 'await' && wait.key === 'beside') return { ...wait, waiting: { ...wait.waiting, nodeId: null } };
  const times = ready.map(({ nodeId }) => findNode(observation, nodeId)?.instance?.beside?.forMs ?? 0);
  return wait ?? { kind: 'overlap', healthyAfterMs: Math.round(Math.max(...times)) };
}

/** Plans while `active` are in flight. Returns a further host that may join them, a step that prepares one, or null. */
export function planNextSwitch(
  observation: ServiceObservation,
  record: DeploymentRecord,
  active: HostTask[],
): { next: HostTask } | DeploymentStep | null {
  const { revertBegun, deployment, options } = record;
  const hasCommit = record.tasks.some(({ phase }) => phase === 'committed');
  const hasBegun = hasCommit || deployment.beside?.healthyAfterMs !== undefined;
  if (!revertBegun && (!hasBegun || isPaused(record))) return null;
  const busy = busyNodes(observation);
  const idle = record.tasks.filter(({ nodeId, phase }) => phase === 'staged' && !busy.has(nodeId));
  const hasRoom = revertBegun || (active.length < options.maxUnavailableWorkers && (hasCommit || deployment.urgent));
  for (const task of idle) {
    const host = startsBeside(record, task) ? hostOf(observation, record, task) : null;
    if (host === null) continue;
    const step = planBeside(host);
    if (step === null && hasRoom) return { next: task };
    // A collision changes the remaining hosts, which must wait until none is in flight.
    if (step !== null && isAction(step) && step.kind !== 'overlap') return step;
  }
  // A host without `web` may have other processes, so one of those proves the release for the rest.
  const isProven = record.tasks.some((task) => task.phase === 'committed' && !startsBeside(record, task));
  const mayJoin = revertBegun || deployment.urgent || isProven || active.every((task) => startsBeside(record, task));
  const next = hasRoom && mayJoin ? idle.find((task) => interruptsNoWeb(observation, record, task)) : undefined;
  return next === undefined ? null : { next };
}

/** Whether the task changes its host in place, and may still run together with others. */
function interruptsNoWeb(observation: ServiceObservation, record: DeploymentRecord, task: HostTask): boolean {
  const node = findNode(observation, task.nodeId);
  const web = observedWeb(node);
  return (
    task.beside !== undefined &&
    !startsBeside(record, task) &&
    hostResponds(node) &&
    (web === 'absent' || web === 'stopped')
  );
}
