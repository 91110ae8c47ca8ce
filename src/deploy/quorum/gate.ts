/**
 * The planner's rules before a member stops: whose turn it is, the gate, and the hand-over (design/rollouts.md). Pure.
 * They keep no state beyond the record, so the next leader of the cluster continues at any step.
 */

import { busyNodes, findNode, waited } from '../../rollout/observation.ts';
import { failedStep, failureOf } from '../../rollout/plan.ts';
import { chooseSuccessor, turns } from '../../rollout/quorum.ts';
import { isOpen, type Wait } from '../../rollout/record.ts';
import { waitFor } from '../../rollout/waits.ts';
import { waitReason } from '../4-plan/waits.ts';
import {
  type DeploymentRecord,
  type DeploymentStep,
  type HostTask,
  hostResponds,
  type ServiceObservation,
} from '../model/record.ts';
import { commandOf, isGated, operationOf, retires } from '../model/task-rules.ts';
import { findMember, type Member, objectionTo, turnOf } from './members.ts';
import { hasBegun, holdsUpOutage, waitForGroup } from './together.ts';

/** The key of the wait that makes ask.ts add `members` to the observation. */
export const asksMembers = 'members';
/** How long another member has to take over after a `stepDown` that succeeded, and after one that failed, ms. */
const takeOverMs = { succeeded: 30_000, failed: 3_000 };

export const waitForMembers = (observation: ServiceObservation): Wait =>
  waitFor(observation, asksMembers, null, waitReason('response'), 'asking the members', 0);

/** Returns why the task must not stop its member now, or null. Starting a member stops nothing. */
function objectionToTask(members: Member[], record: DeploymentRecord, task: HostTask): string | null {
  if (record.deployment.quorum?.acceptDowntime || operationOf(record, task) === 'start') return null;
  return objectionTo(members, task.nodeId);
}

/** Chooses among the open tasks by the current roles. Returns undefined if the usual order applies. */
export function nextMember(observation: ServiceObservation, record: DeploymentRecord): HostTask | undefined {
  const { members } = observation;
  if (members === undefined) return undefined;
  const turn = (task: HostTask): number => turnOf(findMember(members, task.nodeId));
  const ready = record.tasks
    .filter((task) => isOpen(task) && !retires(task) && hostResponds(findNode(observation, task.nodeId)))
    .sort((one, two) => turn(one) - turn(two) || (one.nodeId < two.nodeId ? -1 : 1));
  // Another follower may overtake one that has to wait, but the service's leader may not.
  return ready.find((task) => turn(task) < turns.leader && objectionToTask(members, record, task) === null) ?? ready[0];
}

/** Returns `step`, unless it drains or stops a member and something else must happen first. */
export function passGate(
  observation: ServiceObservation,
  record: DeploymentRecord,
  task: HostTask,
  step: DeploymentStep,
): DeploymentStep {
  if ((step.kind !== 'drain' && step.kind !== 'activate') || !isGated(record)) return step;
  const { members } = observation;
  if (members === undefined) return waitForMembers(observation);
  return (
    waitForGroup(observation, record, task, step) ??
    waitForSuccessor(observation, record, task, members) ??
    waitAtGate(observation, record, task, members) ??
    planStepDown(observation, record, task, members) ??
    step
  );
}

/** A member that has restarted or rolled back needs up to `ready` to return, and may run either release. */
const gateLimitOf = ({ options, deployment: { settings, timingBefore } }: DeploymentRecord): number =>
  Math.max(options.gateTimeoutMs, settings?.readyMs ?? 0, timingBefore?.readyMs ?? 0);

function waitAtGate(
  observation: ServiceObservation,
  record: DeploymentRecord,
  task: HostTask,
  members: Member[],
): DeploymentStep | null {
  const { nodeId } = task;
  const { service, options } = record;
  const key = `quorum:${nodeId}`;
  const [waitedMs, limitMs] = [waited(observation, key), gateLimitOf(record)];
  const wait = (seen: string): Wait =>
    waitFor(observation, key, nodeId, waitReason('member-quorum', service, nodeId), seen, limitMs);
  if (waitedMs < options.gateTimeoutMs && holdsUpOutage(members, record, task))
    return wait('no member is caught up; checking whether this is an election or an outage');
  const seen = objectionToTask(members, record, task) ?? waitsForOther(observation, record, task, members);
  if (seen === null) return null;
  if (waitedMs < limitMs) return wait(seen);
  const next = `check \`claudecluster services show ${service}\`, restore the member, then run ${commandOf(record)} again`;
  return failedStep(failureOf(task, 'quorum', seen, `${service} to keep its quorum without ${nodeId}`, next));
}

/** Members that were meant to change together may have recovered meanwhile. They then go one at a time. */
function waitsForOther(
  observation: ServiceObservation,
  record: DeploymentRecord,
  task: HostTask,
  members: Member[],
): string | null {
  if (findMember(members, task.nodeId)?.state !== 'up') return null;
  const busy = busyNodes(observation);
  // Activations that were lost are repeated in order of name.
  const follows = (one: HostTask): boolean =>
    task.phase === 'activating' && one.phase === 'activating' && one.nodeId > task.nodeId;
  const other = record.tasks.find((one) => one !== task && (busy.has(one.nodeId) || (hasBegun(one) && !follows(one))));
  return other === undefined ? null : `${other.nodeId} is being changed`;
}

/** A revert's task begins as a copy of the forward one, and has a hand-over of its own. */
export const handOverOf = ({ handOver, direction }: HostTask): HostTask['handOver'] =>
  handOver?.direction === direction ? handOver : undefined;

/** The wait is bounded, because a broken `stepDown` must not block its own fix. */
function waitForSuccessor(
  observation: ServiceObservation,
  record: DeploymentRecord,
  task: HostTask,
  members: Member[],
): DeploymentStep | null {
  const { nodeId, address } = task;
  const handOver = handOverOf(task);
  if (handOver === undefined || handOver.result !== undefined) return null;
  const { successor, problem } = handOver;
  const leader = members.find((one) => one.leads && one.nodeId !== nodeId);
  const ended = { kind: 'handedOver', nodeId, address } as const;
  if (leader !== undefined) return { ...ended, leader: leader.nodeId };
  const [key, limitMs] = [`hand-over:${nodeId}`, takeOverMs[problem === '' ? 'succeeded' : 'failed']];
  if (waited(observation, key) >= limitMs) return { ...ended, leader: null };
  const reason = waitReason('member-leader', record.service, nodeId);
  return waitFor(observation, key, nodeId, reason, problem || `${successor} does not lead yet`, limitMs);
}

function planStepDown(
  observation: ServiceObservation,
  record: DeploymentRecord,
  task: HostTask,
  members: Member[],
): DeploymentStep | null {
  const { nodeId, address } = task;
  const { stepDownIn = [], releases = [], release = '' } = record.deployment.quorum ?? {};
  const running = findNode(observation, nodeId)?.instance?.installed ?? task.from?.buildHash ?? '';
  const hasCommand = stepDownIn.includes(releases.includes(running) ? running : release);
  const leads = findMember(members, nodeId)?.leads === true && operationOf(record, task) !== 'start';
  if (!leads || !hasCommand || handOverOf(task) !== undefined) return null;
  const candidates = members.filter((one) => one.nodeId !== nodeId && one.problem === null);
  const waits = (other: string): boolean =>
    record.tasks.some((one) => one.nodeId === other && (isOpen(one) || one.phase === 'draining'));
  const successor = chooseSuccessor(candidates.map((one) => ({ nodeId: one.nodeId, isUpdated: !waits(one.nodeId) })));
  return successor === null ? null : { kind: 'stepDown', nodeId, address, successor };
}
