/** Follows the rollback of one host until its outcome can be recorded. Pure. */

import { failedStep, rollbackStep } from '../../rollout/plan.ts';
import { type DeploymentStep, type Host, type HostFailure, isDown } from '../model/record.ts';
import { isDue, repeatMs, runsTarget } from '../model/task-rules.ts';
import { failureFor, seconds, withVerdict } from './blame.ts';
import { commit, drainAndRollBack, hasCommitted, isOnTrial, reportedFailure, wait } from './host-trial.ts';
import { dependencyLimitMs } from './plan-errors.ts';
import { waitForDrain } from './plan-rotation.ts';
import { smokeLimitMs, smokeOf } from './plan-smoke.ts';
import { waitReason } from './waits.ts';

/** What the leader knows about a host whose task rolls back. */
export interface RollbackFacts {
  trial: OpenTrial | { kind: 'committed' } | { kind: 'ended-without-report' } | RolledBackTrial;
  isAborted: boolean;
  /** How long the rollback has taken, and may take. */
  forMs: number;
  limitMs: number;
}

export interface OpenTrial {
  kind: 'open';
  /** The wait for the instance to leave the rotation, or null if it may stop. */
  drain: DeploymentStep | null;
  drainLimitMs: number;
  hasBegunDrain: boolean;
  /** The last command to roll back is old enough to send another one. */
  mayRepeat: boolean;
}

export interface RolledBackTrial {
  kind: 'rolled-back';
  /** As the host reports it. */
  failure: HostFailure;
  /** The host hashes its copy of the release, because a damaged copy excuses the failure. */
  isHashing: boolean;
  hashLimitMs: number;
  /** The previous release is 'down-as-before' if it does no worse than before the task. */
  previous: 'back' | 'down-as-before' | 'awaited';
  /** How long the previous release has had, and gets, to show that it fails in the same way. */
  comparedForMs: number;
  compareMs: number;
}

export type RollbackDecision =
  | { kind: 'roll-back' }
  | { kind: 'drain-and-roll-back' }
  | { kind: 'await-drain'; wait: DeploymentStep }
  | { kind: 'await-rollback' }
  | { kind: 'timed-out' }
  | { kind: 'record-commit' }
  | { kind: 'fail-as-recorded' }
  | { kind: 'await-hash'; failure: HostFailure; limitMs: number }
  | { kind: 'await-comparison'; limitMs: number }
  | { kind: 'await-previous' }
  | { kind: 'not-hashed'; failure: HostFailure }
  | { kind: 'kept'; failure: HostFailure }
  | { kind: 'rolled-back'; failure: HostFailure }
  | { kind: 'previous-unhealthy'; failure: HostFailure };

function rollbackFactsOf(host: Host): RollbackFacts {
  const { record, timer } = host;
  return {
    trial: trialOf(host),
    isAborted: record.requested === 'abort',
    forMs: timer('rollback'),
    limitMs: record.options.rollbackTimeoutMs,
  };
}

function trialOf(host: Host): RollbackFacts['trial'] {
  const { observation, record, task, report, timer } = host;
  if (isOnTrial(host)) {
    return {
      kind: 'open',
      drain: waitForDrain(observation, record, task),
      drainLimitMs: (record.deployment.rotation?.drainMs ?? 0) + 2 * repeatMs,
      hasBegunDrain: report.rotation?.state === 'draining',
      mayRepeat: isDue(timer('last:rollback')),
    };
  }
  if (hasCommitted(host)) return { kind: 'committed' };
  const failure = reportedFailure(host);
  if (failure === null) return { kind: 'ended-without-report' };
  const pageMs = smokeOf(host)?.previous === 'awaited' && report.state !== 'stopped' ? smokeLimitMs(host) : 0;
  return {
    kind: 'rolled-back',
    failure,
    isHashing: report.lastRollback?.verifying === true,
    // Hashing the release takes no longer than staging it did.
    hashLimitMs: record.options.stageTimeoutMs,
    previous: previousReleaseOf(host),
    comparedForMs: timer('back'),
    compareMs: failure.errors === 'release' ? dependencyLimitMs(report) : pageMs,
  };
}

function previousReleaseOf({ record, task, report }: Host): RolledBackTrial['previous'] {
  const runsPrevious = !runsTarget(record, task, report);
  if (report.state === 'stopped' || (runsPrevious && !isDown(report.state))) return 'back';
  // The next host must not stop its `web` before this one serves again, even if a worker was down before.
  const servesAgain = task.webBefore !== 'healthy' || (runsPrevious && report.web === 'healthy');
  return isDown(task.stateBefore) && servesAgain ? 'down-as-before' : 'awaited';
}

export function decideRollback(facts: RollbackFacts): RollbackDecision {
  const { trial } = facts;
  switch (trial.kind) {
    case 'open':
      return decideOpenTrial(facts, trial);
    case 'committed':
      // The response to the commit was lost (P5).
      return { kind: 'record-commit' };
    case 'ended-without-report':
      return { kind: 'fail-as-recorded' };
    case 'rolled-back':
      return decideRolledBackTrial(facts, trial);
  }
}

function decideOpenTrial({ forMs, limitMs }: RollbackFacts, trial: OpenTrial): RollbackDecision {
  if (forMs >= limitMs) return { kind: 'timed-out' };
  if (trial.drain !== null && forMs < trial.drainLimitMs) {
    const isLost = !trial.hasBegunDrain && trial.mayRepeat;
    return isLost ? { kind: 'drain-and-roll-back' } : { kind: 'await-drain', wait: trial.drain };
  }
  return trial.mayRepeat ? { kind: 'roll-back' } : { kind: 'await-rollback' };
}

function decideRolledBackTrial({ forMs, limitMs, isAborted }: RollbackFacts, trial: RolledBackTrial): RollbackDecision {
  const { failure, previous } = trial;
  if (trial.isHashing && failure.kind !== 'operator') {
    if (isAborted || forMs >= trial.hashLimitMs) return { kind: 'not-hashed', failure };
    return { kind: 'await-hash', failure, limitMs: trial.hashLimitMs };
  }
  if (failure.kept) return { kind: 'kept', failure };
  if (previous === 'back' && !isAborted && trial.comparedForMs < trial.compareMs)
    return { kind: 'await-comparison', limitMs: trial.compareMs };
  if (previous !== 'awaited') return { kind: 'rolled-back', failure };
  if (isAborted || forMs >= limitMs) return { kind: 'previous-unhealthy', failure };
  return { kind: 'await-previous' };
}

const whyKept = ({ from }: Host['task']): string =>
  from === null ? 'the host has no other release' : 'the minimum version forbids it';

export function planRollingBack(host: Host): DeploymentStep {
  const { record, task, report } = host;
  const { nodeId } = task;
  const facts = rollbackFactsOf(host);
  const decision = decideRollback(facts);
  const recorded = task.failure ?? failureFor(host, 'unknown', 'no reason recorded');
  const reason = waitReason('rollback', nodeId);
  switch (decision.kind) {
    case 'roll-back':
      return rollbackStep(task, recorded);
    case 'drain-and-roll-back':
      return drainAndRollBack(host, recorded);
    case 'await-drain':
      return decision.wait;
    case 'await-rollback':
      return wait(host, 'rollback', reason, 'still on trial', facts.limitMs);
    case 'timed-out': {
      const seen = `${recorded.seen}; not rolled back within ${seconds(facts.limitMs)}`;
      return failedStep(failureFor(host, 'unknown', seen));
    }
    case 'record-commit':
      return commit(host);
    case 'fail-as-recorded':
      return failedStep(recorded);
    case 'await-hash': {
      const outcome = decision.failure.kept ? whyKept(task) : 'rolled back';
      return wait(host, 'rollback', reason, `${outcome}; hashing the release that failed`, decision.limitMs);
    }
    case 'await-comparison': {
      const seen = 'rolled back; checking whether the previous release fails requests too';
      return wait(host, 'back', reason, seen, decision.limitMs);
    }
    case 'await-previous':
      return wait(host, 'rollback', reason, report.reason || 'not started yet', facts.limitMs);
    case 'not-hashed': {
      const failure = withVerdict(record, decision.failure, { isUnverified: true });
      return { kind: failure.kept ? 'failed' : 'rolledBack', nodeId, failure };
    }
    case 'kept':
      return failedStep(decision.failure);
    case 'rolled-back':
      return { kind: 'rolledBack', nodeId, failure: decision.failure };
    case 'previous-unhealthy': {
      const seen = `${decision.failure.seen}; the previous release is not healthy yet`;
      return { kind: 'rolledBack', nodeId, failure: { ...decision.failure, seen } };
    }
  }
}
