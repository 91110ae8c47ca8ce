/** Plans a host's soak, which ends with its commit or with a failure. Pure. */

import { emptyRelease } from '../../services/base-directory.ts';
import { findExcuse } from '../../services/blame/causes.ts';
import { factsOfTrial } from '../../services/blame/excuses.ts';
import { describePorts, findLackedPorts } from '../../services/further-ports.ts';
import type { DeploymentStep, Host } from '../model/record.ts';
import { limitsOf, repeatMs, shouldServe, timingOf } from '../model/task-rules.ts';
import { type CatchUp, catchUpOf } from '../quorum/verdict.ts';
import { seconds } from './blame.ts';
import { beginSoak, commit, giveUp, hasCommitted, isAsWanted, reasonOf, wait } from './host-trial.ts';

/** What the leader knows about a host whose instance has been as wanted once. */
export interface SoakFacts {
  hasCommitted: boolean;
  /** What became of the process that began the soak. A manual restart or a reboot replaces it; a crash ends it. */
  process: 'same' | 'replaced' | 'ended';
  isAsWanted: boolean;
  isStarting: boolean;
  /** The instance is stopped, or the host reports a fault of its own. */
  mayBeHostsFault: boolean;
  catchUp: CatchUp;
  hasUnansweredCheck: boolean;
  hasUndecidedRequests: boolean;
  /** The ports that a new instance has not got, because another service with its image holds them. */
  portsOfTwin: number[];
  healthyForMs: number;
  unwellForMs: number;
  soakMs: number;
  /** How long the soak has taken, and may take. */
  forMs: number;
  limitMs: number;
  /** The commit has been sent for longer than a host may take to accept it. */
  isCommitOverdue: boolean;
}

export type SoakDecision =
  | { kind: 'commit' }
  | { kind: 'begin-again' }
  | { kind: 'await-catch-up'; wait: DeploymentStep }
  | { kind: 'await-requests' }
  | { kind: 'await-check' }
  | { kind: 'await-soak' }
  | { kind: 'await-recovery' }
  | { kind: 'not-caught-up'; why: string }
  | { kind: 'shares-port' }
  | { kind: 'commit-ignored' }
  | { kind: 'timed-out' }
  | { kind: 'unstable' };

function soakFactsOf(host: Host): SoakFacts {
  const { record, task, report, timer } = host;
  const timing = timingOf(record, task);
  return {
    hasCommitted: hasCommitted(host),
    process: soakedProcessOf(host),
    isAsWanted: isAsWanted(host),
    isStarting: report.state === 'starting',
    mayBeHostsFault: findExcuse(record.service, factsOfTrial(report)) !== null || report.state === 'stopped',
    catchUp: catchUpOf(host),
    hasUnansweredCheck: Boolean(report.unanswered),
    hasUndecidedRequests: Boolean(report.undecided),
    portsOfTwin: portsOfTwin(host),
    healthyForMs: report.healthyForMs,
    unwellForMs: timer('unwell'),
    soakMs: timing.soakMs,
    forMs: timer('stable'),
    limitMs: limitsOf(timing).stabilizeTimeoutMs,
    isCommitOverdue: timer('first:commit') >= record.options.gateTimeoutMs,
  };
}

/**
 * Its web server would reach the inner server of the other service, and answer with that service's data. An instance
 * that has run there before is spared, because the other service may have added a port that only it needs.
 */
function portsOfTwin({ record, task, report }: Host): number[] {
  const isUsersDeploy = record.kind === 'update' && record.deployment.action === 'deploy';
  const isNew = task.direction === 'forward' && task.from?.buildHash === emptyRelease;
  return isUsersDeploy && isNew && task.twin ? findLackedPorts(task.twin.ports, report.furtherPorts ?? []) : [];
}

function soakedProcessOf({ record, task, report }: Host): SoakFacts['process'] {
  if (report.incarnation === task.incarnationTrial) return 'same';
  if (!shouldServe(record, task)) return 'replaced';
  return report.trial?.replaced?.includes(task.incarnationTrial) ? 'replaced' : 'ended';
}

export function decideSoak(facts: SoakFacts): SoakDecision {
  const { process, catchUp } = facts;
  const isOverdue = facts.forMs >= facts.limitMs;
  if (facts.hasCommitted) return { kind: 'commit' };

  if (process === 'same' && facts.isAsWanted) {
    if (catchUp.kind === 'failed') return { kind: 'not-caught-up', why: catchUp.why };
    if (catchUp.kind === 'behind') return { kind: 'await-catch-up', wait: catchUp.wait };
    // A commit needs one process that has stayed healthy for the whole soak (P4).
    const hasSoaked = !facts.hasUnansweredCheck && facts.healthyForMs >= facts.soakMs;
    if (!hasSoaked && isOverdue) return { kind: 'timed-out' };
    if (!hasSoaked) return facts.hasUnansweredCheck ? { kind: 'await-check' } : { kind: 'await-soak' };
    if (facts.hasUndecidedRequests && !isOverdue) return { kind: 'await-requests' };
    if (facts.portsOfTwin.length > 0) return { kind: 'shares-port' };
    return facts.isCommitOverdue ? { kind: 'commit-ignored' } : { kind: 'commit' };
  }

  if (process === 'replaced' && facts.isAsWanted) return { kind: 'begin-again' };
  if (isOverdue) return { kind: 'timed-out' };
  if (facts.isStarting && process !== 'ended') return { kind: 'await-recovery' };
  if (facts.mayBeHostsFault && facts.unwellForMs < repeatMs) return { kind: 'await-recovery' };
  return { kind: 'unstable' };
}

export function planSoak(host: Host): DeploymentStep {
  const { report } = host;
  const facts = soakFactsOf(host);
  const decision = decideSoak(facts);
  const waitOn = (seen: string): DeploymentStep =>
    wait(host, 'stable', reasonOf(host, 'stability'), seen, facts.limitMs);
  switch (decision.kind) {
    case 'commit':
      return commit(host);
    case 'begin-again':
      return beginSoak(host);
    case 'await-catch-up':
      return decision.wait;
    case 'await-requests':
      return waitOn(`healthy, but ${report.undecided} requests have no response yet`);
    case 'await-check':
      return waitOn(`${report.unanswered}; waiting for a check to pass`);
    case 'await-soak':
      return waitOn(`healthy, checking for ${seconds(facts.soakMs)}`);
    case 'await-recovery':
      return waitOn(report.reason);
    case 'not-caught-up':
      return giveUp(host, 'join', decision.why);
    case 'shares-port': {
      const held = `${host.task.twin?.service} runs the same image, and holds ${describePorts(facts.portsOfTwin)}`;
      return giveUp(host, 'unknown', `${held}, so it could answer for this service; set \`image.port\``);
    }
    case 'commit-ignored':
      return giveUp(host, 'unknown', 'the host did not accept the commit');
    case 'timed-out':
      return giveUp(host, 'unknown', `did not stay healthy for ${seconds(facts.soakMs)}`);
    case 'unstable': {
      const before = checksProcessOnly(host) ? 'started' : 'was healthy';
      const after = facts.process === 'same' ? `failed: ${report.reason}` : 'ended';
      return giveUp(host, 'stability', `${before}, then ${after}`);
    }
  }
}

const checksProcessOnly = ({ record, task }: Host): boolean =>
  task.direction === 'forward' && record.deployment.settings?.checksProcessOnly === true;
