/**
 * Without a quorum no member can catch up alone, so all members that are down change together. Pure.
 * They take their host holds in order of name, and the first one starts only when all are held. A hold is renewed only
 * while all earlier ones are held, so two services never wait for each other.
 */

import { busyNodes, findNode, waited } from '../../rollout/observation.ts';
import { failedStep, failureOf } from '../../rollout/plan.ts';
import { isOpen, nodeOf } from '../../rollout/record.ts';
import { waitFor } from '../../rollout/waits.ts';
import { isAtMoment } from '../4-plan/plan-one-way.ts';
import { drainStep } from '../4-plan/plan-rotation.ts';
import { waitReason } from '../4-plan/waits.ts';
import type { DeploymentRecord, DeploymentStep, HostTask, ServiceObservation } from '../model/record.ts';
import { commandOf, isDue, retires } from '../model/task-rules.ts';
import { readHostTimer } from '../model/timers.ts';
import { findMember, type Member, membersInOutage, preventQuorum } from './members.ts';

/** An unused hold expires after 30 s, ms. */
const renewMs = 10_000;
/** An incomplete group keeps its hosts from all other deployments, so it waits no longer than this, ms. */
const groupMs = 600_000;

/** Whether the task has changed its host, and has not ended. */
export const hasBegun = ({ phase }: HostTask): boolean =>
  phase === 'activating' || phase === 'trial' || phase === 'rolling-back';

/** Returns the tasks that start together, by name. Once one has begun, no further member gets the untried release. */
function groupOf(observation: ServiceObservation, record: DeploymentRecord): HostTask[] {
  const { members, underWay = [] } = observation;
  if (members === undefined || record.tasks.some(hasBegun) || underWay.some(({ kind }) => kind === 'activate'))
    return [];
  const group = membersInOutage(members, record.deployment.quorum?.acceptDowntime === true).flatMap(({ nodeId }) =>
    record.tasks.filter((task) => task.nodeId === nodeId && ['staged', 'draining'].includes(task.phase)),
  );
  // A member that has gone down since the first hold must not pass a one-way moment without its approval.
  // That hold may belong to a member outside the group.
  const holdsAny = record.tasks.some(({ phase }) => phase === 'draining');
  return holdsAny && isAtMoment(observation, record, group) ? group.filter((task) => !isOpen(task)) : group;
}

/** Returns the tasks that begin if `next` does. */
export function startsNext(observation: ServiceObservation, record: DeploymentRecord, next: HostTask): HostTask[] {
  const group = groupOf(observation, record);
  return group.includes(next) ? group : [next];
}

/** Whether the step takes a hold of the group, and neither drains nor stops a member. */
export function onlyHoldsGroup(
  observation: ServiceObservation,
  record: DeploymentRecord,
  step: DeploymentStep,
): boolean {
  if (step.kind !== 'drain' || step.drainMs !== undefined) return false;
  return groupOf(observation, record).some(({ nodeId }) => nodeId === step.nodeId);
}

const isHeld = (observation: ServiceObservation, record: DeploymentRecord, { nodeId, phase }: HostTask): boolean =>
  phase === 'draining' && findNode(observation, nodeId)?.instance?.heldBy?.updateId === record.id;

/** Returns the step that takes the next hold of the group, or null. */
export function joinGroup(observation: ServiceObservation, record: DeploymentRecord): DeploymentStep | null {
  if (busyNodes(observation).size > 0) return null;
  const next = groupOf(observation, record).find((task) => !isHeld(observation, record, task));
  return next !== undefined && isOpen(next) ? drainStep(observation, record, next) : null;
}

/** Returns what a held member does instead of `step` while the group is incomplete, or null. */
export function waitForGroup(
  observation: ServiceObservation,
  record: DeploymentRecord,
  task: HostTask,
  step: DeploymentStep,
): DeploymentStep | null {
  const { nodeId } = task;
  if (task.phase !== 'draining') return null;
  const key = `host-hold:${nodeId}`;
  const waitOn = (other: string): DeploymentStep =>
    waitFor(observation, key, nodeId, waitReason('member-holds', record.service), `next: ${other}`, groupMs);
  // A host that is running a command has not been asked, so the group is not known.
  const taking = observation.underWay?.find((one) => one.kind === 'drain');
  if (taking !== undefined) return waitOn(nodeOf(taking) ?? '');
  const group = groupOf(observation, record);
  const missing = group.includes(task) ? group.find((one) => !isHeld(observation, record, one)) : undefined;
  if (missing === undefined || missing === task) return null;
  if (waited(observation, `host-hold:${missing.nodeId}`) >= groupMs) {
    const holder = findNode(observation, missing.nodeId)?.instance?.heldBy?.service ?? 'another service';
    const next = `wait until ${holder} has finished its change, then run ${commandOf(record)} again`;
    const wanted = 'the host holds of all members that are down';
    return failedStep(failureOf(task, 'quorum', `${missing.nodeId} is still busy with ${holder}`, wanted, next));
  }
  const lastMs = readHostTimer(observation, 'last:drain', nodeId);
  const renews = nodeId < missing.nodeId && step.kind === 'activate' && isDue(lastMs, renewMs);
  return renews ? drainStep(observation, record, task) : waitOn(missing.nodeId);
}

/** Whether only the next health checks can tell an outage from a broken `status` command. */
const awaitsHealthChecks = (members: Member[]): boolean =>
  members.length > 1 &&
  preventQuorum(members, ['unknown']) &&
  members.every(({ state }) => state !== 'up') &&
  members.some(({ mayBeFailing }) => mayBeFailing);

/** Whether the member could not catch up without others that may soon turn out to be down too. */
export function holdsUpOutage(members: Member[], record: DeploymentRecord, task: HostTask): boolean {
  if (record.deployment.quorum?.acceptDowntime) return !hasBegun(task) && awaitsHealthChecks(members);
  if (!isOpen(task) || findMember(members, task.nodeId)?.state !== 'down') return false;
  if (awaitsHealthChecks(members)) return true;
  const changes = ({ nodeId }: Member): boolean =>
    record.tasks.some((one) => one.nodeId === nodeId && isOpen(one) && !retires(one));
  return preventQuorum(members, ['failing']) && members.some((one) => one.state === 'failing' && changes(one));
}
