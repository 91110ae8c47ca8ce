/** Judges an instance from its files and its health checks. It reads nothing itself: monitor.ts gathers both. */

import { shorten } from '../../../base/shorten.ts';
import { longestStallMs } from '../../../base/stall.ts';
import type { SiteSummary } from '../../../ports/services.ts';
import {
  type Adoption,
  checkSilenceMs,
  crashCounting,
  type InstanceState,
  type InstanceSummary,
  idleCheckMaxMs,
  type ProcessSummary,
  type ServiceSpec,
} from '../../../ports/services.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import type { InstanceReport } from '../../../services/messages.ts';
import type { BesideProcess, CheckNote, ServiceProcess } from '../../../services/service-host.ts';
import type { reachOf } from '../../../services/sockets.ts';
import { type CheckOutcome, checkTimeoutMs, failedCheck, isRateLimit, passedCheck } from './probe.ts';

export interface DiskFacts {
  process: ServiceProcess | null;
  installed: string;
  /** Of the installed release. null for the empty release, and if it cannot be read. */
  spec: ServiceSpec | null;
  onTrial: boolean;
  /** The revision of the installed secrets. */
  secrets: string;
  /** The process has another release or other secrets than the installed ones. */
  isPrevious: boolean;
  adopted: Adoption | null;
  localRollback?: string | undefined;
  floor?: string | undefined;
  sealed?: InstanceSummary['sealed'] | undefined;
  site?: { domains: string[]; summary: SiteSummary } | undefined;
  beside?: { process: BesideProcess; spec: ServiceSpec | null };
  /** The manifest of the previous process, while it serves on and the installed release waits beside it. */
  switchingFrom?: ServiceSpec | undefined;
}

export interface InstanceStatus extends DiskFacts {
  state: InstanceState;
  reason: string;
  healthyForMs: number;
  /** It is 'starting' only because this daemon has not checked it yet. */
  isUnchecked: boolean;
  /** What the checks have shown beside the state. */
  findings: Pick<
    InstanceReport,
    | 'passingSince'
    | 'unanswered'
    | 'outageIn'
    | 'loopbackOnly'
    | 'web'
    | 'beside'
    | 'exposed'
    | 'openPorts'
    | 'furtherPorts'
    | 'lackedPorts'
    | 'signs'
    | 'oldProcess'
    | 'member'
  >;
  /** The rest is absent unless the instance has other processes than `web`. `process` then has its incarnation. */
  processes?: ProcessSummary[];
  /** A replica that still runs an earlier release or earlier secrets. */
  outdated?: ServiceProcess;
  failing?: Pick<CheckNote, 'replica' | 'late'>;
}

/** The checks of one incarnation. */
export interface Checks {
  incarnation: string;
  lastMs: number;
  /** The first check of the current series of passed ones; null after a failure. */
  passingSinceMs: number | null;
  /** The length of the series that stalls of the daemon have ended since the last failure. */
  earlierMs: number;
  /** The latest passed check, and for a worker the start that passed it. */
  passedMs: number;
  passedIn?: string;
  /** Since when all checks have timed out, and since when recycling has explained all failures. */
  silentSinceMs: number | null;
  recyclingSinceMs: number | null;
  /** The latest 429, and the number of other HTTP statuses that have failed a check since the latest passed one. */
  limitedMs: number;
  badStatuses: number;
  /** Its latest answer other than 429 was a good one, whatever its smoke test says. */
  answeredWell?: boolean;
  /** At its latest check, its smoke test still waited for a page. That time does not count against `ready`. */
  awaitsPages?: boolean;
  wasHealthy: boolean;
  /** It was on trial before this daemon started, so it may have passed the checks of the previous one. */
  isInherited: boolean;
  failuresInRow: number;
  /** Before the first check, it is a failure with the reason `unchecked`. */
  last: CheckOutcome;
  ownerSeenMs: number;
  /** From where its port could be reached when the owner was last confirmed. */
  reach: ReturnType<typeof reachOf>;
  /** With a domain or an image: see `findOtherPorts`. */
  otherPorts?: number[];
  /** See `findImagePorts`. */
  imagePorts?: number[];
  /** The next check must not wait for its interval. */
  isDue?: boolean;
}

export const never = Number.NEGATIVE_INFINITY;
/** Intervals between checks, in ms. An `exec` check starts a process, so it runs less often. */
export const intervals = {
  socket: { starting: 200, trial: 500, failing: 2_000, idle: 10_000 },
  exec: { starting: 500, trial: 1_000, failing: 10_000, idle: idleCheckMaxMs },
};
/** The longest usual window of a rate limit. */
const rateWindowMs = 3_600_000;
/** After a crash, a process without a health check is healthy again when it has run this long. */
const recoverMs = 5_000;
/** After a boot, the daemon may start this much earlier than a service. */
const bootMs = 60_000;

export const unchecked = 'not checked yet';

export function noChecks(incarnation: string, isInherited = false): Checks {
  const times = { lastMs: never, passingSinceMs: null, earlierMs: 0, passedMs: never, ownerSeenMs: never };
  const excuses = { silentSinceMs: null, recyclingSinceMs: null, limitedMs: never, badStatuses: 0 };
  const results = { wasHealthy: false, failuresInRow: 0, last: failedCheck(unchecked), reach: null };
  return { incarnation, isInherited, ...times, ...excuses, ...results };
}

/**
 * Turns a 429 into a passed check if it counts as one. Our own checks can use up a rate limit. But a limit
 * also hides a broken release, so a new one must have passed its previous check, or share the limit of the committed one.
 * @param committedLimitedMs when the committed release last answered 429
 */
export function excuseRateLimit<Result extends CheckOutcome>(
  checks: Checks,
  result: Result,
  { nowMs, isNew, committedLimitedMs }: { nowMs: number; isNew: boolean; committedLimitedMs: number },
): Result {
  if (!isRateLimit(result)) {
    if (result.cause !== 'timeout') checks.answeredWell = result.passed;
    return result;
  }
  checks.limitedMs = nowMs;
  const isShared = checks.badStatuses === 0 && nowMs - committedLimitedMs < rateWindowMs;
  return !isNew || isShared || checks.answeredWell ? { ...result, ...passedCheck, cause: undefined } : result;
}

/** A timeout of a healthy process neither passes nor fails, until the silence has lasted too long (P4). */
export function recordCheck(checks: Checks, outcome: CheckOutcome, atMs: number): void {
  const { passed, seen, cause } = outcome;
  checks.lastMs = atMs;
  checks.isDue = false;
  checks.last = passed ? passedCheck : failedCheck(seen, cause);
  const isSilent = cause === 'timeout' && (checks.wasHealthy || checks.isInherited) && checks.failuresInRow === 0;
  checks.silentSinceMs = isSilent ? (checks.silentSinceMs ?? atMs - checkTimeoutMs) : null;
  if (checks.silentSinceMs !== null && atMs - checks.silentSinceMs < checkSilenceMs) return;
  if (passed) checks.passedMs = atMs;
  else checks.earlierMs = 0;
  checks.badStatuses = passed ? 0 : checks.badStatuses + Number(typeof cause === 'number' && !isRateLimit(outcome));
  checks.wasHealthy ||= passed;
  // The earlier timeouts confirm this one.
  checks.failuresInRow = passed ? 0 : checks.failuresInRow + (isSilent ? 2 : 1);
  checks.passingSinceMs = passed ? (checks.passingSinceMs ?? atMs) : null;
}

/** Time without checks proves nothing. A stall only pauses the soak, because a second one may not fit into the trial. */
export function recordGap(checks: Checks, gapMs: number): void {
  checks.earlierMs = gapMs > longestStallMs ? 0 : Math.max(checks.earlierMs, provedMs(checks));
  checks.passingSinceMs = null;
}

/** The time from the first to the latest passed check since the last failure, without stalls, in ms. */
export const provedMs = ({ passingSinceMs, passedMs, earlierMs }: Checks): number =>
  passingSinceMs === null ? 0 : earlierMs + passedMs - passingSinceMs;

/** Whether the latest check has neither passed nor failed. */
export const isUndecided = ({ failuresInRow, silentSinceMs, recyclingSinceMs }: Checks): boolean =>
  failuresInRow === 0 && (silentSinceMs ?? recyclingSinceMs) !== null;

interface Circumstances {
  nowMs: number;
  watchingSinceMs: number;
  /** How the previous process ended, if it crashed outside a trial; otherwise ''. */
  crash: string;
  stopped: boolean;
}

export type Verdict = [state: InstanceState, reason: string];

export function judgeInstance(facts: DiskFacts, checks: Checks, around: Circumstances): Verdict {
  const { process, installed, spec, onTrial, isPrevious, switchingFrom } = facts;
  if (switchingFrom !== undefined && process?.state === 'running')
    return judgeRunning({ spec: switchingFrom, onTrial: false, upMs: around.nowMs - process.startedAtMs }, checks, '');
  if (isPrevious && process?.state === 'running') return ['starting', 'the previous release is stopping'];
  if (installed === emptyRelease) return ['absent', 'not deployed on this node'];
  if (spec === null) return ['unhealthy', "cannot read the installed release; see the daemon's log"];
  if (around.stopped) return ['stopped', 'stopped'];
  if (process === null)
    return [around.nowMs - around.watchingSinceMs < bootMs ? 'starting' : 'unhealthy', 'not started'];
  if (isPrevious && (onTrial || process.state === 'exited')) return ['starting', 'not started'];
  if (process.state === 'stopped') return ['stopped', process.why || 'stopped'];
  if (process.state === 'exited') return [process.whyCode === 'restarting' ? 'starting' : 'unhealthy', process.why];
  return judgeRunning({ spec, onTrial, upMs: around.nowMs - process.startedAtMs }, checks, around.crash);
}

/** Users and load balancers see an instance that serves throughout a switch. A command must wait for its end. */
export function untilSwitched(now: InstanceStatus): InstanceStatus {
  if (now.switchingFrom === undefined) return now;
  const { passingSince: _passingSince, ...rest } = now.findings;
  const findings = { ...rest, ...(rest.web && ({ web: 'starting' } as const)) };
  return { ...now, state: 'starting', reason: 'the traffic is about to move', healthyForMs: 0, findings };
}

function judgeRunning(
  { spec, onTrial, upMs }: { spec: ServiceSpec; onTrial: boolean; upMs: number },
  { wasHealthy, failuresInRow, awaitsPages, last: { seen, cause } }: Checks,
  crash: string,
): Verdict {
  // A crash loop keeps one state and one reason, so that it does not rewrite the node's record at each start (P12).
  const isRecovering = spec.health.kind === 'process' ? upMs < recoverMs : !wasHealthy && upMs < spec.readyMs;
  if (crash !== '' && isRecovering) return ['unhealthy', crash];
  if (!wasHealthy) return [upMs < spec.readyMs || failuresInRow === 0 || awaitsPages ? 'starting' : 'unhealthy', seen];
  // Outside a trial, a second check must confirm any failure but a closed port.
  return failuresInRow < (onTrial || cause === 'refused' ? 1 : 2) ? ['healthy', ''] : ['unhealthy', seen];
}

export function intervalOf(
  { state, spec, onTrial, process }: Pick<InstanceStatus, 'state' | 'spec' | 'onTrial' | 'process'>,
  checks: Checks,
): number {
  const { failuresInRow, badStatuses, limitedMs, lastMs } = checks;
  const every = spec?.health.kind === 'exec' ? intervals.exec : intervals.socket;
  const isLimited = lastMs - limitedMs < every.starting;
  if (state === 'starting') {
    // Each answer during a long warm-up may count against a rate limit.
    const sparingMs = isLimited ? every.failing : (badStatuses * every.starting) / 2;
    return Math.max(every.starting, Math.min(sparingMs, (spec?.readyMs ?? 0) / 20, every.failing));
  }
  if (onTrial || isUndecided(checks)) return isLimited ? every.failing : every.trial;
  return process?.state === 'running' && failuresInRow > 0 ? every.failing : every.idle;
}

export function countRestarts(
  crashes: ServiceProcess['recentCrashes'],
  nowMs: number,
): Pick<InstanceSummary, 'restarts' | 'lastCrash'> {
  const restarts = crashes?.atMs.filter((atMs) => nowMs - atMs < crashCounting.windowMs).length;
  return crashes && restarts ? { restarts, lastCrash: shorten(crashes.why, 120) } : {};
}

/** The reasons through which a start passes, and the times of each round, travel with the regular heartbeats. */
export function announcedOf(summary: InstanceSummary | null): string {
  if (summary === null) return '';
  const rounds = summary.rounds && [summary.rounds.revision, summary.rounds.spans.length];
  return JSON.stringify({
    ...withoutStartReason(summary),
    processes: summary.processes?.map(withoutStartReason),
    rounds,
  });
}

const withoutStartReason = (one: { state: InstanceState }): object =>
  one.state === 'starting' ? { ...one, reason: undefined } : one;

export function summarise(now: InstanceStatus, lastResort: boolean): InstanceSummary {
  const { installed, spec, state, reason, process, onTrial, secrets, adopted, site } = now;
  const { beside, exposed, openPorts, furtherPorts, oldProcess } = now.findings;
  const port = spec === null || now.findings.web === 'absent' ? null : (process?.port ?? spec.port);
  return {
    release: installed,
    version: spec?.version ?? '',
    state,
    ...(reason === '' || state === 'absent' ? {} : { reason: shorten(reason, 120) }),
    ...(spec !== null && now.processes && { processes: now.processes }),
    ...(port === null ? {} : { port }),
    ...(onTrial ? { onTrial } : {}),
    ...(secrets !== '' && { secrets }),
    ...(lastResort && { lastResort }),
    ...(now.localRollback && { localRollback: now.localRollback }),
    ...(now.floor && { floor: now.floor }),
    ...(now.sealed && { sealed: now.sealed }),
    ...(adopted !== null && { adopted }),
    ...(now.findings.outageIn !== undefined && { outageIn: now.findings.outageIn }),
    ...(beside && { beside: { release: beside.release, state: beside.state } }),
    ...(exposed && { exposed }),
    ...(oldProcess && { oldProcess }),
    ...(openPorts && { openPorts }),
    ...(furtherPorts && { furtherPorts }),
    ...(site && { site: site.summary }),
  };
}
