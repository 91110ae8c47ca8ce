/** Turns a host's evidence into a failure, and decides whether that counts against the release (P10). Pure. */

import { deployCommand } from '../../base/service-names.ts';
import { failureOf, kindOfCause } from '../../rollout/plan.ts';
import { type FailureKind, isOpen, releaseFailureKinds } from '../../rollout/record.ts';
import { postgres, redis } from '../../services/databases.ts';
import { failsTooOften } from '../../services/errors.ts';
import type { ServiceRollback } from '../../services/messages.ts';
import { describeOutOfMemory } from '../../services/out-of-memory.ts';
import { adviseOnServed } from '../../services/private-files.ts';
import { quotedDirectoryOf } from '../../services/written-names.ts';
import { workedOn } from '../model/pages.ts';
import { type DeploymentRecord, type Host, type HostFailure, isDown } from '../model/record.ts';
import { checkLogAdvice, commandOf, retires, shouldServe, startsBeside, timingOf } from '../model/task-rules.ts';
import { describeRequests, describeShares, errorLimitsFor, findDependencyFailure } from './plan-errors.ts';
import { describeServed, describeSmoke, smokeOf } from './plan-smoke.ts';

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
  return failureOf(task, kind, seen.slice(0, 300), wanted, next);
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

/** Returns the failure that the host's evidence shows. */
export function failureOfRollback(host: Host, last: ServiceRollback): HostFailure {
  const { outOfMemory } = last;
  const failure = judgeRollback(host, last);
  if (outOfMemory === undefined || failure.excused || failure.kind === 'operator') return failure;
  const why = describeOutOfMemory(outOfMemory);
  // The reason in the guard's record may say this already.
  const seen = failure.seen.includes(why) ? failure.seen : `${failure.seen}; ${why}`;
  const { record, task } = host;
  const remedy = {
    limit: 'raise `limits.memory` of that process in the manifest',
    host: `add or free memory on ${task.nodeId}`,
    unknown: `check the unit's memory limit and the free memory on ${task.nodeId}`,
  }[outOfMemory.cause];
  // Only a changed manifest makes a new release, which is not blocked.
  const again = outOfMemory.cause === 'limit' ? 'again' : 'with --again';
  return { ...failure, seen, next: `${remedy}, or make ${record.service} use less, then deploy ${again}`, outOfMemory };
}

function judgeRollback(host: Host, last: ServiceRollback): HostFailure {
  const { record, task, report } = host;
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
  const lost = lostPageOf(host);
  Object.assign(failure, lost);
  const { served } = smokeOf(host) ?? {};
  // No fault of the host explains this. The output stays on the host, because it may quote the file.
  if (served !== undefined) {
    const { image, domain } = record.deployment.settings ?? {};
    const next = adviseOnServed(served, { isImage: Boolean(image), hasDomain: Boolean(domain) });
    return { ...failure, kind: 'health', seen: describeServed(served), next, evidence: [], served };
  }
  if (last.damage !== undefined) return causedByDamage(record, failure, last.damage);
  if (last.verifying && last === report.lastBeside) return causedByDamage(record, failure, undefined);
  if (asked?.excused) return { ...failure, next: asked.next, excused: true };
  if (last.excuse !== null)
    return { ...failure, kind: 'unknown', seen: last.excuse.seen, next: last.excuse.next, excused: true };
  if (last.overload !== undefined) return causedByOverload(host, failure, last.overload);
  const { failure: smoke, previous, state } = smokeOf(host) ?? {};
  if (state === 'running' && last.cause === 'boots') failure.seen += ', while its smoke test requested a page';
  if (smoke !== undefined) {
    const ofPage = { ...failure, seen: describeSmoke(host, smoke), smoke };
    if (previous !== 'fails') return withOldProcess(record, ofPage, last);
    const sign = 'the previous release now fails this page too';
    if (!lost) return causedByOutage(record, ofPage, `${sign}, so a dependency is probably down`);
    return { ...causedByOutage(record, ofPage, sign), next: 'deploy a release that works with the new schema' };
  }
  if (last.held !== undefined) return withOldProcess(record, failure, last);
  if (last.cause === 'errors') {
    const sign = findDependencyFailure(host.observation, record, task);
    if (sign === null) return { ...failure, errors: 'release' };
    return { ...causedByOutage(record, failure, `${sign}, so a dependency is probably down`), errors: 'dependency' };
  }
  const sign = 'the previous release failed in the same way and then recovered, so a dependency was probably down';
  return report.outageIn === record.id ? causedByOutage(record, failure, sign) : failure;
}

/** Whether a release's output may say that it could not get one of these ports. */
export const namesPortError = (logTail: string[], ports: number[]): boolean =>
  logTail.some((line) => /in ?use|\b(bind|listen)\b/i.test(line) || ports.some((port) => line.includes(String(port))));

/** A lock excuses a release that had enough memory. A further port may be random, so its output can rule that out. */
function withOldProcess(
  { service, deployment }: DeploymentRecord,
  failure: HostFailure,
  { held, cause, logTail, outOfMemory }: ServiceRollback,
): HostFailure {
  if (held === undefined || outOfMemory !== undefined) return failure;
  const { ports, files } = held;
  const locks = new Set(files.map((file) => `a lock on a file in ${quotedDirectoryOf(file)}`));
  const names = [...locks, ...ports.map((port) => `port ${port}`)].join(' and ');
  const seen = `${failure.seen}, while the old process holds ${names}`;
  const mayBePort = logTail.length === 0 ? cause === 'boots' : namesPortError(logTail, ports);
  if (files.length === 0 && !mayBePort)
    return { ...failure, seen: `${seen} (if both need it, set \`overlap: false\`)` };
  const then = deployment.action === 'deploy' ? 'again' : 'before you repeat this command';
  const next = `set \`overlap: false\` in the manifest, so that the old process stops first, and run ${deployCommand(service)} ${then}`;
  return { ...failure, kind: 'unknown', seen, next };
}

/** The previous release may fail too, because it shares the database. */
function causedByOverload(
  host: Host,
  failure: HostFailure,
  { kind, of }: NonNullable<ServiceRollback['overload']>,
): HostFailure {
  const { product } = kind === 'redis' ? redis : postgres;
  const page = smokeOf(host)?.failure;
  const symptom = page === undefined ? failure.seen : describeSmoke(host, page);
  const seen = `${symptom}; the ${product} of ${host.record.service} ran out of ${of} while this release ran`;
  const next = {
    connections: `open fewer connections to ${product}, or set \`overlap: false\` if only the pools of two releases are too many`,
    memory: `make the release ask less of ${product}, or add memory on ${host.task.nodeId} and deploy with --again`,
  }[of];
  return { ...failure, seen, next, overload: of };
}

function causedByOutage(record: DeploymentRecord, failure: HostFailure, sign: string): HostFailure {
  const seen = `${failure.seen}; ${sign}`;
  const next = `check what ${record.service} depends on, such as its database, then run ${commandOf(record)} again`;
  return { ...failure, kind: 'unknown', seen, next, excused: true };
}

/** @param damage undefined if the host has not hashed its copy */
export function causedByDamage(
  record: DeploymentRecord,
  failure: HostFailure,
  damage: string | undefined,
): HostFailure {
  const finding = damage === undefined ? 'was not verified afterwards' : `was damaged: ${damage.slice(0, 300)}`;
  const seen = `${failure.seen}; this host's copy of the release ${finding}`;
  const next = `run ${commandOf(record)} again${damage === undefined ? '' : ', and check the disk of that host'}`;
  return { ...failure, kind: 'unknown', seen, next, excused: true };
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
