/**
 * Plans one host of a deployment: hold, activation, soak, and commit or rollback. Pure.
 * The phases are those of update/plan-node.ts. The rules differ because the daemon outlives the instance: a host that
 * does not respond says nothing about the release, and only the host's own report of a rollback can blame it (P10).
 *
 * The start is planned here, the soak in plan-soak.ts, and the rollback in plan-rollback.ts. Each has three functions:
 * `…FactsOf` reads the observation, `decide…` holds the rules in their order, and `plan…` turns the decision into a step.
 */

import { checkSilenceMs } from '../../ports/services.ts';
import { findNode, noAnswer } from '../../rollout/observation.ts';
import { failedStep, failureOf, rollbackStep } from '../../rollout/plan.ts';
import { waitFor, waitForHost } from '../../rollout/waits.ts';
import { hasStarted } from '../3-observe/observe.ts';
import { yieldToLocalRollback } from '../model/local-rollbacks.ts';
import { reportedWeb } from '../model/processes.ts';
import type { DeploymentRecord, DeploymentStep, Host, HostTask, ServiceObservation } from '../model/record.ts';
import {
  commandOf,
  type HostStep,
  hostStepsOf,
  isDue,
  matchesSecrets,
  operationOf,
  repeatMs,
  retires,
  shouldServe,
  startsBeside,
  staysStopped,
  timingOf,
} from '../model/task-rules.ts';
import { hostTimerKey, readHostTimer } from '../model/timers.ts';
import { seconds } from './blame.ts';
import {
  beginSoak,
  giveUp,
  hasCommitted,
  isAsWanted,
  isOnTrial,
  reasonOf,
  reportedFailure,
  wait,
} from './host-trial.ts';
import { planOpenPorts } from './plan-open-ports.ts';
import { planRollingBack } from './plan-rollback.ts';
import { drainStep, needsLastResort, waitForDrain } from './plan-rotation.ts';
import { describeSmokeFailure, smokeLimitMs, smokeOf } from './plan-smoke.ts';
import { planSoak } from './plan-soak.ts';
import { describeStop, waitReason } from './waits.ts';

/** An unchanged host is postponed after it has not responded for this long. A daemon restarts faster, ms. */
const postponeAfterMs = 20_000;
/** The guard acts first at a deadline, because it knows more about the cause, ms. */
const guardFirstMs = 1_000;
/** After a failed page, the guard gets this long to roll back before the leader asks for it, ms. */
const guardAfterPageMs = 3 * guardFirstMs;

/** Returns null without a report. */
export function hostOf(observation: ServiceObservation, record: DeploymentRecord, task: HostTask): Host | null {
  const report = findNode(observation, task.nodeId)?.instance;
  if (report === undefined) return null;
  return { observation, record, task, report, timer: (name) => readHostTimer(observation, name, task.nodeId) };
}

export function planHost(observation: ServiceObservation, record: DeploymentRecord, task: HostTask): DeploymentStep {
  const isStopping =
    record.state === 'stopping' ||
    record.requested === 'abort' ||
    (record.requested === 'revert' && !record.revertBegun);
  if (task.phase === 'draining' && isStopping) return stopAt(record, task);
  const host = hostOf(observation, record, task);
  if (host === null) return planUnreachable(observation, record, task);
  if (task.phase === 'draining') return planActivation(host);
  if (task.phase === 'rolling-back') return planRollingBack(host);
  const reported = reportedFailure(host);
  if (reported?.kept && !host.report.lastRollback?.verifying) return failedStep(reported);
  if (reported !== null) return rollbackStep(task, reported);
  if (record.requested === 'abort' && !hasCommitted(host)) return giveUp(host, 'operator', 'aborted by an operator');
  return task.phase === 'activating' ? planStarting(host) : (planOpenPorts(host) ?? planSoak(host));
}

/** Ends a task that has not changed its host, because the deployment stops. */
export function stopAt(record: DeploymentRecord, task: HostTask): DeploymentStep {
  const asked = record.requested === 'abort' ? 'aborted by an operator' : 'an operator requested a revert';
  const [kind, seen] =
    record.state === 'stopping'
      ? (['unknown', `not touched: the deployment stopped at ${record.failure?.nodeId}`] as const)
      : (['operator', asked] as const);
  return failedStep(
    failureOf(task, kind, seen, 'the deployment to continue', `run ${commandOf(record)} when you are ready`),
  );
}

/** Waits for a host, then leaves it to its guard (P3) and to the reconciler. */
export function planUnreachable(
  observation: ServiceObservation,
  record: DeploymentRecord,
  task: HostTask,
): DeploymentStep {
  const { nodeId, phase } = task;
  const isUnchanged = phase === 'pending' || phase === 'staged' || phase === 'draining';
  const limitMs = isUnchanged ? postponeAfterMs : record.options.gateTimeoutMs;
  const seen = `its daemon does not respond: ${noAnswer(findNode(observation, nodeId))}`;
  if (readHostTimer(observation, 'silent', nodeId) < limitMs && record.requested !== 'abort') {
    return waitFor(observation, hostTimerKey('silent', nodeId), nodeId, waitReason('reachable', nodeId), seen, limitMs);
  }
  const then = isUnchanged
    ? 'it is brought up to date when it returns'
    : `it rolls an open trial back automatically. Then run ${commandOf(record)} again`;
  const failure = failureOf(task, 'unknown', seen, `${nodeId} to respond`, `check the daemon of ${nodeId}; ${then}`);
  return failedStep(isUnchanged ? { ...failure, postponed: true } : failure);
}

/** Each returns null once the host's report shows that it is done. The commands are repeated if they were lost. */
const hostStepPlanners: Record<HostStep, (host: Host, limitMs: number) => DeploymentStep | null> = {
  hold: planHold,
  drain: planDrain,
  switch: planChange,
  restart: planChange,
  stop: planChange,
  start: planChange,
};

/** Plans the first of the host's steps that is not done. */
function planActivation(host: Host): DeploymentStep {
  const { record, task, report } = host;
  const overtaken = yieldToLocalRollback(record, task, report);
  if (overtaken !== null) return failedStep(overtaken);
  // A daemon that restarts has to drain once more.
  const drainsMs = 2 * (record.deployment.rotation?.drainMs ?? 0);
  const limitMs = record.options.gateTimeoutMs + timingOf(record, task).stopMs + drainsMs;
  for (const name of hostStepsOf(record, task)) {
    const step = hostStepPlanners[name](host, limitMs);
    if (step !== null) return step;
  }
  throw new Error(`no step of ${task.nodeId} changes ${record.service}`);
}

function planHold(host: Host, limitMs: number): DeploymentStep | null {
  const { observation, record, task, report, timer } = host;
  const { heldBy } = report;
  const take = drainStep(observation, record, task);
  if (heldBy !== null && heldBy.updateId !== record.id) {
    const isLeftOver = heldBy.service === record.service;
    const mayAsk = isLeftOver || report.mayAskForHold;
    return mayAsk && isDue(timer('last:drain')) ? take : waitForHost(observation, task, heldBy);
  }
  if (timer(heldBy === null ? 'first:drain' : 'first:activate') >= limitMs)
    return giveUp(
      host,
      'activate',
      `${task.nodeId} did not accept the ${heldBy === null ? 'host hold' : 'activation'}`,
    );
  return heldBy === null ? take : null;
}

function planDrain(host: Host, limitMs: number): DeploymentStep | null {
  const { observation, record, task, report, timer } = host;
  const draining = waitForDrain(observation, record, task);
  if (draining === null) return null;
  if (timer('first:drain') >= limitMs) return giveUp(host, 'activate', `${task.nodeId} did not leave the rotation`);
  const isLost = report.rotation?.state !== 'draining' && isDue(timer('last:drain'));
  return isLost ? drainStep(observation, record, task) : draining;
}

function planChange({ observation, record, task }: Host): DeploymentStep {
  const { nodeId, address, to: release } = task;
  return {
    kind: 'activate',
    nodeId,
    address,
    release,
    ...(needsLastResort(observation, record, task) && { lastResort: true }),
  };
}

/** What the leader knows about a host after it has sent the activation. */
export interface StartFacts {
  /** False if the task stops or retires the instance. */
  shouldServe: boolean;
  /** The report describes the instance after the activation. */
  hasChanged: boolean;
  isAsWanted: boolean;
  /** The report shows no effect of the activation. */
  isLost: boolean;
  /** The last activation is old enough to send another one. */
  mayRepeat: boolean;
  /** Why a page has failed the smoke test, and how long the leader has waited for the guard since. */
  failedPage: string | undefined;
  failedPageForMs: number;
  /** The new process cannot start until the old one has ended. */
  awaitsOldStop: boolean;
  activatedForMs: number;
  /** 0 until the release has started, and if its start cannot be seen. */
  startedForMs: number;
  stopMs: number;
  /** Includes the time for the smoke test. */
  readyMs: number;
  /** The leader acts this long after a deadline. */
  graceMs: number;
}

export type StartDecision =
  | { kind: 'begin-soak' }
  | { kind: 'activate-again' }
  | { kind: 'await-guard'; page: string }
  | { kind: 'await-old-stop' }
  | { kind: 'await-health' }
  | { kind: 'page-failed'; page: string }
  | { kind: 'not-stopped' }
  | { kind: 'not-started' }
  | { kind: 'not-healthy' };

function startFactsOf(host: Host): StartFacts {
  const { record, task, report, timer } = host;
  const { hasChanged, isLost } = effectOfActivation(host);
  const timing = timingOf(record, task);
  const smoke = smokeOf(host);
  const isBeside = startsBeside(record, task);
  // Until its activation arrives, a host reports the pages that failed before a collision.
  const hasOldPages = isLost && Boolean(record.deployment.collision);
  // A process that fails after its pages have passed needs no time for them, and has met the guard's deadline.
  const hasTurned = smoke?.state === 'passed' && reportedWeb(report) === 'unhealthy';
  // A stop changes the incarnation too, so without a switch the start cannot be told from it.
  const showsStart = operationOf(record, task) === null && !retires(task);
  // The time before the activation that has arrived, such as a reboot, is not the release's.
  const hasArrived = !isLost && timer('last:activate') > 0;
  const isStopping = report.incarnation === task.incarnationBefore && report.state === 'starting' && isOnTrial(host);
  // After `ready`, a process that has failed a check is unhealthy. So this one has neither passed nor failed.
  const isUnjudged = hasChanged && report.state === 'starting';
  return {
    shouldServe: shouldServe(record, task),
    hasChanged,
    isAsWanted: isAsWanted(host),
    isLost,
    mayRepeat: isDue(timer('last:activate')),
    failedPage: hasOldPages ? undefined : describeSmokeFailure(host),
    failedPageForMs: timer('smoke'),
    awaitsOldStop: isStopping && !isBeside,
    activatedForMs: hasArrived ? Math.min(timer('health'), timer('last:activate')) : timer('health'),
    startedForMs: showsStart ? timer('ready') : 0,
    stopMs: timing.stopMs,
    readyMs: timing.readyMs + (hasTurned ? 0 : smokeLimitMs(host)),
    // A daemon that restarts must check the process once more, and a slow request can delay that check.
    graceMs: guardFirstMs + (isBeside || isUnjudged ? checkSilenceMs : 0),
  };
}

/** Each operation leaves another sign in the report. */
function effectOfActivation(host: Host): Pick<StartFacts, 'hasChanged' | 'isLost'> {
  const { record, task, report } = host;
  const isNew = report.incarnation !== task.incarnationBefore;
  switch (operationOf(record, task) ?? 'switch') {
    case 'switch': {
      const hasSecrets = isOnTrial(host) || matchesSecrets(record, task, report.secrets?.installed);
      return { hasChanged: hasStarted(record, task, report), isLost: report.installed !== task.to || !hasSecrets };
    }
    case 'restart':
      return { hasChanged: isNew, isLost: !isNew };
    case 'start':
      // A reboot changes the incarnation of a stopped service too.
      return { hasChanged: true, isLost: !isNew || staysStopped(report) };
    case 'stop':
      return { hasChanged: true, isLost: !isNew || report.startsAtBoot === true };
  }
}

export function decideStart(facts: StartFacts): StartDecision {
  const { failedPage: page, activatedForMs, stopMs, readyMs, graceMs } = facts;
  if (facts.hasChanged && facts.isAsWanted) return { kind: 'begin-soak' };
  if (facts.isLost && facts.mayRepeat) return { kind: 'activate-again' };
  if (page !== undefined) {
    // The guard rolls back by itself, and the command is the fallback. Both at once could restart the previous release twice.
    return facts.failedPageForMs < guardAfterPageMs ? { kind: 'await-guard', page } : { kind: 'page-failed', page };
  }
  if (facts.awaitsOldStop && activatedForMs >= repeatMs && activatedForMs < stopMs) return { kind: 'await-old-stop' };

  const isOverdue = facts.startedForMs >= readyMs + graceMs || activatedForMs >= stopMs + readyMs + graceMs;
  if (!isOverdue) return { kind: 'await-health' };
  if (!facts.shouldServe) return { kind: 'not-stopped' };
  return facts.hasChanged ? { kind: 'not-healthy' } : { kind: 'not-started' };
}

function planStarting(host: Host): DeploymentStep {
  const { record, task, report } = host;
  const facts = startFactsOf(host);
  const decision = decideStart(facts);
  const { stopMs, readyMs } = facts;
  const seen = facts.hasChanged ? report.reason || report.state : 'not started yet';
  const tooLate = `did not become healthy within ${seconds(readyMs)} (last: ${seen})`;
  switch (decision.kind) {
    case 'begin-soak':
      return beginSoak(host);
    case 'activate-again':
      return planActivation(host);
    case 'await-guard':
      return wait(host, 'smoke', waitReason('rollback', task.nodeId), decision.page, 0);
    case 'await-old-stop': {
      const why = describeStop(stopMs, record.deployment.settings);
      return wait(host, 'health', waitReason('old-stop', task.nodeId), why, stopMs + readyMs);
    }
    case 'await-health':
      return wait(host, 'health', reasonOf(host, 'health'), seen, stopMs + readyMs);
    case 'page-failed':
      return giveUp(host, 'health', decision.page);
    case 'not-stopped':
      return giveUp(host, 'activate', `did not stop within ${seconds(stopMs + readyMs)}`);
    case 'not-started':
      return giveUp(host, 'activate', tooLate);
    case 'not-healthy':
      return giveUp(host, 'health', tooLate);
  }
}
