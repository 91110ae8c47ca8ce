/** Says whether the hosts that a deployment has finished allow it to continue. Pure. */

import { idleCheckMaxMs } from '../../ports/services.ts';
import { findNode } from '../../rollout/observation.ts';
import { failureOf } from '../../rollout/plan.ts';
import { isOpen, releaseFailureKinds, type Wait } from '../../rollout/record.ts';
import { waitFor } from '../../rollout/waits.ts';
import type { InstanceReport } from '../../services/messages.ts';
import { isSteady } from '../3-observe/observe.ts';
import { hasWeb } from '../model/processes.ts';
import {
  type DeploymentRecord,
  type HostFailure,
  type HostTask,
  observedWeb,
  type ServiceObservation,
} from '../model/record.ts';
import { checkLogAdvice, retires, shouldServe, timingOf } from '../model/task-rules.ts';
import { hostTimerKey, readHostTimer } from '../model/timers.ts';
import { waitReason } from './waits.ts';

export type CommittedVerdict =
  | { kind: 'well' }
  /** A host has restarted since its commit, and has time left to prove itself again. */
  | { kind: 'proving'; wait: Wait }
  | { kind: 'failed'; failure: HostFailure };

/** A committed host that is not steady. */
interface UnwellHost {
  task: HostTask;
  seen: string;
  /** Its check fails, and no election among the members explains that. */
  hasFailedCheck: boolean;
  unwellForMs: number;
  limitMs: number;
}

/** A host that has failed counts before one that proves itself. A revert waits for neither. */
export function judgeCommitted(observation: ServiceObservation, record: DeploymentRecord): CommittedVerdict {
  const unwell = record.revertBegun ? [] : gatherUnwellHosts(observation, record);

  const failed = unwell.find((host) => host.hasFailedCheck || host.unwellForMs >= host.limitMs);
  if (failed !== undefined) {
    const { task } = failed;
    const seen = `became unhealthy after its commit: ${failed.seen}`;
    const wanted = `${record.service} to stay healthy on ${task.nodeId}`;
    return { kind: 'failed', failure: failureOf(task, 'stability', seen, wanted, checkLogAdvice(record, task.nodeId)) };
  }

  const [proving] = unwell;
  if (proving === undefined) return { kind: 'well' };
  const { nodeId } = proving.task;
  const reason = waitReason('updated-node-health', nodeId);
  const wait = waitFor(observation, hostTimerKey('unwell', nodeId), nodeId, reason, proving.seen, proving.limitMs);
  return { kind: 'proving', wait };
}

function gatherUnwellHosts(observation: ServiceObservation, record: DeploymentRecord): UnwellHost[] {
  const isUnwell = (task: HostTask, report: InstanceReport): boolean =>
    shouldServe(record, task) && report.state !== 'stopped' && !isSteady(record, task, report);

  return record.tasks.flatMap((task) => {
    const report = findNode(observation, task.nodeId)?.instance;
    if (task.phase !== 'committed' || report === undefined || !isUnwell(task, report)) return [];
    const { readyMs, soakMs } = timingOf(record, task);
    return {
      task,
      seen: report.reason || 'it was restarted',
      hasFailedCheck: report.state === 'unhealthy' && record.deployment.quorum === undefined,
      unwellForMs: readHostTimer(observation, 'unwell', task.nodeId),
      // Only a further check can prove the soak, and after the commit the host checks rarely.
      limitMs: readyMs + soakMs + (report.state === 'healthy' ? idleCheckMaxMs : 0),
    };
  });
}

/** Returns the reason to stop before the end, and before any host retires, if the deployment has succeeded nowhere. */
export function whyNoProgress(observation: ServiceObservation, record: DeploymentRecord): HostFailure | null {
  const main = record.tasks.filter((task) => !retires(task) || record.deployment.action === 'remove');
  if (record.revertBegun || main.some(isOpen)) return null;
  const decision = decideProgress(gatherProgressFacts(observation, record, main));
  switch (decision.kind) {
    case 'continue':
      return null;
    case 'failed-everywhere':
      return decision.failure;
    case 'none-healthy': {
      const { task } = decision;
      const wanted = 'a healthy host before others retire';
      return failureOf(task, 'unknown', 'no remaining host is healthy', wanted, checkLogAdvice(record, task.nodeId));
    }
  }
}

interface ProgressFacts {
  /** The hosts that keep the service, or all of them in a removal. Each has begun. */
  main: HostTask[];
  hasSucceeded: boolean;
  hasHealthyHost: boolean;
  /** Other hosts still have to give up the service. */
  hasRetiringHost: boolean;
}

function gatherProgressFacts(
  observation: ServiceObservation,
  record: DeploymentRecord,
  main: HostTask[],
): ProgressFacts {
  const isHealthy = ({ nodeId }: HostTask): boolean => {
    const node = findNode(observation, nodeId);
    return (hasWeb(record.deployment.settings) ? observedWeb(node) : node?.instanceState) === 'healthy';
  };
  return {
    main,
    hasSucceeded: hasSucceeded(observation, record, main),
    hasHealthyHost: main.some(isHealthy),
    hasRetiringHost: record.tasks.some(isOpen),
  };
}

type ProgressDecision =
  | { kind: 'continue' }
  | { kind: 'failed-everywhere'; failure: HostFailure }
  /** Nothing has failed, but the service would be down once the other hosts have retired. */
  | { kind: 'none-healthy'; task: HostTask };

/** The first rule that applies decides. */
function decideProgress({ main, hasSucceeded, hasHealthyHost, hasRetiringHost }: ProgressFacts): ProgressDecision {
  if (hasSucceeded) return { kind: 'continue' };

  // A failure of the release explains more than one of a host.
  const failures = main.flatMap(({ failure }) => failure ?? []);
  const failure = failures.find(({ kind }) => releaseFailureKinds.includes(kind)) ?? failures[0];
  if (failure !== undefined) return { kind: 'failed-everywhere', failure };

  const [task] = main;
  if (task !== undefined && hasRetiringHost && !hasHealthyHost) return { kind: 'none-healthy', task };
  return { kind: 'continue' };
}

/** Where the release has failed, a host that runs nothing proves nothing, and one without `web` nothing about `web`. */
function hasSucceeded(observation: ServiceObservation, record: DeploymentRecord, tasks: HostTask[]): boolean {
  if (!tasks.some(({ phase }) => phase === 'committed')) return false;
  const failed = tasks.filter(
    (task) => task.failure !== null && releaseFailureKinds.includes(task.failure.kind) && shouldServe(record, task),
  );
  const needsWeb = hasWeb(record.deployment.settings) && failed.some(({ webBefore }) => webBefore !== 'absent');
  const proves = ({ nodeId, phase }: HostTask): boolean => {
    if (phase !== 'committed' && phase !== 'skipped') return false;
    const node = findNode(observation, nodeId);
    return needsWeb ? observedWeb(node) !== 'absent' : !node?.runsNothing;
  };
  return failed.length === 0 || tasks.some(proves);
}
