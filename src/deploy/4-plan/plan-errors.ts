/**
 * The leader's rules for failed requests (design/traffic.md). Pure. The guard decides on its host. The leader says
 * which hosts are judged, and whether the release is to blame.
 */

import { sumBy } from '../../base/sum.ts';
import type { Comparison, ErrorLimits, Outcomes } from '../../ports/traffic.ts';
import { findNode } from '../../rollout/observation.ts';
import { isOpen } from '../../rollout/record.ts';
import type { LeaderFacts } from '../../services/blame/evidence.ts';
import {
  addTallies,
  describeErrors,
  errorLimitsOf,
  faults,
  hasFault,
  noRequests,
  tallyFor,
} from '../../services/errors.ts';
import type { InstanceReport, ServiceRollback } from '../../services/messages.ts';
import { type DeploymentRecord, type HostTask, isDown, type ServiceObservation } from '../model/record.ts';
import { retires } from '../model/task-rules.ts';

/** The previous release gets twice the time in which the new one failed to show the same, within these bounds, ms. */
const dependencyWaitMs = { least: 3_000, most: 15_000 };
/** It is clearly fine once the new release would have had this many failures, and it has at most a quarter of them. */
const conclusiveFailures = 10;

export const servedBefore = ({ direction, webBefore, stateBefore }: HostTask): boolean =>
  direction === 'forward' && (webBefore ?? stateBefore) === 'healthy';

/** Whether changing the host interrupted nothing. A host whose `web` is healthy serves, whatever its workers do. */
export const wasDown = ({ webBefore, stateBefore }: HostTask): boolean =>
  webBefore !== 'healthy' && isDown(stateBefore);

/**
 * Returns null if failed requests cannot fail this task. A rollback helps only if the previous release serves: on this
 * host, or on another one that the proxy forwards to. A `web` that has served during the deployment may only restart.
 */
export function errorLimitsFor({ deployment, tasks }: DeploymentRecord, task: HostTask): ErrorLimits | null {
  const { judged, settings, webWasHealthy } = deployment;
  if (!judged || settings === undefined || task.direction !== 'forward' || retires(task)) return null;
  return webWasHealthy || servedBefore(task) || tasks.some(servedBefore) ? errorLimitsOf(settings) : null;
}

/** Returns the host's evidence that the release of this deployment failed too many requests. */
export function errorsReported({ id }: DeploymentRecord, report?: InstanceReport): ServiceRollback | undefined {
  return (
    [report?.lastRollback, report?.lastBeside].find((last) => last?.updateId === id && last.cause === 'errors') ??
    undefined
  );
}

export const countFaults = (of: Outcomes = noRequests): number =>
  sumBy(faults, (fault) => tallyFor(fault, of).failures);

export const addComparisons = (all: Comparison[]): Comparison => ({
  seen: all.map(({ seen }) => seen).reduce(addTallies, noRequests),
  before: all.map(({ before }) => before).reduce(addTallies, noRequests),
});

/** The requests of both releases during a canary share, on the hosts that have not switched or failed yet. */
export function sumOfShares(observation: ServiceObservation, record: DeploymentRecord): Comparison {
  const reports = record.tasks.filter(isOpen).map(({ nodeId }) => findNode(observation, nodeId)?.instance);
  const isOwn = (report?: InstanceReport): boolean =>
    report?.beside?.updateId === record.id || report?.lastBeside?.updateId === record.id;
  return addComparisons(reports.filter(isOwn).flatMap((report) => report?.requests ?? []));
}

/** Such as "41 of 212 requests got 5xx (19 %; 1.8.0: 0.1 %)". */
export function describeRequests(record: DeploymentRecord, task: HostTask, requests: Comparison): string {
  const version = task.from?.version;
  const previous = version && version !== record.target.version ? version : 'before';
  return describeErrors(requests, previous, errorLimitsFor(record, task));
}

/** The same for the sum of a canary share. */
export function describeShares(observation: ServiceObservation, record: DeploymentRecord, task: HostTask): string {
  const requests = describeRequests(record, task, sumOfShares(observation, record));
  return record.tasks.length === 1 ? requests : `on all hosts together, ${requests}`;
}

/** Says where the previous release fails too many requests as well, if it does. */
export function findDependencyFailure(
  { nodes, bystanders }: ServiceObservation,
  record: DeploymentRecord,
  task: HostTask,
): LeaderFacts['previousFailsRequests'] {
  // Hosts that switch together fail together, and one with few requests cannot tell why.
  const hasShown = (report?: InstanceReport): boolean =>
    report?.outageIn === record.id && errorsReported(record, report) !== undefined;
  const isKnown = record.tasks.some(({ failure }) => failure?.errors === 'dependency');
  if (isKnown || nodes.some(({ instance }) => hasShown(instance))) return 'after-rollback';
  const limits = errorLimitsFor(record, task);
  if (limits === null || bystanders === undefined) return undefined;
  // The other hosts have listed no streams, so their cancelled requests explain nothing but a hang.
  const own = errorsReported(record, findNode({ nodes }, task.nodeId)?.instance)?.requests;
  const hasHung = own !== undefined && hasFault('unanswered', limits, own);
  const isElsewhere = faults.some(
    (fault) => (hasHung || fault !== 'unanswered') && hasFault(fault, limits, bystanders),
  );
  return isElsewhere ? 'on-other-hosts' : undefined;
}

/** Returns how long after a rollback the previous release may take to fail too, in ms. 0 if it is clearly fine. */
export function dependencyLimitMs({ lastRollback, requestsAfter = noRequests }: InstanceReport): number {
  const { requests, servedMs = 0 } = lastRollback ?? {};
  if (requests === undefined) return 0;
  const all = (of: Outcomes): number => tallyFor('unanswered', of).requests;
  const expected = (all(requestsAfter) * countFaults(requests.seen)) / Math.max(1, all(requests.seen));
  if (expected >= conclusiveFailures && countFaults(requestsAfter) <= expected / 4) return 0;
  return Math.round(Math.min(dependencyWaitMs.most, Math.max(dependencyWaitMs.least, 2 * servedMs)));
}
