/**
 * Applies the deadline watcher to a service. Each poll also counts the requests of a new release, follows a share, and
 * verifies the releases that a trial may need or blame.
 */

import { asClusterError } from '../../../errors.ts';
import { recordCopy } from '../../../services/writable-move.ts';
import type { GuardResult } from '../../trial/guard.ts';
import type { Trial } from '../../trial/trial-file.ts';
import { openTrial, readHealthyMarker, readInstalled } from '../../trial/trial-view.ts';
import { watchDeadlines } from '../../trial/watch.ts';
import { hasInstalledSecrets, type ProcessRecord, readProcess, specOf } from '../files.ts';
import { trialClock } from '../instance.ts';
import type { ServiceGuardDeps } from '../ports.ts';
import { hashFailedRelease, hasUnverifiedTrial, verifiesQuickly, verifyRollbackTargets } from '../releases/verify.ts';
import { replicasOnTrial } from '../replicas.ts';
import { isKept, restartAfterTrial } from '../requests/replica-requests.ts';
import { followShare } from '../slots/share.ts';
import { readTarget } from '../slots/slot-choice.ts';
import { isSameVersion, readRejected, readTrialProcess } from '../slots/slots.ts';
import { placeOf } from '../slots/stored-slots.ts';
import { drain, hasExecTrial, routeTraffic } from '../slots/traffic.ts';
import { createCounter } from './counting.ts';
import { createProxyVerdict } from './proxy-verdict.ts';
import { acceptNote, findFailure, isSwitched, moveTrafficBack, runServiceGuard } from './run.ts';
import { awaitsSmoke, readSmokeState, withholdVisitors } from './smoke.ts';

export interface WatchOptions {
  signal?: AbortSignal;
  /** Default 500. */
  pollMs?: number;
  /** Receives what the guard did, and errors. A repeated line is omitted. */
  log?(line: string): void;
}

/** The longest pause while a process that fails would take requests with it, or while they wait for it, ms. */
const switchedPollMs = 100;
/** How long the watcher waits for the start that follows a rollback, ms. */
const startWaitMs = 10_000;
/** The rollback target is compared this long before a deadline, ms. */
const compareAheadMs = 3_000;
/** The pause before a release is hashed again because the result could not be recorded, ms. */
const hashAgainMs = 30_000;

/**
 * Returns when no trial is open, no share lasts, the service has been told to run the installed release, a release that
 * failed has been hashed, and no more requests are counted. It retries after errors.
 */
export async function watchTrial(
  deps: ServiceGuardDeps,
  { signal, pollMs = 500, log }: WatchOptions = {},
): Promise<void> {
  let logged = '';
  const report = (line: string): void => {
    if (line !== '' && line !== logged) log?.(line);
    logged = line;
  };
  let watched: Trial | null = null;
  let verifiedFor = '';
  let verifying = 0;
  let isHashing = false;
  const hashFailed = async (): Promise<void> => {
    isHashing = true;
    try {
      for (const line of await hashFailedRelease(deps)) report(line);
    } catch (thrown) {
      retry(thrown);
      await deps.clock.sleep(hashAgainMs, signal);
    }
    isHashing = false;
  };
  const restartIfNeeded = createRestarter(deps);
  const endRejected = createRejectedEnder(deps);
  const routeHealthy = createHealthyRouter(deps);
  const count = createCounter(deps);
  const proxyVerdict = createProxyVerdict(deps);
  const retry = (thrown: unknown): true => {
    report(`${asClusterError(thrown).message}; retrying`);
    return true;
  };
  let isEnding = false;
  let hasShare = false;
  await watchDeadlines<Check>({
    base: deps.base,
    bootId: deps.bootId,
    clock: deps.clock,
    deadlineClock: trialClock(deps),
    pollMs,
    async refresh() {
      watched = openTrial(deps.base) ?? watched;
      await deps.unit.refresh?.().catch(() => {});
      recordCopy(deps);
      acceptNote(deps);
      return true;
    },
    isDue: () => (findFailure(deps) ?? proxyVerdict.failure()) !== undefined,
    async runGuard() {
      if (isSwitched(deps)) await moveTrafficBack(deps, proxyVerdict.failure());
      const latest = readProcess(deps);
      const result = runServiceGuard(deps, 'tick', findFailure(deps) ?? proxyVerdict.failure());
      report(result.notes.join('; '));
      return { latest, result };
    },
    async restartIfNeeded(dueInMs, check) {
      await restartIfNeeded(dueInMs, check);
      withholdVisitors(deps, 'on-trial');
      await routeHealthy().catch(retry);
      // A proxy that fails must not delay the hash of the failed release.
      isEnding = await endRejected().catch(retry);
      hasShare = await followShare(deps, report).catch(retry);
    },
    afterPoll(dueInMs) {
      const isCounting = count();
      proxyVerdict.poll();
      if (watched !== null && watched.id !== verifiedFor && needsRollbackTarget(deps, watched, dueInMs)) {
        verifiedFor = watched.id;
        verifying += 1;
        // Hashing can take longer than the trial, so it must not delay a deadline.
        void verifyRollbackTargets(deps, watched).then(() => verifying--);
      }
      // The rollback and its restart come first (P3).
      if (dueInMs !== null || isHashing || openTrial(deps.base) !== null) return false;
      if (!hasUnverifiedTrial(deps.base)) return verifying === 0 && !isEnding && !hasShare && !isCounting;
      void hashFailed();
      return false;
    },
    isStopped: () => signal?.aborted === true,
    sleep: (ms) =>
      deps.clock.sleep(isEnding || isSwitched(deps) || awaitsSmoke(deps) ? Math.min(ms, switchedPollMs) : ms, signal),
    onError: retry,
  });
}

/** A trial that goes well never needs its rollback target, and comparing that would slow the new release's start. */
function needsRollbackTarget(deps: ServiceGuardDeps, trial: Trial, dueInMs: number | null): boolean {
  if (openTrial(deps.base) === null) return readInstalled(deps.base) !== trial.release;
  const hasCrashed =
    (readTrialProcess(deps, trial)?.crashes ?? 0) > 0 ||
    replicasOnTrial(deps, trial.id).some(([, { crashes }]) => crashes > 0);
  return hasCrashed || (dueInMs !== null && dueInMs <= compareAheadMs) || !verifiesQuickly(deps);
}

/** The guard's result, and the latest start before the guard ran. */
interface Check {
  result: GuardResult;
  latest: ProcessRecord | null;
}

/** A restart that fails is still due at the next poll. */
function createRestarter(deps: ServiceGuardDeps): (dueInMs: number | null, check: Check | null) => Promise<void> {
  let restartDue = false;
  let restarted: string | undefined;
  return async (dueInMs, check) => {
    const latest = check === null ? readProcess(deps) : check.latest;
    restartDue ||= check !== null && check.result.rolledBack !== null;
    const refused = check?.result.action === 'disk-refused' ? check.result : undefined;
    const wanted = dueInMs === null ? readInstalled(deps.base) : (refused?.release ?? null);
    // Another guard may have died between its switch and its restart.
    restartDue ||=
      wanted !== null &&
      latest !== null &&
      // Slots and replicas follow only a start of `web`, so they need one even if it does not run.
      (latest.state === 'running' ||
        latest.slot !== undefined ||
        (latest.state === 'stopped' && latest.series !== undefined)) &&
      placeOf(latest) !== 'leaving' &&
      (latest.release !== wanted || !hasInstalledSecrets(deps.base, latest, refused)) &&
      latest.incarnation !== restarted;
    // A guard may also have died after the floor kept the release, while processes waited for the rollback.
    restartDue ||=
      dueInMs === null &&
      restarted === undefined &&
      Boolean(latest?.trialId) &&
      latest?.state !== 'stopped' &&
      isKept(deps);
    if (!restartDue) return;
    await restartAfterTrial(deps);
    restartDue = false;
    restarted = latest?.incarnation;
  };
}

/** Routes whenever a check or a smoke test that the route waits for has advanced. The function throws ClusterError. */
function createHealthyRouter(deps: ServiceGuardDeps): () => Promise<void> {
  let routed = '';
  return async () => {
    const marker = hasExecTrial(deps) ? readHealthyMarker(deps.base) : null;
    const progress = `${marker?.incarnation ?? ''}${readSmokeState(deps) ?? ''}`;
    if (progress === routed) return;
    await routeTraffic(deps);
    routed = progress;
  };
}

/**
 * After a rollback that only moved the traffic, the process that failed finishes its requests and stops, also without
 * the daemon. The function returns true while it must be called again, and throws ClusterError.
 */
function createRejectedEnder(deps: ServiceGuardDeps): () => Promise<boolean> {
  const { base, clock, unit } = deps;
  let sinceMs: number | undefined;
  let ended = '';
  return async () => {
    const web = readProcess(deps);
    const isBetweenTrials = web?.slot !== undefined && openTrial(base) === null;
    const rejected = isBetweenTrials ? readRejected(deps) : null;
    const awaitsStart = isBetweenTrials && placeOf(web) !== 'leaving' && !isSameVersion(web, readTarget(deps));
    // A trial can begin and end between two polls, so the time counts only while there is something to wait for.
    if (rejected === null ? !awaitsStart : rejected.incarnation === ended) {
      sinceMs = undefined;
      return false;
    }
    sinceMs ??= clock.nowMs();
    const waitedMs = clock.nowMs() - sinceMs;
    if (rejected === null) return waitedMs < startWaitMs;
    await routeTraffic(deps);
    const isDrained = await drain(deps, rejected.slot, 0);
    if (!isDrained && waitedMs < (specOf(base, rejected.release)?.stopMs ?? 0)) return true;
    // A request may have given the slot to another process meanwhile.
    if (readRejected(deps) !== null) await unit.restartReplicas?.([rejected.slot]);
    ended = rejected.incarnation;
    return false;
  };
}
