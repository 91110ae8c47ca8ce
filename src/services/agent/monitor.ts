/** Follows the health of one instance: closely while it starts or is on trial, and cheaply while it is idle. */

import { orElse } from '../../base/files.ts';
import { asClusterError } from '../../errors.ts';
import { readInstalled } from '../../host/trial/trial-view.ts';
import type { InstanceSummary, ServiceSpec } from '../../ports/services.ts';
import { readSpec } from '../../release/service-tree.ts';
import { releasePath } from '../../release/store.ts';
import { emptyRelease } from '../base-directory.ts';
import { summariseDamage } from '../guard/damage.ts';
import { isStopped, readRevisions } from '../guard/files.ts';
import { readServiceRollback } from '../guard/instance.ts';
import type { InstanceFiles } from '../guard/ports.ts';
import { readLocalRollback } from '../local-rollback/mark.ts';
import type { CheckNote, ServiceHost, ServiceProcess } from '../service-host.ts';
import type { reachOf } from '../sockets.ts';
import { type CheckResult, checkHealth, healthOf } from './checks.ts';
import { openTrialOf } from './hold.ts';
import {
  announcedOf,
  type Checks,
  type DiskFacts,
  type InstanceStatus,
  intervalOf,
  intervals,
  judge,
  never,
  noChecks,
  recordCheck,
  summarise,
  unchecked,
} from './instance-status.ts';
import { createOutageDetector } from './outage.ts';
import type { Probe } from './probe.ts';
import { createReplicaMonitor } from './replica-monitor.ts';
import { InstanceRotation, type RotationDeps } from './rotation.ts';
import type { WatchFiles } from './watch-files.ts';

export interface MonitorDeps extends RotationDeps {
  host: ServiceHost;
  probe: Probe;
  /** Without it, no release is taken to listen only on loopback. */
  reachOf?: typeof reachOf;
  /** Without it, the files of an idle instance are polled. */
  watch?: WatchFiles;
  bootId: string;
  /** Called when the summary changes. */
  onChange(): void;
}

/** No method throws or rejects. */
export interface Monitor {
  /** Each `status` updates it. */
  rotation: InstanceRotation;
  /** Combines the disk as it is now with the checks so far. */
  status(): InstanceStatus;
  lastNote(): CheckNote | null;
  /** Reads nothing. */
  summary(): InstanceSummary;
  /** Checks the instance, unless a check ended less than `maxAgeMs` ago. Callers share a running check. */
  check(maxAgeMs: number): Promise<void>;
  /** Follows the instance closely for a few seconds, because a command changes it. */
  expectChange(): void;
  run(signal: AbortSignal): Promise<void>;
}

/** How often the process of an idle instance is read, without and with a watch on its files. */
const pollMs = 2_000;
const watchedPollMs = intervals.socket.idle;
/** How often the owner of the port is confirmed while one process passes every check. */
const ownerMs = 300_000;
const expectMs = 3_000;
/** A round that is later than this means that the daemon was frozen. */
const gapMs = 2 * pollMs;
const noteMs = 250;
/** A check hangs if it takes this much longer than the one before it. */
const hangMs = 1_000;

export function createMonitor(deps: MonitorDeps, name: string): Monitor {
  const { clock, logger } = deps;
  const readFacts = createFactsReader(deps, name);
  const notes = createNotes(deps, name);
  const rotation = new InstanceRotation(deps, name);
  const watch = createWatch(deps, name, () => wake.abort());
  const outages = createOutageDetector(() => orElse(() => readServiceRollback(filesOf(deps, name)), null));
  const replicas = createReplicaMonitor(deps, name, filesOf(deps, name));
  let checks = noChecks('');
  /** Of the committed release. */
  let reach: Checks['reach'] = null;
  let roundMs = pollMs;
  let crash = '';
  let watchingSinceMs = clock.nowMs();
  let awakeMs = watchingSinceMs;
  let expectUntilMs = never;
  let wake = new AbortController();
  let checking: Promise<void> | null = null;
  let summary: InstanceSummary | null = null;
  /** Their number travels with the regular heartbeats, so it is no part of `summary`. */
  let crashes: ServiceProcess['recentCrashes'];

  const hasLostReach = (of: Checks): boolean => reach === 'outside' && of.reach === 'loopback';

  const observe = (): { web: InstanceStatus; all: InstanceStatus; summary: InstanceSummary } => {
    const { stopped, ...facts } = readFacts();
    const { process, onTrial } = facts;
    const nowMs = clock.nowMs();
    if (checks.incarnation !== (process?.incarnation ?? '')) checks = noChecks(process?.incarnation ?? '');
    const [state, reason] = judge(facts, checks, { nowMs, watchingSinceMs, crash: onTrial ? '' : crash, stopped });
    if (onTrial || state !== 'unhealthy') crash = '';
    else if (process?.state === 'exited') crash = reason;
    const healthyForMs = state === 'healthy' ? checks.lastMs - (checks.passingSinceMs ?? checks.lastMs) : 0;
    const isUnchecked = state === 'starting' && reason === unchecked;
    if (!onTrial && !facts.isPrevious)
      reach = state === 'stopped' || state === 'absent' ? null : (checks.reach ?? reach);
    const outageIn = outages.explained(process);
    const findings = {
      ...(state === 'healthy' && checks.passingSinceMs !== null && { passingSince: checks.passingSinceMs }),
      ...(outageIn !== undefined && { outageIn }),
      ...(hasLostReach(checks) && ({ loopbackOnly: true } as const)),
    };
    const web = { ...facts, state, reason, healthyForMs, isUnchecked, findings };
    const all = replicas.observe(web);
    crashes = facts.isPrevious ? undefined : process?.recentCrashes;
    rotation.observe({ ...web, state: all.findings.web ?? state });
    const before = summary;
    summary = {
      ...summarise(all, rotation.lastResort),
      ...summariseDamage(deps.host.baseOf(name)),
      ...replicas.assigned(),
    };
    if (announcedOf(before) !== announcedOf(summary)) deps.onChange();
    if (before?.state !== all.state)
      logger.info({ service: name, state: all.state, reason: all.reason }, 'service state changed');
    return { web, all, summary };
  };
  const status = (): InstanceStatus => observe().all;

  const noticeGap = (): void => {
    if (clock.nowMs() - awakeMs > roundMs + gapMs) {
      watchingSinceMs = clock.nowMs();
      checks.passingSinceMs = null;
      replicas.noteGap();
    }
    awakeMs = clock.nowMs();
  };

  const checkOnce = async (before: InstanceStatus): Promise<void> => {
    const { process, onTrial } = before;
    const mine = checks;
    const ownsSocket = !onTrial && mine.failuresInRow === 0 && clock.nowMs() - mine.ownerSeenMs < ownerMs;
    const result = await notes.timed(examine(deps, name, before, ownsSocket));
    const port = process?.port ?? null;
    if (result.seen === '' && !ownsSocket && port !== null)
      mine.reach = orElse(() => deps.reachOf?.(port) ?? null, null);
    // The check passes over loopback, but a load balancer on another machine would reach no host.
    const isCutOff = onTrial && hasLostReach(mine) && rotation.report().asked;
    const seen =
      result.seen ||
      (isCutOff ? `it listens on loopback only, unlike the previous release; listen on 0.0.0.0:${port}` : '');
    noticeGap();
    const atMs = clock.nowMs();
    recordCheck(mine, seen, atMs);
    if (process?.state === 'running' && !before.isPrevious) outages.checked(process, seen, atMs);
    // A second check must follow soon to confirm the failure.
    if (mine.failuresInRow === 1 && roundMs > pollMs) wake.abort();
    if (!ownsSocket) mine.ownerSeenMs = atMs;
    if (seen === '' && before.state === 'healthy' && !onTrial && watch.isOn()) return;
    const { web: after, all } = observe();
    if (process === null || !after.onTrial) return;
    // The answer may have come from a process that has ended since.
    const healthy = checks === mine && after.state === 'healthy';
    notes.write(process, all, watchingSinceMs, { ...result, healthy, seen: healthy ? '' : seen || after.reason });
  };

  const checkWeb = async (maxAgeMs: number, now?: InstanceStatus): Promise<void> => {
    if (clock.nowMs() - checks.lastMs < maxAgeMs) return;
    checking ??= checkOnce(now ?? observe().web).finally(() => {
      checking = null;
    });
    await checking;
  };

  const checkReplicas = (maxAgeMs: (intervalMs: number) => number): Promise<void> | undefined =>
    replicas.check(maxAgeMs)?.then(() => {
      const { web, all } = observe();
      // The leader may ask for a rollback at once, and its evidence needs the replica's name.
      if (all.onTrial && all.failing && web.process) notes.repeat(web.process, all, watchingSinceMs);
      if (replicas.intervalMs() < roundMs && roundMs > pollMs) wake.abort();
    });

  return {
    rotation,
    status,
    summary() {
      const latest = summary ?? observe().summary;
      return { ...latest, ...replicas.restarts(latest, crashes) };
    },
    async check(maxAgeMs) {
      await Promise.all([checkWeb(maxAgeMs), checkReplicas(() => maxAgeMs)]);
    },
    lastNote: notes.last,
    expectChange() {
      crash = '';
      replicas.expectAssignment();
      expectUntilMs = clock.nowMs() + expectMs;
      wake.abort();
    },
    async run(signal) {
      signal.addEventListener('abort', () => wake.abort(), { once: true });
      while (!signal.aborted) {
        if (wake.signal.aborted) wake = new AbortController();
        noticeGap();
        const { web, all } = observe();
        const everyMs = Math.min(intervalOf(web, checks), replicas.intervalMs());
        const isSettled = all.state !== 'unhealthy' && all.outdated === undefined;
        roundMs = watch.keep(everyMs >= watchedPollMs && isSettled) ? watchedPollMs : pollMs;
        // The loop goes on while a check hangs. The last check ended a little after the last round began.
        const maxAgeMs = (intervalMs: number): number => intervalMs - Math.min(everyMs, roundMs) / 2;
        void checkWeb(maxAgeMs(intervalOf(web, checks)), web);
        void checkReplicas(maxAgeMs);
        if (web.onTrial && web.process !== null) notes.keepFresh(web.process, all, watchingSinceMs);
        const nowMs = clock.nowMs();
        // Idle instances wake up together, which costs less than one after the other.
        const untilPollMs = nowMs < expectUntilMs ? intervals.socket.starting : roundMs - (nowMs % roundMs);
        const pauseMs = everyMs < pollMs ? everyMs : untilPollMs + 1;
        await clock.sleep(pauseMs, wake.signal);
      }
      watch.keep(false);
    },
  };
}

/** A watch ends at the first change, because a directory may have been replaced. */
function createWatch({ watch }: MonitorDeps, name: string, wake: () => void) {
  let end: (() => void) | null = null;
  let wasWanted = false;
  const stop = (): void => {
    end?.();
    end = null;
    wasWanted = false;
  };
  const changed = (): void => {
    stop();
    wake();
  };
  return {
    isOn: () => end !== null,
    /** Returns true if the watch was on before this round read the files, so that no change was missed. */
    keep(wanted: boolean): boolean {
      if (!wanted) stop();
      if (end !== null) return true;
      // One round without a watch keeps a stream of changes from waking the daemon all the time.
      if (wasWanted) end = watch?.(name, changed) ?? null;
      wasWanted = wanted;
      return false;
    },
  };
}

/** Passes the checks of a trial on to the guard, which reads an old note as a daemon that is away. */
function createNotes({ host, clock, bootId }: MonitorDeps, name: string) {
  type Result = CheckResult & { healthy: boolean };
  let last: CheckNote | null = null;
  let ofWeb: { incarnation: string; result: Result } | null = null;
  let tookMs = 0;
  let runningSinceMs: number | null = null;
  /** `result` is that of the process `web`. */
  const write = (web: ServiceProcess, all: InstanceStatus, watchingSinceMs: number, result: Result): void => {
    ofWeb = { incarnation: web.incarnation, result };
    const isCombined = all.processes !== undefined && result.healthy;
    const incarnation = (isCombined ? all.process : web)?.incarnation ?? '';
    const others = isCombined &&
      all.state !== 'healthy' && { healthy: false, webHealthy: true as const, seen: all.reason, ...all.failing };
    last = { ...result, ...others, incarnation, release: web.release, bootId, atMs: clock.nowMs(), watchingSinceMs };
    host.note(name, last);
  };
  /** A hanging check replaces the reason of an earlier failure. */
  const repeat = (web: ServiceProcess, all: InstanceStatus, watchingSinceMs: number): void => {
    const unanswered = { healthy: false, seen: 'no response to the health check', portTaken: false };
    const hangs = runningSinceMs !== null && clock.nowMs() - runningSinceMs > tookMs + hangMs;
    const result = ofWeb?.incarnation === web.incarnation ? ofWeb.result : unanswered;
    write(web, all, watchingSinceMs, hangs && !result.healthy ? { ...result, seen: unanswered.seen } : result);
  };
  return {
    write,
    repeat,
    last: () => last,
    timed(check: Promise<CheckResult>): Promise<CheckResult> {
      const sinceMs = clock.nowMs();
      runningSinceMs = sinceMs;
      return check.finally(() => {
        tookMs = clock.nowMs() - sinceMs;
        runningSinceMs = null;
      });
    },
    /** Repeats the latest result while a slow check runs. */
    keepFresh(web: ServiceProcess, all: InstanceStatus, watchingSinceMs: number): void {
      if (last === null || clock.nowMs() - last.atMs >= noteMs) repeat(web, all, watchingSinceMs);
    },
  };
}

/** An unreadable disk gives facts without a manifest, which make the instance unhealthy. */
function createFactsReader({ host, logger }: MonitorDeps, name: string) {
  const base = host.baseOf(name);
  let installed = '';
  let spec: ServiceSpec | null = null;
  let logged = '';
  let secrets = '';
  let localRollback: string | undefined;
  /** The revision changes only with a trial, and a committed trial has replaced the process. */
  let secretsReadFor: string | null = null;
  return (): DiskFacts & { stopped: boolean } => {
    const onTrial = openTrialOf(base) !== null;
    const adopted = host.adoption?.(name) ?? null;
    let process: ServiceProcess | null = null;
    const factsWith = (spec: ServiceSpec | null, stopped: boolean) => {
      const hasOtherSecrets = spec !== null && (process?.secrets ?? '') !== secrets;
      const isPrevious = process !== null && (process.release !== installed || hasOtherSecrets);
      return { process, installed, spec, onTrial, secrets, isPrevious, adopted, localRollback, stopped };
    };
    try {
      process = host.process(name);
      // An instance without `web` needs a series of checks too, even if it has nothing to run.
      if (process?.idle === 'web') process = { ...process, state: 'running', why: '' };
      const now = readInstalled(base) ?? emptyRelease;
      if (now !== installed) [installed, spec] = [now, null];
      if (now !== emptyRelease) spec ??= readSpec(releasePath(base, now));
      const incarnation = process?.incarnation ?? '';
      if (onTrial || secretsReadFor !== incarnation) {
        secrets = readRevisions(base).installed;
        localRollback = readLocalRollback(base, installed);
      }
      secretsReadFor = onTrial ? null : incarnation;
      return factsWith(spec, process === null && spec !== null && isStopped(base));
    } catch (thrown) {
      const { message } = asClusterError(thrown);
      if (message !== logged) logger.warn({ service: name, error: message }, 'cannot read the files of a service');
      logged = message;
      return factsWith(null, false);
    }
  };
}

async function examine(
  deps: MonitorDeps,
  name: string,
  now: InstanceStatus,
  ownsSocket: boolean,
): Promise<CheckResult> {
  const { process, spec, isPrevious, reason } = now;
  const failed = { seen: reason || 'not running', portTaken: false };
  if (spec === null || process === null || isPrevious) return failed;
  const { port, state, idle } = process;
  if (idle === 'web') return { seen: '', portTaken: false };
  try {
    if (state === 'running') return await checkHealth(deps, { name, health: healthOf(spec), port, ownsSocket });
    if (!now.onTrial || port === null) return failed;
    // Most applications exit at once if their port is taken.
    return { ...failed, portTaken: (await deps.host.listener(name, port)).owner === 'other' };
  } catch (thrown) {
    return { seen: `cannot run the health check: ${asClusterError(thrown).message}`, portTaken: false };
  }
}

/** Where the guard keeps the files of a service. */
export function filesOf({ host, bootId }: Pick<MonitorDeps, 'host' | 'bootId'>, name: string): InstanceFiles {
  const runDir = host.runDirOf?.(name);
  return { base: host.baseOf(name), bootId, ...(runDir === undefined ? {} : { runDir }) };
}
