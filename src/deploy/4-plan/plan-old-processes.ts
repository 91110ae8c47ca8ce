/** The planner's rules for the processes that do not serve: when they stop, and what waits for their exit. Pure. */

import { type OldProcess, stopLimitMs } from '../../ports/conditions.ts';
import { busyNodes, findNode, waited } from '../../rollout/observation.ts';
import { isOpen } from '../../rollout/record.ts';
import { waitFor } from '../../rollout/waits.ts';
import {
  type DeploymentRecord,
  type DeploymentStep,
  hostResponds,
  type InstanceObservation,
  type ServiceObservation,
} from '../model/record.ts';
import { besideHosts, isDue, nameSome, repeatMs } from '../model/task-rules.ts';
import { readHostTimer } from '../model/timers.ts';
import { asksToStop, jobCandidates } from './plan-job.ts';
import { describeStop, waitReason } from './waits.ts';

/** While a process has open requests, its stop is repeated after this long, and later less often, ms. */
const stopAgainMs = 100;
/** A silent host delays the `afterCommand` for at most this long, ms. */
const silenceMs = 20_000;

/** How far the processes must have come. Only for 'exited everywhere' does a silent host get some time to return. */
type StopGoal = 'told' | 'exited' | 'exited everywhere';

/** An `afterCommand` and a one-way upgrade rely on the end of the old release. */
export function goalAfterCommit(record: DeploymentRecord): StopGoal {
  if (jobCandidates(record, 'after-hosts').length > 0 && !asksToStop(record)) return 'exited everywhere';
  return record.deployment.oneWay === undefined ? 'told' : 'exited';
}

/**
 * Stops the processes that do not serve. When that is over, it returns the hosts that may still run one. The leader
 * stops those after the deployment.
 */
export function planStopBeside(
  observation: ServiceObservation,
  record: DeploymentRecord,
  goal: StopGoal,
  hosts: string[] = besideHosts(record),
): DeploymentStep | { left: string[] } {
  const busy = busyNodes(observation);
  const { settings, timingBefore } = record.deployment;
  const stopMs = Math.max(settings?.stopMs ?? 0, timingBefore?.stopMs ?? 0);
  const limitMs = stopLimitMs(stopMs);
  const isPatient = goal === 'exited everywhere';
  const left: string[] = [];
  const awaited: string[] = [];
  for (const nodeId of hosts) {
    const node = findNode(observation, nodeId);
    const report = node?.instance;
    const sinceMs = readHostTimer(observation, 'first:stopBeside', nodeId);
    if (node === undefined || !hostResponds(node)) {
      if (isPatient && node !== undefined && readHostTimer(observation, 'silent', nodeId) < silenceMs)
        awaited.push(nodeId);
      else left.push(nodeId);
    } else if (report === undefined || busy.has(nodeId)) awaited.push(nodeId);
    else if (report.beside === undefined) continue;
    else if (goal === 'told' && isTold(observation, nodeId)) left.push(nodeId);
    // A trial that was left to its guard needs the old process.
    else if (report.trial !== null || sinceMs >= limitMs) left.push(nodeId);
    else {
      const againMs = report.beside.stopping ? repeatMs : Math.min(repeatMs, Math.max(stopAgainMs, sinceMs / 4));
      if (isDue(readHostTimer(observation, 'last:stopBeside', nodeId), againMs))
        return { kind: 'stopBeside', nodeId, address: node.address };
      awaited.push(nodeId);
    }
  }
  if (awaited.length === 0) {
    const earlier = hostsWith(observation, record, 'stopping', 'stuck').map(({ nodeId }) => nodeId);
    return { left: [...new Set([...left, ...earlier])] };
  }
  const seen = `on ${nameSome(awaited, 3)}, ${describeStop(stopMs, settings)}`;
  return waitFor(observation, 'beside-stop', null, waitReason('beside-stop'), seen, limitMs);
}

/** After a collision, a process beside could take the port as soon as the old one stops. Returns null once none runs. */
export function planStopCandidates(observation: ServiceObservation, record: DeploymentRecord): DeploymentStep | null {
  if (record.deployment.collision === undefined) return null;
  const open = record.tasks.filter((task) => isOpen(task) && task.beside === false).map(({ nodeId }) => nodeId);
  const stopping = planStopBeside(observation, record, 'exited', open);
  return 'left' in stopping ? null : stopping;
}

/** A host stores the state before it sends the signal, so the command must have succeeded too. */
function isTold(observation: ServiceObservation, nodeId: string): boolean {
  const hasSucceeded = waited(observation, `done:stopBeside:${nodeId}`) > 0;
  return hasSucceeded && findNode(observation, nodeId)?.oldProcess?.state === 'stopping';
}

/** Only a host of this deployment can delay it. */
function hostsWith(
  { nodes }: ServiceObservation,
  { tasks }: DeploymentRecord,
  ...states: OldProcess['state'][]
): InstanceObservation[] {
  const own = new Set(tasks.map(({ nodeId }) => nodeId));
  return nodes.filter(({ nodeId, oldProcess }) => own.has(nodeId) && oldProcess && states.includes(oldProcess.state));
}

/**
 * The previous deployment may have ended before its old processes. This one stages its release meanwhile, but runs no
 * job and changes no host. Returns null once they have exited or are stuck.
 */
export function waitForOldProcesses(observation: ServiceObservation, record: DeploymentRecord): DeploymentStep | null {
  if (record.deployment.beside !== undefined || record.revertBegun || asksToStop(record)) return null;
  const hosts = hostsWith(observation, record, 'stopping');
  if (hosts.length === 0) return null;
  const stopMs = Math.max(...hosts.map(({ oldProcess }) => oldProcess?.stopMs ?? 0));
  if (waited(observation, 'old-process') >= stopLimitMs(stopMs)) return null;
  const nodeIds = hosts.map(({ nodeId }) => nodeId);
  const seen = `the previous deployment has told it to stop, and it gets up to ${stopMs / 1000}s (\`stop\` in the manifest)`;
  const reason = waitReason('old-stop', nameSome(nodeIds, 3));
  return waitFor(observation, 'old-process', null, reason, seen, stopLimitMs(stopMs));
}
