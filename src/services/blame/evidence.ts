/** The input of the table in causes.ts, and the questions of its rows that take more than a line. Pure. */

import { checkResponseMark, crashCounting } from '../../ports/services.ts';
import type { ServedSecret, SmokeFailure } from '../../ports/smoke.ts';
import { isCodeError } from '../failure-lines.ts';
import type { DatabaseFacts, FailureFacts, MemoryFacts, Overload } from '../messages/failure-facts.ts';
import type { ServiceRollback } from '../messages.ts';

/** What the texts need to name. */
export interface Subject {
  service: string;
  nodeId: string;
  /** How the release failed, such as "started 3 times, exit code 1". */
  symptom: string;
  /** The command that repeats the deployment. */
  command: string;
}

/** How a host says that the release has ended. */
export type Ending = Partial<
  Pick<ServiceRollback, 'cause' | 'exitCode' | 'signal' | 'logTail' | 'outOfMemory' | 'damage' | 'held'>
>;

/** What the leader adds from its record, from the rest of the report, and from other hosts. */
export interface LeaderFacts {
  /** The command is `deploy`. */
  isDeploy?: boolean;
  /** The release has failed under `watch`, after its deployment. */
  watch?: { isDamaged?: boolean; isDaemonSilent?: boolean };
  served?: { secret: ServedSecret; isImage: boolean; hasDomain: boolean };
  /** The host has not hashed its copy in time. */
  isUnverified?: boolean;
  /** The leader has ended the trial for an external cause, and has recorded that. */
  recorded?: { cause: string | undefined; next: string };
  /** A page has failed the smoke test. With `workedBefore`, it passed before the deployment's migration. */
  page?: { failure: SmokeFailure; symptom: string; previousFails: boolean; workedBefore: boolean };
  wasRequestingPage?: boolean;
  /** Where the previous release fails too many requests as well. */
  previousFailsRequests?: 'after-rollback' | 'on-other-hosts' | undefined;
  /** After the rollback, the previous release failed its checks in the same way, and then recovered. */
  previousRecovered?: boolean;
  /** The further ports of the old process that the new one did not get beside it. */
  collision?: { ports: number[]; needsShare: boolean };
  /** The ports that the host cannot close, although the manifest's `field` asks for it. */
  openPorts?: { ports: number[]; field: 'access' | 'internal'; remedy: string };
  /** The other members had no quorum, or not for long enough. `missing` says why each does not count. */
  lackedQuorum?: { isRegained: boolean; missing: string[] };
}

export type Evidence = Subject & Ending & FailureFacts & LeaderFacts;

/** The process ran and answered, so nothing that hinders a start explains this. */
export const failedRequests = ({ cause }: Evidence): boolean => cause === 'errors';

/** Without the lines that quote a response to a health check. */
const outputOf = ({ logTail = [] }: Evidence): string[] =>
  logTail.filter((line) => !line.startsWith(checkResponseMark));

const deniedAccess = /permission denied|AccessDeniedException|readonly database|unable to open database file/i;

/** A program that reports a mistake in its code has got past every earlier denial. */
export function wasDeniedAccess(evidence: Evidence): boolean {
  const output = outputOf(evidence);
  const afterMistake = output.slice(output.findLastIndex(isCodeError) + 1);
  return !failedRequests(evidence) && afterMistake.some((line) => deniedAccess.test(line));
}

/** A release's output can rule out the port as the cause of a crash. It can never establish an external cause. */
export function failedOnPort(evidence: Evidence): boolean {
  const { takenPort, crashes = 0 } = evidence;
  if (takenPort === undefined || failedRequests(evidence)) return false;
  if (crashes === 0) return takenPort.isStillTaken;
  const output = outputOf(evidence);
  return output.length === 0 || output.some((line) => /in ?use|\bbind|\blisten|\bport\b/i.test(line));
}

/** Whether a release's output may say that it could not get one of these ports. */
export const namesPortError = (logTail: string[], ports: number[]): boolean =>
  logTail.some((line) => /in ?use|\b(bind|listen)\b/i.test(line) || ports.some((port) => line.includes(String(port))));

/** A lock may always be needed. A further port may be random, so the output can rule that out. */
export function neededWhatOldHolds({ held, cause, logTail = [], outOfMemory }: Evidence): boolean {
  if (held === undefined || outOfMemory !== undefined) return false;
  if (held.files.length > 0) return true;
  return logTail.length === 0 ? cause === 'boots' : namesPortError(logTail, held.ports);
}

/** A reboot, a manual stop or an absent daemon interrupts a trial, but makes no process crash and no request fail. */
export function mayBeInterrupted(evidence: Evidence): boolean {
  const { modified, trial, crashes = 0 } = evidence;
  // A process beside has no trial, and its guard reports a manual stop only if that has ended it.
  return !modified && !failedRequests(evidence) && (crashes === 0 || trial === undefined);
}

/** Only the daemon knows whether the service's database was down at that time. */
export function onlyProxySawFailure({ cause, trial, atMs = 0 }: Evidence): boolean {
  if (cause !== 'unhealthy' || trial === undefined || trial.lastCheck?.turnedUnhealthy) return false;
  return atMs - (trial.lastCheck?.atMs ?? 0) > 3_000;
}

export function daemonWasAway({ cause, trial, atMs = 0 }: Evidence): boolean {
  if (trial === undefined) return false;
  const { lastCheck, startedAtMs, readyMs } = trial;
  if (lastCheck === null || startedAtMs === null) return true;
  // A short `ready` ends before a gap of 3 s does.
  const leastGapMs = cause === 'healthy-deadline' ? 0 : 3_000;
  const maxGapMs = Math.min(10_000, Math.max(leastGapMs, readyMs / 2));
  if (atMs - lastCheck.atMs > maxGapMs) return true;
  const cameLate = lastCheck.watchingSinceMs - startedAtMs > maxGapMs;
  return cameLate && atMs - lastCheck.watchingSinceMs < readyMs;
}

/** An open trial has no `cause` yet. */
export const awaitedCommit = ({ cause, trial }: Evidence): boolean =>
  trial?.lastCheck?.healthy === true && (cause === undefined || cause === 'commit-deadline');

const mebibyte = 2 ** 20;
/** A process needs more while it starts, and the old one may have been idle. */
const allowance = { factor: 1.5, bytes: 32 * mebibyte };
/** With less, a host spends its time rereading programs from the disk, often long before the kernel kills one. */
const scarceBytes = 32 * mebibyte;
/** A leak could hide in a longer gap between two samples. */
const maxSampleGapMs = 5_000;

const isAbout = (bytes: number, usualBytes: number): boolean =>
  bytes <= usualBytes * allowance.factor + allowance.bytes;

const hasGrown = ({ ownBytes, oldBytes, restBytes, firstRestBytes }: MemoryFacts): boolean =>
  !isAbout(ownBytes, oldBytes) || !isAbout(restBytes, firstRestBytes);

const wasScarce = ({ leastAvailableBytes }: MemoryFacts): boolean => leastAvailableBytes < scarceBytes;

const hasNoExit = ({ exitCode = null, signal = null }: Evidence): boolean => exitCode === null && signal === null;

function failedForMemory(evidence: Evidence, memory: MemoryFacts): boolean {
  const { outOfMemory, signal, exitCode } = evidence;
  if (outOfMemory !== undefined)
    return outOfMemory.cause === 'host' || (outOfMemory.cause === 'unknown' && !memory.hasLimit);
  // Without the memory controller, systemd reports such a kill as any other. A shell passes it on as 137.
  if (signal === 'SIGKILL' || exitCode === 137) return memory.killedAtMs !== undefined;
  // A host that is short of memory is slow, but it makes no process exit.
  return memory.shrunkAtMs !== undefined || (wasScarce(memory) && hasNoExit(evidence));
}

/** Returns the samples if a lack of memory explains the failure, and the release would fit on its own. */
export function findShortage(evidence: Evidence): MemoryFacts | undefined {
  const memory = evidence.surroundings?.memory;
  if (memory === undefined || memory.longestGapMs > maxSampleGapMs || memory.oldBytes === 0) return undefined;
  if (hasGrown(memory) || findOverload(evidence)?.of === 'connections') return undefined;
  return failedForMemory(evidence, memory) ? memory : undefined;
}

/** How the release has brought a database down, if it has. */
export function overloadOf({ kind, exhaustedAtMs, killedAtMs }: DatabaseFacts): Overload | undefined {
  if (exhaustedAtMs !== undefined) return { kind, of: 'connections' };
  return killedAtMs === undefined ? undefined : { kind, of: 'memory' };
}

export const findOverload = ({ surroundings, overloadedAs }: FailureFacts): Overload | undefined =>
  surroundings?.databases.map(overloadOf).find(Boolean) ?? overloadedAs;

/** The databases that may explain a failed trial. No outage makes the kernel kill a release, or makes it leak. */
export function databasesOfTrial({ surroundings, outOfMemory, watch }: Evidence): DatabaseFacts[] {
  const { databases = [], memory } = surroundings ?? {};
  const hasLeaked = memory !== undefined && (memory.killedAtMs !== undefined || wasScarce(memory)) && hasGrown(memory);
  return watch !== undefined || outOfMemory !== undefined || hasLeaked ? [] : databases;
}

/** A database that takes more than this share of `ready` to start has cost the release its time. */
const slowStartShare = 0.25;

export const startMsOf = ({ sinceMs, upAtMs = sinceMs }: DatabaseFacts): number => upAtMs - sinceMs;

export function findSlowDatabase(evidence: Evidence): DatabaseFacts | undefined {
  const wasLate = (evidence.cause === 'healthy-deadline' || evidence.cause === 'leader') && hasNoExit(evidence);
  if (!wasLate) return undefined;
  return databasesOfTrial(evidence).find((one) => !one.wasUsed && startMsOf(one) > one.readyMs * slowStartShare);
}

/** Under `watch`, an outage counts for as long as a crash does. */
export function findRecentOutage({ surroundings, watch }: Evidence): DatabaseFacts | undefined {
  if (watch === undefined || surroundings === undefined) return undefined;
  const sinceMs = surroundings.atMs - crashCounting.windowMs;
  return surroundings.databases.find(({ outage }) => outage !== undefined && outage.lastAtMs >= sinceMs);
}

/** A failed page and what the old process holds are nearer to the failure than the previous release's health is. */
export const mayBeDependency = ({ page, held }: Evidence): boolean => page === undefined && held === undefined;
