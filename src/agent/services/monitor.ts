/** Follows the health of one instance: closely while it starts or is on trial, and cheaply while it is idle. */

import { orElse } from '../../base/files.ts';
import { readOutage } from '../../guard/service/counts.ts';
import { summariseDamage } from '../../guard/service/damage.ts';
import { summariseDatabase } from '../../guard/service/database-record.ts';
import { summariseOutdated } from '../../guard/service/database-restart.ts';
import { specOf } from '../../guard/service/files.ts';
import { awaitsCopy, readServiceRollback } from '../../guard/service/instance.ts';
import { findOldProcess } from '../../guard/service/old-process.ts';
import type { InstanceFiles } from '../../guard/service/ports.ts';
import { type InstanceSummary, webProcess } from '../../ports/services.ts';
import type { CheckNote, ServiceHost, ServiceProcess } from '../../services/service-host.ts';
import type { reachOf } from '../../services/sockets.ts';
import { type BesideDeps, closelyMs, createBesideMonitor } from './beside-monitor.ts';
import { type CheckResult, examine, stillCopying } from './checks.ts';
import { createDataWatch } from './data-watch.ts';
import { createFactsReader } from './disk-facts.ts';
import { createFaultWatch } from './fault-watch.ts';
import { createFindings, type Findings, type FindingsDeps } from './findings.ts';
import {
  announcedOf,
  type Checks,
  excuseRateLimit,
  type InstanceStatus,
  intervalOf,
  intervals,
  isUndecided,
  judge,
  never,
  noChecks,
  provedMs,
  recordCheck,
  recordGap,
  summarise,
  unchecked,
  untilSwitched,
} from './instance-status.ts';
import { LogWatch } from './log-watch.ts';
import { createMemberMonitor, type MemberMonitor } from './member-monitor.ts';
import { createNotes } from './notes.ts';
import { findImagePorts, findOpenPorts, findOtherPorts } from './open-ports.ts';
import { createOutageDetector } from './outage.ts';
import { type CheckOutcome, isRateLimit, type Probe } from './probe.ts';
import { type BaselineKeeper, createBaselineKeeper } from './query-baseline.ts';
import { createReplicaMonitor } from './replica-monitor.ts';
import { InstanceRotation, type RotationDeps } from './rotation.ts';
import { type SurroundingsDeps, TrialSurroundings } from './trial-surroundings.ts';
import type { WatchFiles } from './watch-files.ts';
import { checkWorker } from './worker-checks.ts';

export interface MonitorDeps
  extends RotationDeps,
    FindingsDeps,
    Pick<SurroundingsDeps, 'databaseCheckOf'>,
    Pick<BesideDeps, 'smoke' | 'isPortOpen'> {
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
  member: Pick<MemberMonitor, 'ask' | 'stepDown' | 'lag'>;
  findings: Omit<Findings, 'observe'>;
  log: Omit<LogWatch, 'observe'>;
  baseline: Omit<BaselineKeeper, 'observe'>;
  surroundings: Pick<TrialSurroundings, 'explain' | 'isOverloading'>;
  /** Combines the disk as it is now with the checks so far. */
  status(): InstanceStatus;
  lastNote(): CheckNote | null;
  /** Reads nothing. */
  summary(): InstanceSummary;
  /** Checks the instance, unless a check ended less than `maxAgeMs` ago. Callers share a running check. */
  check(maxAgeMs: number): Promise<void>;
  /** Checks the process beside `web`. It passes only as this incarnation in good health. */
  checkBeside(incarnation: string): Promise<CheckOutcome>;
  /** Follows the instance closely for a few seconds, because a command changes it. */
  expectChange(): void;
  /** Reads the site and the process beside `web` again, because a command has changed them. */
  lookAgain(): void;
  run(signal: AbortSignal): Promise<void>;
}

/** How often the process of an idle instance is read, without and with a watch on its files. */
const pollMs = 2_000;
const idleMs = intervals.socket.idle;
/** The margin lets a check end a whole interval before the next round. */
const watchedPollMs = idleMs + 250;
/** How often the owner of the port is confirmed while one process passes every check. */
const ownerMs = 300_000;
/** An inner server may open its port after the trial, so the ports of a younger process are read at each check. */
const youngMs = 60_000;
const expectMs = 3_000;
/** How often a port, a switch or an exit is polled while a deployment waits for it. */
const awaitedPollMs = 25;
/** A round that is later than this means that the daemon was frozen. */
const gapMs = 2 * pollMs;

export function createMonitor(deps: MonitorDeps, name: string): Monitor {
  const { clock, logger } = deps;
  const files = createFactsReader(deps, name);
  let committedLimitedMs = never;
  const beside = createBesideMonitor(deps, name, () => committedLimitedMs);
  const notes = createNotes(deps, name);
  const rotation = new InstanceRotation(deps, name);
  const watch = createWatch(deps, name, () => wake.abort());
  const outages = createOutageDetector(() => {
    const rollback = orElse(() => readServiceRollback(filesOf(deps, name)), null);
    // After a member's trial, any release may fail its checks until it has caught up. The other members show an outage.
    return rollback && specOf(deps.host.baseOf(name), rollback.release)?.quorum ? null : rollback;
  });
  const replicas = createReplicaMonitor(deps, name, filesOf(deps, name));
  const member = createMemberMonitor(deps, name, () => observe());
  const lasting = createFindings(deps, name);
  const baseline = createBaselineKeeper(deps, name, filesOf(deps, name));
  const watchData = createDataWatch(deps, name, filesOf(deps, name));
  const watchFaults = createFaultWatch(deps, name, filesOf(deps, name));
  const log = new LogWatch(deps, name);
  const surroundings = new TrialSurroundings(deps, name);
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

  /** Behind the proxy, loopback is the right place. */
  const hasLostReach = (of: Checks, { spec }: Pick<InstanceStatus, 'spec'>): boolean =>
    reach === 'outside' && of.reach === 'loopback' && spec?.domain === undefined;

  /** A process that comes from beside keeps its health, but its soak begins with a new check. */
  const takeOver = (known: Checks): Checks => {
    crash = '';
    checking = null;
    wake.abort();
    return Object.assign(known, { passingSinceMs: null, earlierMs: 0, isDue: true });
  };

  const observe = (): { web: InstanceStatus; all: InstanceStatus; summary: InstanceSummary } => {
    const { stopped, ...facts } = files.read();
    const { process, onTrial } = facts;
    const nowMs = clock.nowMs();
    if (checks.incarnation !== (process?.incarnation ?? '')) {
      const known = beside.exchange(checks, facts);
      const isInherited = onTrial && process !== null && process.startedAtMs < watchingSinceMs;
      checks = known === null ? noChecks(process?.incarnation ?? '', isInherited) : takeOver(known);
    }
    const other = beside.observe(facts, watchingSinceMs);
    const [state, reason] = judge(facts, checks, { nowMs, watchingSinceMs, crash: onTrial ? '' : crash, stopped });
    if (onTrial || state !== 'unhealthy') crash = '';
    else if (process?.state === 'exited') crash = reason;
    const healthyForMs = state === 'healthy' ? provedMs(checks) : 0;
    const isUnchecked = state === 'starting' && reason === unchecked;
    if (!onTrial && !facts.isPrevious)
      reach = state === 'stopped' || state === 'absent' ? null : (checks.reach ?? reach);
    surroundings.observe(facts);
    const suspectedIn = outages.explained(process) ?? (facts.site && readOutage(filesOf(deps, name)));
    const outageIn = suspectedIn && surroundings.hasOverloaded(suspectedIn) ? undefined : suspectedIn;
    const ofMember = member.observe(facts);
    const oldProcess = findOldProcess(filesOf(deps, name), facts.beside?.process ?? null, nowMs);
    const lackedPorts = beside.lackedPorts();
    const findings = {
      ...(state === 'healthy' &&
        !isUndecided(checks) &&
        checks.passingSinceMs !== null && { passingSince: checks.passingSinceMs }),
      ...(state === 'healthy' && checks.silentSinceMs !== null && { unanswered: checks.seen }),
      ...(outageIn !== undefined && { outageIn }),
      ...(hasLostReach(checks, facts) && ({ loopbackOnly: true } as const)),
      ...findOpenPorts(deps, facts, checks),
      ...(process?.state === 'running' && checks.imagePorts?.length && { furtherPorts: checks.imagePorts }),
      ...(oldProcess && { oldProcess }),
      ...(other && { beside: other }),
      ...(lackedPorts && { lackedPorts }),
      ...(ofMember && { member: ofMember.report }),
    };
    const web = { ...facts, state, reason, healthyForMs, isUnchecked, findings };
    const all = replicas.observe(web);
    crashes = facts.isPrevious ? undefined : process?.recentCrashes;
    rotation.observe({ ...web, state: all.findings.web ?? state });
    baseline.observe(all);
    const before = summary;
    const faults = watchFaults(all);
    summary = {
      ...summarise(all, rotation.lastResort),
      ...summariseDamage(deps.host.baseOf(name)),
      ...summariseDatabase(filesOf(deps, name)),
      ...summariseOutdated(filesOf(deps, name), nowMs),
      ...watchData(all, faults.dataFault),
      ...faults,
      ...log.observe(all),
      ...replicas.assigned(),
      ...lasting.observe(all, [{ process: webProcess, crashes }, ...replicas.crashes()]),
      ...(ofMember?.summary && { member: ofMember.summary }),
    };
    if (announcedOf(before) !== announcedOf(summary)) deps.onChange();
    if (before?.state !== all.state)
      logger.info({ service: name, state: all.state, reason: all.reason }, 'service state changed');
    return { web: untilSwitched(web), all: untilSwitched(all), summary };
  };
  const status = (): InstanceStatus => observe().all;

  const noticeGap = (): void => {
    if (clock.nowMs() - awakeMs > roundMs + gapMs) {
      watchingSinceMs = clock.nowMs();
      recordGap(checks, watchingSinceMs - awakeMs);
      replicas.noteGap(watchingSinceMs - awakeMs);
    }
    awakeMs = clock.nowMs();
  };

  /** Returns null if the check says nothing, because `web` is a worker that recycles. */
  const ask = (before: InstanceStatus, mine: Checks, ownsSocket: boolean): Promise<CheckResult | null> => {
    const { process, spec, isPrevious } = before;
    const isNew = before.onTrial && !isPrevious;
    const excuse = (result: CheckResult): CheckResult => {
      if (!isNew && isRateLimit(result)) committedLimitedMs = clock.nowMs();
      return excuseRateLimit(mine, result, { nowMs: clock.nowMs(), isNew, committedLimitedMs });
    };
    if (isNew && process?.state === 'running' && process.idle === undefined && awaitsCopy(deps.host.baseOf(name)))
      return Promise.resolve(stillCopying);
    const check = (): Promise<CheckResult> => notes.timed(examine(deps, name, before, ownsSocket, excuse));
    if (process?.port !== null || process.state !== 'running' || spec === null || spec.quorum || isPrevious)
      return check();
    return checkWorker(clock, {
      process,
      readyMs: spec.readyMs,
      checks: mine,
      check,
      read: () => deps.host.process(name),
    });
  };

  const checkOnce = async (before: InstanceStatus): Promise<void> => {
    const { process, onTrial } = before;
    const mine = checks;
    const ownsSocket = !onTrial && mine.failuresInRow === 0 && clock.nowMs() - mine.ownerSeenMs < ownerMs;
    const result = await ask(before, mine, ownsSocket);
    // A second check must follow soon.
    if (result?.seen !== '' && mine.failuresInRow === 0 && roundMs > pollMs) wake.abort();
    if (result === null) return;
    const port = process?.port ?? null;
    // Each read of the socket table takes milliseconds, and behind the proxy the address does not decide a trial.
    const knowsReach = onTrial && before.spec?.domain !== undefined && mine.reach !== null;
    if (result.seen === '' && !ownsSocket && port !== null && !knowsReach)
      mine.reach = orElse(() => deps.reachOf?.(port) ?? null, null);
    // A port that was found may belong to the previous release, so each check confirms it.
    const isPrivate = before.spec?.access !== undefined || before.spec?.internal;
    const mayChange = !ownsSocket || clock.nowMs() - (process?.startedAtMs ?? never) < youngMs;
    if ((isPrivate || before.spec?.image) && result.seen === '' && (mayChange || mine.otherPorts?.length))
      mine.otherPorts = await findOtherPorts(deps, name, before);
    if (before.spec?.image && result.seen === '' && mayChange)
      mine.imagePorts = await findImagePorts(deps, name, before);
    // The check passes over loopback, but a load balancer on another machine would reach no host.
    const isCutOff = onTrial && hasLostReach(mine, before) && rotation.report().asked;
    const seen =
      result.seen ||
      (isCutOff ? `it listens on loopback only, unlike the previous release; listen on 0.0.0.0:${port}` : '');
    noticeGap();
    const atMs = clock.nowMs();
    recordCheck(mine, { seen, cause: result.cause }, atMs);
    mine.awaitsPages = result.webHealthy === true;
    // A restarted daemon has not seen the process pass, but it has the traffic, so it gets no more time to start.
    const isDecided = mine.failuresInRow > (result.cause === 'timeout' ? 1 : 0);
    const hasFailed = isDecided && !result.webHealthy && !isRateLimit(result);
    if (hasFailed && onTrial && process?.checked === mine.incarnation) mine.wasHealthy = true;
    if (process?.state === 'running' && !before.isPrevious) outages.checked(process, seen, atMs);
    if (!ownsSocket) mine.ownerSeenMs = atMs;
    if (seen === '' && before.state === 'healthy' && !onTrial && watch.isOn()) return;
    const { web: after, all } = observe();
    if (process === null || !after.onTrial || after.findings.beside?.incarnation === process.incarnation) return;
    // The answer may have come from a process that has ended since.
    const healthy = checks === mine && after.state === 'healthy';
    const hasTurned = mine.failuresInRow > 0 && mine.wasHealthy && process.state === 'running' && !before.isPrevious;
    const verdict = { healthy, seen: healthy ? '' : seen || after.reason };
    const turned = hasTurned && ({ turnedUnhealthy: true } as const);
    notes.write(process, all, watchingSinceMs, { ...result, ...verdict, ...turned });
  };

  const checkWeb = async (maxAgeMs: number, now?: InstanceStatus): Promise<void> => {
    if (clock.nowMs() - checks.lastMs < maxAgeMs && !checks.isDue) return;
    if (checking === null) {
      const mine = checkOnce(now ?? observe().web).finally(() => {
        if (checking === mine) checking = null;
      });
      checking = mine;
    }
    await checking;
  };

  const checkBeside = (maxAgeMs: number): Promise<void> | undefined =>
    beside.check(maxAgeMs)?.then(() => {
      observe();
      if (beside.intervalMs() < roundMs && roundMs > pollMs) wake.abort();
    });

  const checkReplicas = (maxAgeMs: (intervalMs: number) => number): Promise<void> | undefined =>
    replicas.check(maxAgeMs)?.then(() => {
      const { web, all } = observe();
      // The leader may ask for a rollback at once, and its evidence needs the replica's name.
      if (all.onTrial && all.failing && web.process) notes.repeat(web.process, all, watchingSinceMs);
      if (replicas.intervalMs() < roundMs && roundMs > pollMs) wake.abort();
    });

  /** The latest incarnation on trial that was seen with an open port. */
  let listening = '';
  const awaitsPort = ({ state, onTrial, isPrevious, process }: InstanceStatus): boolean => {
    if (!deps.isPortOpen || !onTrial || isPrevious || state !== 'starting' || !process?.port) return false;
    const isNew = process.incarnation !== listening && clock.nowMs() - process.startedAtMs < closelyMs;
    return isNew && process.state === 'running';
  };
  /** After a restart in place, the soak need not wait for the next regular check. */
  const checkIfListening = async ({ process }: InstanceStatus): Promise<void> => {
    if (checking !== null || !process?.port || !(await deps.isPortOpen?.(process.port))) return;
    listening = process.incarnation;
    void checkWeb(0);
  };

  /** Sleeps until the next round. Meanwhile it follows the changes that a deployment waits for. */
  const pause = async (ms: number, web: InstanceStatus): Promise<void> => {
    const untilMs = clock.nowMs() + ms;
    const { signal } = wake;
    const awaitsFiles = (): boolean =>
      beside.isAboutToEnd() || (web.switchingFrom !== undefined && clock.nowMs() < expectUntilMs);
    while ((awaitsFiles() || beside.awaitsPort() || awaitsPort(web)) && untilMs - clock.nowMs() > awaitedPollMs) {
      await clock.sleep(awaitedPollMs, signal);
      if (signal.aborted) return;
      noticeGap();
      if (awaitsFiles()) observe();
      else if (awaitsPort(web)) await checkIfListening(web);
      else if (await beside.hasOpenedPort()) void checkBeside(0);
    }
    await clock.sleep(Math.max(0, untilMs - clock.nowMs()), signal);
  };

  return {
    rotation,
    member,
    findings: lasting,
    log,
    baseline,
    surroundings,
    status,
    summary() {
      const latest = summary ?? observe().summary;
      return { ...latest, ...replicas.restarts(latest, crashes) };
    },
    async check(maxAgeMs) {
      const besideMs = beside.intervalMs() < idleMs ? maxAgeMs : idleMs;
      await Promise.all([
        checkWeb(maxAgeMs),
        checkReplicas(() => maxAgeMs),
        checkBeside(besideMs),
        surroundings.refresh(),
      ]);
    },
    async checkBeside(incarnation) {
      files.lookAgain();
      observe();
      await checkBeside(0);
      const now = status().findings.beside;
      if (now === undefined || now.ending) return { seen: 'no process runs beside the one that serves' };
      if (now.incarnation !== incarnation) return { seen: 'it was restarted' };
      const last = beside.lastCheck();
      return now.state === 'healthy' ? last : { ...last, seen: now.reason || 'its health check failed' };
    },
    lookAgain() {
      files.lookAgain();
      const [before, wasEnding] = [beside.intervalMs(), beside.isAboutToEnd()];
      observe();
      if (beside.intervalMs() < before || (beside.isAboutToEnd() && !wasEnding)) wake.abort();
    },
    lastNote: notes.last,
    expectChange() {
      crash = '';
      files.lookAgain();
      replicas.expectAssignment();
      expectUntilMs = clock.nowMs() + expectMs;
      wake.abort();
    },
    async run(signal) {
      signal.addEventListener('abort', () => wake.abort(), { once: true });
      member.start(signal);
      surroundings.start(signal);
      while (!signal.aborted) {
        if (wake.signal.aborted) wake = new AbortController();
        noticeGap();
        const { web, all } = observe();
        const everyMs = Math.min(intervalOf(web, checks), replicas.intervalMs(), beside.intervalMs());
        const isSteady = all.state !== 'unhealthy' && all.outdated === undefined;
        roundMs = watch.keep(everyMs >= idleMs && isSteady) ? watchedPollMs : pollMs;
        // The loop goes on while a check hangs. The last check ended a little after the last round began.
        const maxAgeMs = (intervalMs: number): number =>
          intervalMs === idleMs ? idleMs : intervalMs - Math.min(everyMs, roundMs) / 2;
        void checkWeb(maxAgeMs(intervalOf(web, checks)), web);
        void checkReplicas(maxAgeMs);
        void checkBeside(maxAgeMs(beside.intervalMs()));
        if (web.onTrial && web.process !== null) notes.keepFresh(web.process, all, watchingSinceMs);
        const nowMs = clock.nowMs();
        // Idle instances wake up together, which costs less than one after the other.
        const untilPollMs = nowMs < expectUntilMs ? intervals.socket.starting : roundMs - (nowMs % roundMs);
        // An instance that is out of step joins the others over a few rounds, and skips no check for that.
        const dueInMs = checks.lastMs + intervalOf(web, checks) - nowMs;
        const pauseMs =
          everyMs < pollMs ? everyMs : Math.min(untilPollMs, dueInMs > 0 ? dueInMs + pollMs : roundMs) + 1;
        await pause(pauseMs, web);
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

/** Where the guard keeps the files of a service. */
export function filesOf({ host, bootId }: Pick<MonitorDeps, 'host' | 'bootId'>, name: string): InstanceFiles {
  const runDir = host.runDirOf?.(name);
  return { base: host.baseOf(name), bootId, ...(runDir === undefined ? {} : { runDir }) };
}
