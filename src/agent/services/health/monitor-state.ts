/** The state of an instance's monitor, and its decisions. Pure: monitor.ts gathers the facts and carries them out. */

import type { FailureSigns, InstanceState, InstanceSummary } from '../../../ports/services.ts';
import type { ServiceProcess } from '../../../services/service-host.ts';
import type { CheckResult } from './checks.ts';
import {
  type Checks,
  type DiskFacts,
  type InstanceStatus,
  intervalOf,
  intervals,
  isUndecided,
  judgeInstance,
  never,
  noChecks,
  provedMs,
  recordCheck,
  unchecked,
} from './instance-status.ts';
import type { NotedCheck } from './notes.ts';
import { type CheckOutcome, failedCheck, isRateLimit } from './probe.ts';

export interface MonitorState {
  /** Those of the process that serves now. */
  checks: Checks;
  /** How the previous process ended, if it crashed outside a trial; otherwise ''. */
  crash: string;
  /** From where the committed release can be reached. */
  committedReach: Checks['reach'];
  /** When the committed release last answered 429. */
  committedLimitedMs: number;
  /** The latest incarnation on trial that was seen with an open port. */
  listening: string;
  /** Since when the daemon has run without a gap, and when it last ran. */
  watchingSinceMs: number;
  awakeMs: number;
  /** The time between two reads of an idle instance. */
  roundMs: number;
  /** Until then a command is expected to change the instance. */
  expectUntilMs: number;
  /** null until the files have been read. */
  summary: InstanceSummary | null;
  /** Their number travels with the regular heartbeats, so it is no part of `summary`. */
  crashes: ServiceProcess['recentCrashes'];
}

/** How often the process of an idle instance is read, without and with a watch on its files. */
export const pollMs = 2_000;
export const idleMs = intervals.socket.idle;
/** The margin lets a check end a whole interval before the next round. */
export const watchedPollMs = idleMs + 250;
/** How often the owner of the port is confirmed while one process passes every check. */
const ownerMs = 300_000;
/** An inner server may open its port after the trial, so the ports of a younger process are read at each check. */
const youngMs = 60_000;

export function initialState(nowMs: number): MonitorState {
  return {
    checks: noChecks(''),
    crash: '',
    committedReach: null,
    committedLimitedMs: never,
    listening: '',
    watchingSinceMs: nowMs,
    awakeMs: nowMs,
    roundMs: pollMs,
    expectUntilMs: never,
    summary: null,
    crashes: undefined,
  };
}

/** A check of `web` at its start. */
export interface StartedCheck {
  before: InstanceStatus;
  /** Those of the checked process, which may have ended since. */
  checks: Checks;
  /** The check does not confirm the owner of the port. */
  ownsSocket: boolean;
}

export interface FinishedCheck extends StartedCheck {
  answer: CheckResult;
  atMs: number;
  /** A load balancer has asked about the instance. It is read only if a release on trial has lost reach. */
  hasLoadBalancer: boolean;
  /** A watch reports each change of the instance's files. */
  isWatched: boolean;
}

export interface Judgement {
  /** 'unchanged': a healthy instance has passed again, and its files need no read. */
  kind: 'unchanged' | 'read-again';
  /** The outcome that counts. It may be a failure although the process has answered well. */
  outcome: CheckOutcome;
  /** The checks of the process, including this one. */
  checks: Checks;
}

/** Decides what a finished check of `web` means. A safeguard that fails a good answer belongs in `outcomeOf`. */
export function judge(state: MonitorState, result: FinishedCheck): Judgement {
  const { before, answer, atMs } = result;
  const outcome = outcomeOf(state, result);
  const checks = { ...result.checks };
  recordCheck(checks, outcome, atMs);
  checks.awaitsPages = answer.webHealthy === true;
  if (!result.ownsSocket) checks.ownerSeenMs = atMs;

  // A restarted daemon has not seen the process pass, but it has the traffic, so it gets no more time to start.
  const isDecided = checks.failuresInRow > (answer.cause === 'timeout' ? 1 : 0);
  const hasFailed = isDecided && !answer.webHealthy && !isRateLimit(answer);
  const hasPassedEarlier = before.process?.checked === checks.incarnation;
  if (hasFailed && before.onTrial && hasPassedEarlier) checks.wasHealthy = true;

  const isUnchanged = outcome.passed && before.state === 'healthy' && !before.onTrial && result.isWatched;
  return { kind: isUnchanged ? 'unchanged' : 'read-again', outcome, checks };
}

function outcomeOf(state: MonitorState, { before, checks, answer, hasLoadBalancer }: FinishedCheck): CheckOutcome {
  if (!answer.passed) return answer;
  // The check passes over loopback, but a load balancer on another machine would reach no host.
  if (before.onTrial && hasLoadBalancer && hasLostReach(state, checks, before)) {
    const port = before.process?.port ?? null;
    return failedCheck(`it listens on loopback only, unlike the previous release; listen on 0.0.0.0:${port}`);
  }
  return answer;
}

/** Behind the proxy, loopback is the right place. */
export const hasLostReach = ({ committedReach }: MonitorState, { reach }: Checks, { spec }: DiskFacts): boolean =>
  committedReach === 'outside' && reach === 'loopback' && spec?.domain === undefined;

/** Whether a check may skip the search for the port's owner, which costs more than the check. */
export const mayTrustOwner = (checks: Checks, { onTrial }: DiskFacts, nowMs: number): boolean =>
  !onTrial && checks.failuresInRow === 0 && nowMs - checks.ownerSeenMs < ownerMs;

export const isPollingSlowly = ({ roundMs }: MonitorState): boolean => roundMs > pollMs;

/** A second check must follow soon after the first one that has not passed, so a long pause ends. */
export const needsRecheck = (state: MonitorState, checks: Checks, answer: CheckOutcome | null): boolean =>
  !answer?.passed && checks.failuresInRow === 0 && isPollingSlowly(state);

interface PortReads {
  /** The port whose address is read, or null. */
  reachOfPort: number | null;
  otherPorts: boolean;
  imagePorts: boolean;
}

/** Decides what to read from the socket table after a check. Each read takes milliseconds. */
export function planPortReads(started: StartedCheck, answer: CheckOutcome, nowMs: number): PortReads {
  if (!answer.passed) return { reachOfPort: null, otherPorts: false, imagePorts: false };
  const { checks, ownsSocket } = started;
  const { process, spec, onTrial } = started.before;
  // Behind the proxy, the address does not decide a trial.
  const knowsReach = ownsSocket || (onTrial && spec?.domain !== undefined && checks.reach !== null);
  const isPrivate = spec?.access !== undefined || Boolean(spec?.internal);
  const isImage = spec?.image !== undefined;
  const mayChange = !ownsSocket || nowMs - (process?.startedAtMs ?? never) < youngMs;
  // An open port of a public service decides no trial either.
  const mayHaveOthers = isPrivate || isImage ? mayChange : spec?.domain !== undefined && !knowsReach;
  // A port that was found may belong to the previous release, so each check confirms it.
  const hasOtherPorts = (checks.otherPorts?.length ?? 0) > 0;
  return {
    reachOfPort: knowsReach ? null : (process?.port ?? null),
    otherPorts: mayHaveOthers || hasOtherPorts,
    imagePorts: isImage && mayChange,
  };
}

export interface NoteFacts {
  /** The status of `web` before and after the check. */
  before: InstanceStatus;
  after: InstanceStatus;
  /** Those of the checked process, including this check. */
  checks: Checks;
  /** The checked process still serves. */
  isSameProcess: boolean;
  answer: CheckResult;
  outcome: CheckOutcome;
}

type NotePlan = { kind: 'none' } | { kind: 'write'; process: ServiceProcess; check: NotedCheck };

/** Decides what the guard hears about a check. It needs notes only during a trial. */
export function planNote({ before, after, checks, isSameProcess, answer, outcome }: NoteFacts): NotePlan {
  const { process } = before;
  if (process === null || !after.onTrial) return { kind: 'none' };
  // The traffic has moved during the check, so this process is no longer the one on trial.
  if (after.findings.beside?.incarnation === process.incarnation) return { kind: 'none' };
  const healthy = isSameProcess && after.state === 'healthy';
  const reason = outcome.passed ? after.reason : outcome.seen;
  const hasTurned = checks.failuresInRow > 0 && checks.wasHealthy && process.state === 'running' && !before.isPrevious;
  const check: NotedCheck = { ...answer, healthy, seen: healthy ? '' : reason };
  if (hasTurned) check.turnedUnhealthy = true;
  return { kind: 'write', process, check };
}

interface FactsJudgement extends Pick<MonitorState, 'crash' | 'committedReach'> {
  health: Pick<InstanceStatus, 'state' | 'reason' | 'healthyForMs' | 'isUnchecked'>;
}

/** Returns the health of `web`, and what the monitor remembers for the next process. */
export function judgeFacts(
  monitor: MonitorState,
  facts: DiskFacts,
  { nowMs, stopped }: { nowMs: number; stopped: boolean },
): FactsJudgement {
  const { checks, watchingSinceMs } = monitor;
  const { process, onTrial, isPrevious } = facts;
  let { crash, committedReach } = monitor;
  if (onTrial) crash = '';
  const [state, reason] = judgeInstance(facts, checks, { nowMs, watchingSinceMs, crash, stopped });

  if (state !== 'unhealthy') crash = '';
  else if (!onTrial && process?.state === 'exited') crash = reason;

  const isCommitted = !onTrial && !isPrevious;
  const isGone = state === 'stopped' || state === 'absent';
  if (isCommitted) committedReach = isGone ? null : (checks.reach ?? committedReach);

  const healthyForMs = state === 'healthy' ? provedMs(checks) : 0;
  const isUnchecked = state === 'starting' && reason === unchecked;
  return { health: { state, reason, healthyForMs, isUnchecked }, crash, committedReach };
}

/** @param outageIn the deployment whose rollback an outage explains */
export function findingsOfChecks(
  monitor: MonitorState,
  facts: DiskFacts,
  state: InstanceState,
  outageIn: string | undefined,
): InstanceStatus['findings'] {
  const { checks } = monitor;
  const { passingSinceMs, silentSinceMs } = checks;
  const isHealthy = state === 'healthy';
  return {
    ...(isHealthy && !isUndecided(checks) && passingSinceMs !== null && { passingSince: passingSinceMs }),
    ...(isHealthy && silentSinceMs !== null && { unanswered: checks.last.seen }),
    ...(outageIn !== undefined && { outageIn }),
    ...(hasLostReach(monitor, checks, facts) && { loopbackOnly: true }),
    ...(!isHealthy && { signs: signsOf(facts.process, checks) }),
  };
}

/** A check fails for a closed port while a process crashes, so an exit says more. */
function signsOf(process: DiskFacts['process'], { last: { silentPort } }: Checks): FailureSigns {
  if (process?.state === 'exited') return { whyCode: process.whyCode ?? 'other' };
  return silentPort === undefined ? {} : { silentPort };
}

interface RoundFacts {
  web: InstanceStatus;
  all: InstanceStatus;
  /** The intervals that the replicas and the process beside need. */
  othersMs: number[];
}

/** Returns the shortest interval of any process, and whether the instance is idle enough for a watch on its files. */
export function planRound(
  { checks }: MonitorState,
  { web, all, othersMs }: RoundFacts,
): { everyMs: number; wantsWatch: boolean } {
  const everyMs = Math.min(intervalOf(web, checks), ...othersMs);
  const isSteady = all.state !== 'unhealthy' && all.outdated === undefined;
  return { everyMs, wantsWatch: everyMs >= idleMs && isSteady };
}

/** Returns the time until the next round, in ms. */
export function pauseOf(state: MonitorState, web: InstanceStatus, everyMs: number, nowMs: number): number {
  if (everyMs < pollMs) return everyMs;
  const { checks, roundMs, expectUntilMs } = state;
  // Idle instances wake up together, which costs less than one after the other.
  const untilPollMs = nowMs < expectUntilMs ? intervals.socket.starting : roundMs - (nowMs % roundMs);
  // An instance that is out of step joins the others over a few rounds, and skips no check for that.
  const dueInMs = checks.lastMs + intervalOf(web, checks) - nowMs;
  return Math.min(untilPollMs, dueInMs > 0 ? dueInMs + pollMs : roundMs) + 1;
}
