/** The planner's rules behind a load balancer: drain before a stop, settle before the next host, keep one in. Pure. */

import { busyNodes, findNode, waited } from '../../rollout/observation.ts';
import { inFlightPhases, isOpen } from '../../rollout/record.ts';
import { waitFor } from '../../rollout/waits.ts';
import {
  type DeploymentRecord,
  type DeploymentStep,
  type HostTask,
  hostResponds,
  type InstanceObservation,
  observedWeb,
  type ServiceObservation,
} from '../model/record.ts';
import { operationOf, rotationFor, shouldServe } from '../model/task-rules.ts';
import { waitReason } from './waits.ts';

/** The last host in rotation waits this long for another one that is starting, or whose daemon is away, ms. */
const reliefMs = 20_000;

/** A last resort is in rotation without being healthy, and the heartbeat of a silent host proves nothing. */
const serves = (node: InstanceObservation | undefined): boolean =>
  observedWeb(node) === 'healthy' && hostResponds(node) && (node?.instance?.rotation?.state ?? 'in') === 'in';

/** Returns the other nodes, without those that this deployment is changing. */
function othersOf(observation: ServiceObservation, record: DeploymentRecord, task: HostTask): InstanceObservation[] {
  const changing = busyNodes(observation).add(task.nodeId);
  for (const { nodeId, phase } of record.tasks) if (inFlightPhases.includes(phase)) changing.add(nodeId);
  return observation.nodes.filter(({ nodeId }) => !changing.has(nodeId));
}

/** Whether another host of the service does not respond. Its instance may well serve, because it needs no daemon. */
function hasSilentHost(record: DeploymentRecord, others: InstanceObservation[]): boolean {
  const withWeb = record.tasks.filter(({ webBefore, phase }) => webBefore !== 'absent' || phase === 'committed');
  const hosts = new Set([...withWeb.map(({ nodeId }) => nodeId), ...(record.deployment.serving ?? [])]);
  return others.some((node) => !hostResponds(node) && hosts.has(node.nodeId));
}

/** After a restart of the daemon or of the instance, requests can arrive before the first check has passed. */
function mayHaveRequests(node: InstanceObservation | undefined): boolean {
  if (observedWeb(node) !== 'starting') return observedWeb(node) === 'healthy';
  return (node?.instance?.rotation?.state ?? 'out') !== 'out';
}

/** Whether the task stops an instance to which a load balancer sends requests. */
function interrupts(observation: ServiceObservation, record: DeploymentRecord, task: HostTask): boolean {
  return (
    rotationFor(record, task) !== undefined &&
    observedWeb(findNode(observation, task.nodeId)) === 'healthy' &&
    operationOf(record, task) !== 'start'
  );
}

export function isLastInRotation(observation: ServiceObservation, record: DeploymentRecord, task: HostTask): boolean {
  return interrupts(observation, record, task) && !othersOf(observation, record, task).some(serves);
}

/** Whether the instance has to stay in rotation while it restarts, because all others are down. */
export function needsLastResort(observation: ServiceObservation, record: DeploymentRecord, task: HostTask): boolean {
  if (!shouldServe(record, task) || !isLastInRotation(observation, record, task)) return false;
  const others = observation.nodes.filter(({ nodeId }) => nodeId !== task.nodeId);
  if (others.some(serves) || hasSilentHost(record, others)) return false;
  return others.some((node) => (observedWeb(node) ?? 'absent') !== 'absent');
}

/** Returns how long the instance must be out of rotation before it stops, in ms. With 0 it is not drained. */
export function drainMsOf(observation: ServiceObservation, record: DeploymentRecord, task: HostTask): number {
  const node = findNode(observation, task.nodeId);
  const rotation = rotationFor(record, task);
  if (rotation === undefined || !mayHaveRequests(node) || operationOf(record, task) === 'start') return 0;
  const others = othersOf(observation, record, task);
  const hasBegun = node?.instance?.rotation?.state === 'draining';
  const mayLeave = others.some(serves) || (hasBegun && hasSilentHost(record, others));
  return mayLeave ? rotation.drainMs : 0;
}

/** Returns the step that takes the host hold, and begins the drain if there is one. */
export function drainStep(observation: ServiceObservation, record: DeploymentRecord, task: HostTask): DeploymentStep {
  const drainMs = drainMsOf(observation, record, task);
  return { kind: 'drain', nodeId: task.nodeId, address: task.address, ...(drainMs > 0 ? { drainMs } : {}) };
}

/** Returns null once the instance may stop. The host measures the drain, so a new leader does not repeat it. */
export function waitForDrain(
  observation: ServiceObservation,
  record: DeploymentRecord,
  task: HostTask,
): DeploymentStep | null {
  const { nodeId } = task;
  const drainMs = drainMsOf(observation, record, task);
  const rotation = findNode(observation, nodeId)?.instance?.rotation;
  if (drainMs === 0 || rotation === undefined) return null;
  if (rotation.state === 'draining' && rotation.forMs >= drainMs) return null;
  const seen = `open requests have ${drainMs / 1000}s to finish`;
  return waitFor(observation, `rotation-drain:${nodeId}`, nodeId, waitReason('rotation-drain', nodeId), seen, drainMs);
}

/** Returns the wait before a host may leave the rotation, or null. Each wait is bounded, because a fix must get out. */
export function waitForOthers(
  observation: ServiceObservation,
  record: DeploymentRecord,
  task: HostTask,
): DeploymentStep | null {
  const { action, rotation } = record.deployment;
  if (rotation === undefined || action === 'stop' || action === 'remove' || !interrupts(observation, record, task))
    return null;
  const others = othersOf(observation, record, task);
  // Another host may overtake this one during a wait, as a follower overtakes its leader. The limits then begin anew.
  const turn = `${record.tasks.filter((one) => !isOpen(one)).length}:${task.nodeId}`;
  // A host that was given up may get its order to drain when it returns. It then needs the time to come back, too.
  const isDraining = others.some((node) => hostResponds(node) && node.instance?.rotation?.state === 'draining');
  const relief = `relief:${turn}${isDraining ? ':draining' : ''}`;
  const settle = `settle:${turn}`;
  const mayReturn =
    hasSilentHost(record, others) ||
    others.some((node) => observedWeb(node) === 'starting' || observedWeb(node) === 'healthy');
  if (!others.some(serves) && mayReturn && waited(observation, relief) < reliefMs)
    return waitFor(observation, relief, task.nodeId, waitReason('rotation', task.nodeId), 'none is', reliefMs);

  const { settleMs } = rotation;
  const fresh = others.find((node) => serves(node) && (node.instance?.rotation?.forMs ?? settleMs) < settleMs);
  if (fresh === undefined || waited(observation, settle) >= settleMs) return null;
  const seen = `in rotation for less than ${settleMs / 1000}s`;
  return waitFor(observation, settle, fresh.nodeId, waitReason('settle', fresh.nodeId), seen, settleMs);
}
