/**
 * Gathers the evidence of a failure from a host's report and the record, and applies the verdict of the table in
 * services/blame/causes.ts (P10). Pure.
 */

import { shorten } from '../../base/shorten.ts';
import type { FailureSigns } from '../../ports/services.ts';
import { failureOf, kindOfCause } from '../../rollout/plan.ts';
import { type FailureKind, isOpen, releaseFailureKinds } from '../../rollout/record.ts';
import { judge } from '../../services/blame/causes.ts';
import type { Ending, Evidence, LeaderFacts, Subject } from '../../services/blame/evidence.ts';
import { hostEvidenceOf } from '../../services/blame/excuses.ts';
import { failsTooOften } from '../../services/errors.ts';
import type { FailureFacts } from '../../services/messages/failure-facts.ts';
import type { ServiceRollback } from '../../services/messages.ts';
import { describeOutOfMemory } from '../../services/out-of-memory.ts';
import { workedOn } from '../model/pages.ts';
import { type DeploymentRecord, type Host, type HostFailure, isDown } from '../model/record.ts';
import { checkLogAdvice, commandOf, retires, shouldServe, startsBeside, timingOf } from '../model/task-rules.ts';
import { describeRequests, describeShares, errorLimitsFor, findDependencyFailure } from './plan-errors.ts';
import { describeSmoke, smokeOf } from './plan-smoke.ts';

/** The record is one value in the store, so only the first failures keep the application's output. */
const evidenceLimits = { failures: 5, lines: 30, lineLength: 400 };

export const seconds = (ms: number): string => `${ms / 1000}s`;

export function failureFor({ record, task }: Host, kind: FailureKind, seen: string): HostFailure {
  const goal = kind === 'join' ? 'catch up' : 'be healthy';
  const wanted = `${record.service} to ${shouldServe(record, task) ? goal : 'stop'} on ${task.nodeId}`;
  let next = checkLogAdvice(record, task.nodeId);
  if (kind === 'operator') next = `run ${commandOf(record)} when you are ready`;
  else if (releaseFailureKinds.includes(kind) && task.from?.buildHash !== task.to && !retires(task)) {
    next = `check \`claudecluster logs ${record.service} --release ${task.to.slice(0, 12)}\`, then deploy a fixed release`;
  }
  return failureOf(task, kind, shorten(seen, 300), wanted, next);
}

/** Returns the page that the task's release has failed since the migration. A host with a full disk may forget it. */
export function lostPageOf(host: Host): Pick<HostFailure, 'lostPage'> | undefined {
  const { record, task } = host;
  const lostPage = smokeOf(host)?.lostPage ?? task.failure?.lostPage;
  const lost = workedOn(record.deployment, task.nodeId).find(({ page }) => page === lostPage);
  return lost && { lostPage: lost.page };
}

/** Hosts that switch together fail together, before the record shows the failure of any. */
function keepsOutput({ record, task }: Host): boolean {
  if (record.deployment.overlap && !isOpen(task))
    return record.failure?.nodeId === task.nodeId || record.tasks.slice(0, evidenceLimits.failures).includes(task);
  const others = record.tasks.filter((other) => other !== task && (other.failure?.evidence.length ?? 0) > 0);
  return others.length < evidenceLimits.failures || !isDown(task.stateBefore);
}

/** Returns the failure with the verdict that these facts lead to. Its `seen` is the symptom. */
export function withVerdict(
  record: DeploymentRecord,
  failure: HostFailure,
  facts: Omit<Evidence, keyof Subject>,
): HostFailure {
  const subject = {
    service: record.service,
    nodeId: failure.nodeId,
    symptom: failure.seen,
    command: commandOf(record),
  };
  const { blames, ...verdict } = judge({ ...facts, ...subject });
  // Only the kinds in `releaseFailureKinds` block a release.
  if (blames === 'release') return { ...failure, ...verdict };
  return { ...failure, ...verdict, kind: 'unknown', ...(blames === 'external' && { excused: true }) };
}

/** Returns the failure that the host's evidence shows. */
export function failureOfRollback(host: Host, last: ServiceRollback): HostFailure {
  const { record, task } = host;
  const asked = last.cause === 'leader' ? task.failure : null;
  const kind = asked?.kind ?? kindOfCause[last.cause] ?? 'unknown';
  const lines = keepsOutput(host) ? last.logTail.slice(-evidenceLimits.lines) : [];
  const failure: HostFailure = {
    ...failureFor(host, kind, asked?.seen ?? describeFailure(host, last)),
    phase: task.failure?.phase ?? task.phase,
    evidence: lines.map((line) => line.slice(0, evidenceLimits.lineLength)),
  };
  if (asked?.kind === 'operator') return failure;
  // A fault of the host excuses the release, but must not hide what its migration has done.
  Object.assign(failure, lostPageOf(host));
  const recorded = asked?.excused && { recorded: { cause: asked.cause, next: asked.next } };
  const ofHost = hostEvidenceOf(last);
  const facts = { ...ofHost, ...pageFactsOf(host, last), ...leaderFactsOf(host, last), ...recorded };
  const verdict = withVerdict(record, failure, facts);
  const { sharedWith } = ofHost;
  const judged = { ...verdict, signs: verdict.excused ? {} : signsOf(ofHost), ...(sharedWith && { sharedWith }) };
  // The output stays on the host, because it may quote the file.
  return judged.served === undefined ? judged : { ...judged, kind: 'health', evidence: [] };
}

/** A check fails for a closed port while a process crashes, so an exit says more. */
function signsOf({ cause, lastExit, failedCheck }: Ending & FailureFacts): FailureSigns {
  if (lastExit !== undefined) return { whyCode: lastExit };
  if (failedCheck?.cause === 'no-program') return { whyCode: 'no-program' };
  return cause === 'boots' || failedCheck?.silentPort === undefined ? {} : { silentPort: failedCheck.silentPort };
}

function pageFactsOf(host: Host, last: ServiceRollback): LeaderFacts {
  const { served, failure, previous, state } = smokeOf(host) ?? {};
  const { image, domain } = host.record.deployment.settings ?? {};
  const page = failure && {
    failure,
    symptom: describeSmoke(host, failure),
    previousFails: previous === 'fails',
    workedBefore: lostPageOf(host) !== undefined,
  };
  return {
    ...(served && { served: { secret: served, isImage: Boolean(image), hasDomain: Boolean(domain) } }),
    ...(page && { page }),
    wasRequestingPage: state === 'running' && last.cause === 'boots',
  };
}

function leaderFactsOf({ observation, record, task, report }: Host, last: ServiceRollback): LeaderFacts {
  return {
    isDeploy: record.deployment.action === 'deploy',
    // After a rollback, plan-rollback.ts waits for the hash. The wait for a process beside has ended by now.
    isUnverified: last.verifying === true && last === report.lastBeside,
    previousFailsRequests: last.cause === 'errors' ? findDependencyFailure(observation, record, task) : undefined,
    previousRecovered: report.outageIn === record.id,
  };
}

/** After a switch the process has been healthy, so the guard's own reason says more than a count or a deadline. */
function describeFailure({ observation, record, task, report }: Host, last: ServiceRollback): string {
  if (last.cause === 'errors') {
    const { requests } = last;
    const limits = errorLimitsFor(record, task);
    const isOwn = last !== report.lastBeside || (requests && limits && failsTooOften(limits, requests));
    if (!isOwn) return describeShares(observation, record, task);
    if (requests !== undefined) return describeRequests(record, task, requests);
  }
  const hasSwitched = startsBeside(record, task) && last !== report.lastBeside;
  return hasSwitched ? last.why : describeRollback(last, timingOf(record, task).readyMs);
}

function describeRollback(
  { cause, starts, signal, exitCode, lastCheck, why, outOfMemory }: ServiceRollback,
  readyMs: number,
): string {
  if (cause === 'healthy-deadline')
    return `did not become healthy within ${seconds(readyMs)}${lastCheck === '' ? '' : ` (last: ${lastCheck})`}`;
  // A release that is incomplete or has changed its own files has this cause too, but no exit.
  if (cause !== 'boots' || (signal === null && exitCode === null)) return why;
  const started = starts === 1 ? 'started once' : `started ${starts} times`;
  if (outOfMemory !== undefined) return `${started}, ${describeOutOfMemory(outOfMemory)}`;
  return signal === null ? `${started}, exit code ${exitCode}` : `${started}, signal ${signal}`;
}
