/** A deployment's part in the changes of its record: what the hosts report, what a revert restores, and blame. Pure. */

import { isDeepStrictEqual } from 'node:util';
import type { OverlapStep, PortCollision } from '../../ports/deployment.ts';
import { addDurations, changeTask, phaseOf, stopFor, withoutEvents } from '../../rollout/change.ts';
import { findNode } from '../../rollout/observation.ts';
import { currentTask, isOpen, releaseFailureKinds } from '../../rollout/record.ts';
import type { ChangeRules } from '../../rollout/strategy.ts';
import { failedStepsMax } from '../../services/start-steps.ts';
import { errorLimitsFor, errorsReported, servedBefore, sumOfShares, wasDown } from '../4-plan/plan-errors.ts';
import { afterFloor, beforeFloor } from '../4-plan/plan-one-way.ts';
import { deploymentStepWaitReason, deploymentWords } from '../4-plan/words.ts';
import { mayHaveLeftStatements, ranOutOfConnections } from '../model/database-trouble.ts';
import { recordedJobs } from '../model/jobs.ts';
import { describeFailingPages, failingPages, mayBeMigrationsFault, resultsOn } from '../model/pages.ts';
import {
  type DeploymentRecord,
  type DeploymentStep,
  type HostFailure,
  type HostTask,
  observedWeb,
  type ServiceObservation,
} from '../model/record.ts';
import { isBackOnOldRelease, isRevertible, retires } from '../model/task-rules.ts';
import { handOverOf } from '../quorum/gate.ts';
import { noteHandOver } from '../quorum/hand-over.ts';
import { recordRefusal, recordSnapshots } from '../snapshots/plan-migration.ts';
import { notStarted, recordJob } from './change-job.ts';

export const deploymentChangeRules: ChangeRules<DeploymentRecord, ServiceObservation, DeploymentStep> = {
  words: deploymentWords,
  stepWaitReason: deploymentStepWaitReason,
  beforeStep(before, step, observation) {
    const record = noteSurvivedSteps(before, step, observation);
    if (step.kind === 'snapshot') return recordSnapshots(record, step);
    if (step.kind === 'pages')
      return withoutEvents({
        ...record,
        pagesRound: step.round,
        deployment: { ...record.deployment, pages: step.pages },
      });
    if (step.kind === 'floor') return withoutEvents(beforeFloor(record, step));
    if (step.kind === 'overlap' && step.failure !== undefined)
      return record.state === 'running' ? stopFor(record, step.failure) : withoutEvents(record);
    if (step.kind === 'overlap') return withoutEvents(noteOverlap(record, step, observation));
    if (step.kind !== 'job')
      return withoutEvents(noteInstances(noteRequests(record, step, observation), step, observation));
    return recordJob(record, step, step.does === 'record' ? step.status : notStarted);
  },
  afterStep(record, step, outcome, durations) {
    if (step.kind === 'snapshot' && outcome.kind === 'refused') return recordRefusal(record, step, outcome.failure);
    if (step.kind === 'floor') return afterFloor(record, step);
    if (step.kind === 'job' && outcome.kind === 'refused')
      return recordJob(record, step, {
        ...notStarted,
        state: 'failed',
        why: `not started: ${outcome.failure.seen}`,
        whyCode: 'not-started',
      });
    if (step.kind === 'stepDown' || step.kind === 'handedOver') return noteHandOver(record, step, outcome);
    // The report shows how long the failed release ran.
    return step.kind === 'rollback' ? withoutEvents(addDurations(record, step.nodeId, durations)) : null;
  },
  tolerates,
  revertOf(record, task) {
    const { secrets } = record.deployment;
    return isRevertible(record, task)
      ? { ...(secrets && { secretsBefore: secrets.revision }), ...besideOfRevert(task) }
      : null;
  },
  // There is nothing to roll back after a restart, and an unreachable host is left to its guard.
  mayAbandonTrial: () => true,
  complete(before, change) {
    let record = change.record.revertBegun && !before.revertBegun ? noteRevert(before, change.record) : change.record;
    // A job's own state says what runs, and a write of its output must not end the wait for it.
    if (record.intent?.kind === 'job') record = { ...record, intent: before.intent, waiting: before.waiting };
    const { overlap, urgent, provenBy } = record.deployment;
    const proof =
      overlap && !urgent && provenBy === undefined
        ? record.tasks.find(({ phase }) => phase === 'committed')
        : undefined;
    if (proof !== undefined) record = { ...record, deployment: { ...record.deployment, provenBy: proof.nodeId } };
    if (record.pagesRound && record.outcome !== null) record = { ...record, pagesRound: undefined };
    if (record.deployment.judged && !record.tasks.some(servedBefore) && before.tasks.some(servedBefore))
      record = { ...record, deployment: { ...record.deployment, webWasHealthy: true } };
    const quarantine = reasonToBlock(record);
    if (quarantine !== null) record = { ...record, deployment: { ...record.deployment, blocked: true } };
    return { record, events: change.events, quarantine };
  },
};

/** An instance that did not serve before must not block the release that fixes the others. */
function tolerates(
  record: DeploymentRecord,
  { nodeId, kind, postponed, kept, errors, lostPage }: HostFailure,
): boolean {
  // It served until the migration.
  if (lostPage !== undefined && resultsOn(record.deployment.pages?.before, nodeId)) return false;
  // The next host could not roll back either.
  if (kept) return false;
  // Its visitors were served by other hosts, and each of those may get too few of them for a verdict.
  if (errors !== undefined) return false;
  return kind !== 'operator' && kind !== 'quorum' && (postponed === true || wasDown(currentTask(record, nodeId)));
}

/** A host whose old process still runs needs no staging, which would hash the release first. */
function besideOfRevert({ beside, revertsBeside, keptOld }: HostTask): Partial<HostTask> {
  if (beside === undefined) return {};
  return { beside: revertsBeside === true, ...(revertsBeside && keptOld && { phase: 'staged' }) };
}

/** The state of a host before the new process starts there decides whether its failure is tolerated. */
function noteOverlap(
  record: DeploymentRecord,
  { healthyAfterMs, collision }: OverlapStep,
  observation: ServiceObservation,
): DeploymentRecord {
  const { deployment } = record;
  if (collision !== undefined) return noteCollision(record, collision);
  if (healthyAfterMs !== undefined) return { ...record, deployment: { ...deployment, beside: { healthyAfterMs } } };
  const tasks = record.tasks.map((task) => {
    const node = findNode(observation, task.nodeId);
    const stateBefore = node?.instanceState;
    const webBefore = task.webBefore && observedWeb(node);
    const isSame = stateBefore === task.stateBefore && webBefore === task.webBefore;
    return isOpen(task) && stateBefore && !isSame ? { ...task, stateBefore, ...(webBefore && { webBefore }) } : task;
  });
  return { ...record, tasks, deployment: { ...deployment, beside: {} } };
}

/** The other hosts run the same two releases, so they restart in place too, one after the other. */
function noteCollision(record: DeploymentRecord, collision: PortCollision): DeploymentRecord {
  const inPlace = { beside: false, revertsBeside: false };
  const tasks = record.tasks.map((task) => (isOpen(task) && task.beside ? { ...task, ...inPlace } : task));
  return { ...record, tasks, deployment: { ...record.deployment, collision } };
}

/** Records the requests that a share or a trial had, with the step that ends it. */
function noteRequests(
  record: DeploymentRecord,
  step: DeploymentStep,
  observation: ServiceObservation,
): DeploymentRecord {
  const { kind } = step;
  if (kind !== 'drain' && kind !== 'commit' && kind !== 'rolledBack' && kind !== 'failed') return record;
  const { deployment } = record;
  const task = currentTask(record, step.nodeId);
  const report = findNode(observation, step.nodeId)?.instance;
  const hasShare = deployment.canaryShare !== undefined && deployment.beside?.healthyAfterMs !== undefined;
  const endsShare =
    hasShare &&
    !deployment.canaryRequests &&
    (kind === 'drain' || (kind === 'failed' && !tolerates(record, step.failure)));
  const next = endsShare
    ? { ...record, deployment: { ...deployment, canaryRequests: sumOfShares(observation, record) } }
    : record;
  const failed = kind === 'rolledBack' || kind === 'failed' ? errorsReported(record, report) : undefined;
  const wasOnTrial = kind === 'commit' || kind === 'rolledBack';
  const requests = failed?.requests ?? (wasOnTrial ? report?.requests : undefined);
  if (requests === undefined || errorLimitsFor(record, task) === null) return next;
  return changeTask(next, step.nodeId, {
    requests,
    ...(failed?.servedMs !== undefined && { servedMs: failed.servedMs }),
  });
}

/**
 * The advice on a failure passes over the lines that the serving release has logged too. The host is asked only while it
 * changes or runs a job, so the end of the deployment is too late.
 */
function noteSurvivedSteps(
  record: DeploymentRecord,
  step: DeploymentStep,
  observation: ServiceObservation,
): DeploymentRecord {
  const failure = ('failure' in step ? step.failure : null) ?? record.failure;
  const nodeId = step.kind === 'job' ? step.nodeId : failure?.nodeId;
  const survivedSteps = nodeId && findNode(observation, nodeId)?.instance?.survivedSteps;
  if (!survivedSteps || isDeepStrictEqual(survivedSteps, record.deployment.survivedSteps)) return record;
  return { ...record, deployment: { ...record.deployment, survivedSteps } };
}

/** A health check may pass while pages fail, or while queries wait for a lock or a connection. */
function mayHaveFailedVisitors(record: DeploymentRecord, failure: DeploymentRecord['failure']): boolean {
  if (failingPages(record).length > 0 || describeFailingPages(record) !== null) return true;
  if (recordedJobs(record).some((job) => job.database?.mostWaiting || mayHaveLeftStatements(job))) return true;
  return ranOutOfConnections({ ...record, failure });
}

/** Records what the hosts report at a step. The state before a change may differ from the plan's. */
function noteInstances(
  record: DeploymentRecord,
  step: DeploymentStep,
  observation: ServiceObservation,
): DeploymentRecord {
  const { deployment } = record;
  const reportOf = (nodeId: string) => findNode(observation, nodeId)?.instance;
  const runsOldBeside = ({ nodeId, from }: HostTask): boolean =>
    findNode(observation, nodeId)?.healthyBeside === from?.buildHash;
  if (step.kind === 'commit') {
    const { loopbackOnly, exposed, openPorts, furtherPorts, smoke, failedSteps } = reportOf(step.nodeId) ?? {};
    const smokeTested = smoke?.updateId === record.id && smoke.tested;
    let next = smokeTested ? { ...record, deployment: { smokeTested, ...deployment } } : record;
    // The plan did not know the old release, but its process shows that it can run beside.
    const task = currentTask(record, step.nodeId);
    if (task.beside && task.revertsBeside === undefined && runsOldBeside(task))
      next = changeTask(next, step.nodeId, { revertsBeside: true });
    if (failedSteps && task.direction === 'forward') {
      const lines = new Set([...(deployment.failedSteps?.evidence ?? []), ...failedSteps.evidence]);
      const evidence = [...lines].slice(0, 2 * failedStepsMax);
      next = { ...next, deployment: { ...next.deployment, failedSteps: { evidence } } };
    }
    if (openPorts) next = changeTask(next, step.nodeId, { openPorts });
    if (furtherPorts) next = changeTask(next, step.nodeId, { furtherPorts });
    // Behind the proxy, loopback is the right address.
    if (loopbackOnly && deployment.domains === undefined) return changeTask(next, step.nodeId, { loopbackOnly });
    return exposed ? changeTask(next, step.nodeId, { exposed }) : next;
  }
  if (step.kind === 'revert' && deployment.overlap) {
    const keepsOld = (task: HostTask): boolean => task.phase === 'committed' && runsOldBeside(task);
    return { ...record, tasks: record.tasks.map((task) => (keepsOld(task) ? { ...task, keptOld: true } : task)) };
  }
  if (step.kind === 'finish' && step.outcome !== 'committed' && deployment.passingSince !== undefined) {
    if (mayHaveFailedVisitors(record, step.failure ?? record.failure)) return record;
    const unbroken = deployment.passingSince.filter(
      ([nodeId, since]) => reportOf(nodeId)?.passingSince === since && !findNode(observation, nodeId)?.failsVisitors,
    );
    return { ...record, deployment: { ...deployment, served: unbroken.map(([nodeId]) => nodeId) } };
  }
  if (step.kind !== 'activate' && step.kind !== 'stepDown') return record;
  const { instance, instanceState, installed } = findNode(observation, step.nodeId) ?? {};
  const before = instanceState && {
    stateBefore: instanceState,
    ...(instance?.web !== undefined && { webBefore: instance.web }),
  };
  if (step.kind === 'stepDown') return changeTask(record, step.nodeId, { ...before });
  // A hand-over may restart the former leader, as Patroni's does. That must not excuse the new release.
  const hasHandedOver = handOverOf(currentTask(record, step.nodeId)) !== undefined;
  const isFirstAttempt = phaseOf(record, step.nodeId) === 'draining' && instanceState !== undefined;
  // A replaced deployment's commit can arrive after the plan.
  const { from, revertsBeside } = currentTask(record, step.nodeId);
  const hasOtherRelease = installed !== undefined && installed.buildHash !== from?.buildHash;
  return changeTask(record, step.nodeId, {
    ...(instance && installed && { incarnationBefore: instance.incarnation, from: installed }),
    ...(hasOtherRelease && revertsBeside !== undefined && { revertsBeside: undefined }),
    ...(isFirstAttempt && !hasHandedOver && before),
    ...(isFirstAttempt && deployment.secrets && { secretsBefore: instance?.secrets?.committed ?? '' }),
  });
}

function noteRevert(before: DeploymentRecord, record: DeploymentRecord): DeploymentRecord {
  const untouched = before.tasks.filter(isOpen).map(({ nodeId }) => nodeId);
  // A pause was meant for the new release. It must not keep hosts on a release that has failed.
  const requested = record.requested === 'pause' ? null : record.requested;
  return { ...record, requested, deployment: { ...record.deployment, untouched } };
}

/** Only a rollback that a node reported without an external cause blocks a release, and only if it stopped the deployment (P10). */
function reasonToBlock(record: DeploymentRecord): HostFailure | null {
  const { blocked, isCurrent, isOriginal } = record.deployment;
  // The restored data may be the cause.
  if (record.deployment.restore !== undefined) return null;
  if (blocked === true || isCurrent === true || isOriginal === true || record.failure === null) return null;
  if (mayBeMigrationsFault(record)) return null;
  for (const task of record.tasks) {
    const { nodeId, phase, direction, failure } = task;
    // Until the task has failed, the hash of a kept release may still show damage.
    const isKept = phase === 'failed' && failure?.kept;
    if (!(isBackOnOldRelease(task) || isKept) || direction !== 'forward' || failure === null || retires(task)) continue;
    const counts = !wasDown(task) || nodeId === record.failure.nodeId;
    if (counts && releaseFailureKinds.includes(failure.kind)) return failure;
  }
  return null;
}
