/**
 * Follows the health of one instance: closely while it starts or is on trial, and cheaply while it is idle. This file
 * gathers the facts and carries out the decisions, which monitor-state.ts makes.
 */

import { orElse } from '../../../base/files.ts';
import { summariseDatabase } from '../../../guard/service/data/database-record.ts';
import { summariseOutdated } from '../../../guard/service/data/database-restart.ts';
import { specOf } from '../../../guard/service/files.ts';
import { awaitsCopy, readServiceRollback } from '../../../guard/service/instance.ts';
import type { InstanceFiles } from '../../../guard/service/ports.ts';
import { summariseDamage } from '../../../guard/service/releases/damage.ts';
import { findOldProcess } from '../../../guard/service/slots/old-process.ts';
import { readOutage } from '../../../guard/service/verdict/counts.ts';
import { type InstanceSummary, webProcess } from '../../../ports/services.ts';
import type { ServiceRollback } from '../../../services/messages.ts';
import type { CheckNote, ServiceHost } from '../../../services/service-host.ts';
import type { reachOf } from '../../../services/sockets.ts';
import { type BaselineKeeper, createBaselineKeeper } from '../commands/query-baseline.ts';
import { createDataWatch } from '../findings/data-watch.ts';
import { createFaultWatch } from '../findings/fault-watch.ts';
import { createFindings, type Findings, type FindingsDeps } from '../findings/findings.ts';
import { LogWatch } from '../findings/log-watch.ts';
import { findImagePorts, findOpenPorts, findOtherPorts } from '../findings/open-ports.ts';
import { createOverlayWatch } from '../findings/overlay-watch.ts';
import { createPasswordWatch } from '../findings/password-watch.ts';
import { type SurroundingsDeps, TrialSurroundings } from '../findings/trial-surroundings.ts';
import { type BesideDeps, closelyMs, createBesideMonitor } from './beside-monitor.ts';
import { type CheckResult, examine, stillCopying } from './checks.ts';
import { confirmProgram } from './confirm-program.ts';
import { createFactsReader } from './disk-facts.ts';
import {
  announcedOf,
  type DiskFacts,
  excuseRateLimit,
  type InstanceStatus,
  intervalOf,
  noChecks,
  recordGap,
  summarise,
  untilSwitched,
} from './instance-status.ts';
import { createMemberMonitor, type MemberMonitor } from './member-monitor.ts';
import {
  findingsOfChecks,
  hasLostReach,
  idleMs,
  initialState,
  isPollingSlowly,
  judge,
  judgeFacts,
  type MonitorState,
  mayTrustOwner,
  needsRecheck,
  pauseOf,
  planNote,
  planPortReads,
  planRound,
  pollMs,
  type StartedCheck,
  watchedPollMs,
} from './monitor-state.ts';
import { createNotes } from './notes.ts';
import { createOutageDetector } from './outage.ts';
import { type CheckOutcome, failedCheck, isRateLimit, type Probe } from './probe.ts';
import { createReplicaMonitor } from './replica-monitor.ts';
import { InstanceRotation, type RotationDeps } from './rotation.ts';
import { summariseRounds } from './rounds-summary.ts';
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
  surroundings: Pick<TrialSurroundings, 'complete' | 'isOverloading'>;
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

/** One instance with its state, and the parts that each follow one aspect of it. */
interface Monitored extends ReturnType<typeof createParts> {
  deps: MonitorDeps;
  name: string;
  state: MonitorState;
  /** Aborting it ends the pause before the next round. */
  wake: AbortController;
  /** The running check of `web`, which callers share. */
  checking: Promise<void> | null;
}

/** The calls from the parts back to the monitor. */
interface PartCallbacks {
  committedLimitedMs(): number;
  wake(): void;
  observe(): void;
}

interface Observation {
  web: InstanceStatus;
  /** `web` together with the other processes. */
  all: InstanceStatus;
  summary: InstanceSummary;
}

const expectMs = 3_000;
/** How often a port, a switch or an exit is polled while a deployment waits for it. */
const awaitedPollMs = 25;
/** A round that is later than this means that the daemon was frozen. */
const gapMs = 2 * pollMs;

export function createMonitor(deps: MonitorDeps, name: string): Monitor {
  const parts = createParts(deps, name, {
    committedLimitedMs: (): number => state.committedLimitedMs,
    wake: (): void => instance.wake.abort(),
    observe: (): void => void observe(instance),
  });
  const state = initialState(deps.clock.nowMs());
  const instance: Monitored = { ...parts, deps, name, state, wake: new AbortController(), checking: null };
  const { rotation, member, findings, log, baseline, surroundings, replicas, notes } = parts;
  return {
    rotation,
    member,
    findings,
    log,
    baseline,
    surroundings,
    status: () => observe(instance).all,
    lastNote: notes.last,
    summary() {
      const latest = state.summary ?? observe(instance).summary;
      return { ...latest, ...replicas.restarts(latest, state.crashes) };
    },
    check: (maxAgeMs) => checkAll(instance, maxAgeMs),
    checkBeside: (incarnation) => confirmBeside(instance, incarnation),
    expectChange: () => expectChange(instance),
    lookAgain: () => lookAgain(instance),
    run: (signal) => run(instance, signal),
  };
}

function createParts(deps: MonitorDeps, name: string, monitor: PartCallbacks) {
  const readRollback = (): ServiceRollback | null => {
    const rollback = orElse(() => readServiceRollback(filesOf(deps, name)), null);
    // After a member's trial, any release may fail its checks until it has caught up. The other members show an outage.
    return rollback && specOf(deps.host.baseOf(name), rollback.release)?.quorum ? null : rollback;
  };
  return {
    files: createFactsReader(deps, name),
    beside: createBesideMonitor(deps, name, monitor.committedLimitedMs),
    notes: createNotes(deps, name),
    rotation: new InstanceRotation(deps, name),
    watch: createWatch(deps, name, monitor.wake),
    outages: createOutageDetector(readRollback),
    replicas: createReplicaMonitor(deps, name, filesOf(deps, name)),
    member: createMemberMonitor(deps, name, monitor.observe),
    findings: createFindings(deps, name),
    baseline: createBaselineKeeper(deps, name, filesOf(deps, name)),
    watchData: createDataWatch(deps, name, filesOf(deps, name)),
    watchOverlays: createOverlayWatch(deps, name, filesOf(deps, name)),
    watchPasswords: createPasswordWatch(deps, name, filesOf(deps, name)),
    watchFaults: createFaultWatch(deps, name, filesOf(deps, name)),
    log: new LogWatch(deps, name),
    surroundings: new TrialSurroundings(deps, name),
  };
}

/** Each round reads the files, starts the checks that are due, and pauses. It goes on while a check hangs. */
async function run(instance: Monitored, signal: AbortSignal): Promise<void> {
  const { deps, state, beside, replicas, notes, watch } = instance;
  signal.addEventListener('abort', () => instance.wake.abort(), { once: true });
  instance.member.start(signal);
  instance.surroundings.start(signal);
  while (!signal.aborted) {
    if (instance.wake.signal.aborted) instance.wake = new AbortController();
    noticeGap(instance);
    const { web, all } = observe(instance);
    const { everyMs, wantsWatch } = planRound(state, {
      web,
      all,
      othersMs: [replicas.intervalMs(), beside.intervalMs()],
    });
    state.roundMs = watch.keep(wantsWatch) ? watchedPollMs : pollMs;
    // The last check ended a little after the last round began.
    const maxAgeMs = (intervalMs: number): number =>
      intervalMs === idleMs ? idleMs : intervalMs - Math.min(everyMs, state.roundMs) / 2;
    void checkWeb(instance, maxAgeMs(intervalOf(web, state.checks)), web);
    void checkReplicas(instance, maxAgeMs);
    void checkBeside(instance, maxAgeMs(beside.intervalMs()));
    if (web.onTrial && web.process !== null) notes.keepFresh(web.process, all, state.watchingSinceMs);
    await pause(instance, pauseOf(state, web, everyMs, deps.clock.nowMs()), web);
  }
  watch.keep(false);
}

/** Sleeps until the next round. Meanwhile it follows the changes that a deployment waits for. */
async function pause(instance: Monitored, ms: number, web: InstanceStatus): Promise<void> {
  const { state, beside } = instance;
  const { clock } = instance.deps;
  const untilMs = clock.nowMs() + ms;
  const { signal } = instance.wake;
  const awaitsFiles = (): boolean =>
    beside.isAboutToEnd() || (web.switchingFrom !== undefined && clock.nowMs() < state.expectUntilMs);
  const awaitsAnything = (): boolean => awaitsFiles() || beside.awaitsPort() || awaitsPort(instance, web);
  while (awaitsAnything() && untilMs - clock.nowMs() > awaitedPollMs) {
    await clock.sleep(awaitedPollMs, signal);
    if (signal.aborted) return;
    noticeGap(instance);
    if (awaitsFiles()) observe(instance);
    else if (awaitsPort(instance, web)) await checkIfListening(instance, web);
    else if (await beside.hasOpenedPort()) void checkBeside(instance, 0);
  }
  await clock.sleep(Math.max(0, untilMs - clock.nowMs()), signal);
}

function awaitsPort({ deps, state }: Monitored, web: InstanceStatus): boolean {
  const { process } = web;
  if (!deps.isPortOpen || !web.onTrial || web.isPrevious || web.state !== 'starting' || !process?.port) return false;
  const isNew = process.incarnation !== state.listening && deps.clock.nowMs() - process.startedAtMs < closelyMs;
  return isNew && process.state === 'running';
}

/** After a restart in place, the soak need not wait for the next regular check. */
async function checkIfListening(instance: Monitored, { process }: InstanceStatus): Promise<void> {
  if (instance.checking !== null || !process?.port || !(await instance.deps.isPortOpen?.(process.port))) return;
  instance.state.listening = process.incarnation;
  void checkWeb(instance, 0);
}

/** If the daemon was frozen, ends every series of passed checks. */
function noticeGap({ deps, state, replicas }: Monitored): void {
  const nowMs = deps.clock.nowMs();
  const asleepMs = nowMs - state.awakeMs;
  state.awakeMs = nowMs;
  if (asleepMs <= state.roundMs + gapMs) return;
  state.watchingSinceMs = nowMs;
  recordGap(state.checks, asleepMs);
  replicas.noteGap(asleepMs);
}

function expectChange({ deps, state, files, replicas, wake }: Monitored): void {
  state.crash = '';
  files.lookAgain();
  replicas.expectAssignment();
  state.expectUntilMs = deps.clock.nowMs() + expectMs;
  wake.abort();
}

function lookAgain(instance: Monitored): void {
  const { files, beside } = instance;
  files.lookAgain();
  const formerIntervalMs = beside.intervalMs();
  const wasEnding = beside.isAboutToEnd();
  observe(instance);
  if (beside.intervalMs() < formerIntervalMs || (beside.isAboutToEnd() && !wasEnding)) instance.wake.abort();
}

/** Reads the files, combines them with the checks so far, and passes the result to every part. */
function observe(instance: Monitored): Observation {
  const { deps, name, state, beside, surroundings } = instance;
  const { stopped, ...facts } = instance.files.read();
  const nowMs = deps.clock.nowMs();
  followProcess(instance, facts);
  const ofBeside = beside.observe(facts, state.watchingSinceMs);

  const { health, crash, committedReach } = judgeFacts(state, facts, { nowMs, stopped });
  state.crash = crash;
  state.committedReach = committedReach;

  surroundings.observe(facts);
  const outageIn = findOutage(instance, facts);
  const ofMember = instance.member.observe(facts);
  const oldProcess = findOldProcess(filesOf(deps, name), facts.beside?.process ?? null, nowMs);
  const lackedPorts = beside.lackedPorts();
  const { imagePorts } = state.checks;
  const findings = {
    ...findingsOfChecks(state, facts, health.state, outageIn),
    ...findOpenPorts(deps, name, facts, state.checks),
    ...(facts.process?.state === 'running' && imagePorts?.length && { furtherPorts: imagePorts }),
    ...(oldProcess && { oldProcess }),
    ...(ofBeside && { beside: ofBeside }),
    ...(lackedPorts && { lackedPorts }),
    ...(ofMember && { member: ofMember.report }),
  };
  const web = { ...facts, ...health, findings };
  const all = instance.replicas.observe(web);

  state.crashes = facts.isPrevious ? undefined : facts.process?.recentCrashes;
  instance.rotation.observe({ ...web, state: all.findings.web ?? web.state });
  instance.baseline.observe(all);
  const summary = updateSummary(instance, all, ofMember?.summary, nowMs);
  return { web: untilSwitched(web), all: untilSwitched(all), summary };
}

/** Gives a new process its own checks. One that comes from beside keeps its health, but its soak begins anew. */
function followProcess(instance: Monitored, facts: DiskFacts): void {
  const { state } = instance;
  const { process, onTrial } = facts;
  const incarnation = process?.incarnation ?? '';
  if (state.checks.incarnation === incarnation) return;
  const fromBeside = instance.beside.exchange(state.checks, facts);
  if (fromBeside === null) {
    const isInherited = onTrial && process !== null && process.startedAtMs < state.watchingSinceMs;
    state.checks = noChecks(incarnation, isInherited);
    return;
  }
  state.crash = '';
  instance.checking = null;
  instance.wake.abort();
  state.checks = Object.assign(fromBeside, { passingSinceMs: null, earlierMs: 0, isDue: true });
}

/** Returns the deployment whose rollback the outage of a dependency explains. */
function findOutage({ deps, name, outages, surroundings }: Monitored, facts: DiskFacts): string | undefined {
  const suspectedIn = outages.explained(facts.process) ?? (facts.site && readOutage(filesOf(deps, name)));
  return suspectedIn && surroundings.hasOverloaded(suspectedIn) ? undefined : suspectedIn;
}

/** Gathers the summary for the heartbeat, and announces a change. */
function updateSummary(
  instance: Monitored,
  all: InstanceStatus,
  member: InstanceSummary['member'],
  nowMs: number,
): InstanceSummary {
  const { deps, name, state, replicas } = instance;
  const before = state.summary;
  const faults = instance.watchFaults(all);
  const summary: InstanceSummary = {
    ...summarise(all, instance.rotation.lastResort),
    ...summariseDamage(deps.host.baseOf(name)),
    ...summariseDatabase(filesOf(deps, name)),
    ...summariseOutdated(filesOf(deps, name), nowMs),
    ...summariseRounds(deps.host.baseOf(name)),
    ...instance.watchData(all, faults.dataFault),
    ...instance.watchOverlays(all),
    ...instance.watchPasswords(),
    ...faults,
    ...instance.log.observe(all),
    ...replicas.assigned(),
    ...instance.findings.observe(all, [{ process: webProcess, crashes: state.crashes }, ...replicas.crashes()]),
    ...(member && { member }),
  };
  state.summary = summary;
  if (announcedOf(before) !== announcedOf(summary)) deps.onChange();
  if (before?.state !== all.state)
    deps.logger.info({ service: name, state: all.state, reason: all.reason }, 'service state changed');
  return summary;
}

async function checkAll(instance: Monitored, maxAgeMs: number): Promise<void> {
  const besideMs = instance.beside.intervalMs() < idleMs ? maxAgeMs : idleMs;
  await Promise.all([
    checkWeb(instance, maxAgeMs),
    checkReplicas(instance, () => maxAgeMs),
    checkBeside(instance, besideMs),
    instance.surroundings.refresh(),
  ]);
}

/** @param web the status, if the caller has just read it */
async function checkWeb(instance: Monitored, maxAgeMs: number, web?: InstanceStatus): Promise<void> {
  const { lastMs, isDue } = instance.state.checks;
  if (instance.deps.clock.nowMs() - lastMs < maxAgeMs && !isDue) return;
  if (instance.checking === null) {
    const mine = checkOnce(instance, web ?? observe(instance).web).finally(() => {
      if (instance.checking === mine) instance.checking = null;
    });
    instance.checking = mine;
  }
  await instance.checking;
}

async function checkOnce(instance: Monitored, before: InstanceStatus): Promise<void> {
  const { deps, name, state } = instance;
  const { process } = before;
  // Another process may take over while the check runs. The result belongs to the checks of this one.
  const { checks } = state;
  const started = { before, checks, ownsSocket: mayTrustOwner(checks, before, deps.clock.nowMs()) };
  const answer = await ask(instance, started);
  if (needsRecheck(state, checks, answer)) instance.wake.abort();
  if (answer === null) return;

  const { reachOfPort, otherPorts, imagePorts } = planPortReads(started, answer, deps.clock.nowMs());
  if (reachOfPort !== null) checks.reach = orElse(() => deps.reachOf?.(reachOfPort) ?? null, null);
  if (otherPorts) checks.otherPorts = await findOtherPorts(deps, name, before);
  if (imagePorts) checks.imagePorts = await findImagePorts(deps, name, before);
  const hasLoadBalancer = before.onTrial && hasLostReach(state, checks, before) && instance.rotation.report().asked;
  // The daemon may have been frozen during the check, and that time must not count for the soak.
  noticeGap(instance);
  const atMs = deps.clock.nowMs();

  const judgement = judge(state, { ...started, answer, atMs, hasLoadBalancer, isWatched: instance.watch.isOn() });

  // The monitor of the process beside may hold the same object, so it is changed in place.
  Object.assign(checks, judgement.checks);
  if (process?.state === 'running' && !before.isPrevious) instance.outages.checked(process, judgement.outcome, atMs);
  if (judgement.kind === 'unchanged') return;

  // The files are read again, because the answer may have come from a process that has ended since.
  const { web: after, all } = observe(instance);
  const isSameProcess = state.checks === checks;
  const note = planNote({ before, after, checks, isSameProcess, answer, outcome: judgement.outcome });
  if (note.kind === 'write') instance.notes.write(note.process, all, state.watchingSinceMs, note.check);
}

/** Runs the health check. Returns null if it says nothing, because `web` is a worker that recycles, or has just ended. */
function ask({ deps, name, state, notes }: Monitored, started: StartedCheck): Promise<CheckResult | null> {
  const { clock, host } = deps;
  const { before, checks, ownsSocket } = started;
  const { process, spec, isPrevious } = before;
  const isNew = before.onTrial && !isPrevious;
  if (isNew && process?.state === 'running' && process.idle === undefined && awaitsCopy(host.baseOf(name)))
    return Promise.resolve(stillCopying);

  const excuse = (result: CheckResult): CheckResult => {
    if (!isNew && isRateLimit(result)) state.committedLimitedMs = clock.nowMs();
    const { committedLimitedMs } = state;
    return excuseRateLimit(checks, result, { nowMs: clock.nowMs(), isNew, committedLimitedMs });
  };
  const check = (): Promise<CheckResult> => notes.timed(examine(deps, name, before, ownsSocket, excuse));
  if (process?.state !== 'running' || spec === null || isPrevious) return check();
  const isWorker = process.port === null && !spec.quorum;
  const answer = isWorker
    ? checkWorker(clock, { process, readyMs: spec.readyMs, checks, check, read: () => host.process(name) })
    : check();
  const checked = { name, process, spec, checks, onTrial: before.onTrial };
  return answer.then((result) => confirmProgram(host, checked, result, clock.nowMs()));
}

function checkReplicas(instance: Monitored, maxAgeMs: (intervalMs: number) => number): Promise<void> | undefined {
  const { state, replicas, notes } = instance;
  return replicas.check(maxAgeMs)?.then(() => {
    const { web, all } = observe(instance);
    // The leader may ask for a rollback at once, and its evidence needs the replica's name.
    if (all.onTrial && all.failing && web.process) notes.repeat(web.process, all, state.watchingSinceMs);
    if (replicas.intervalMs() < state.roundMs && isPollingSlowly(state)) instance.wake.abort();
  });
}

function checkBeside(instance: Monitored, maxAgeMs: number): Promise<void> | undefined {
  const { state, beside } = instance;
  return beside.check(maxAgeMs)?.then(() => {
    observe(instance);
    if (beside.intervalMs() < state.roundMs && isPollingSlowly(state)) instance.wake.abort();
  });
}

async function confirmBeside(instance: Monitored, incarnation: string): Promise<CheckOutcome> {
  instance.files.lookAgain();
  observe(instance);
  await checkBeside(instance, 0);
  const now = observe(instance).all.findings.beside;
  if (now === undefined || now.ending) return failedCheck('no process runs beside the one that serves');
  if (now.incarnation !== incarnation) return failedCheck('it was restarted');
  const last = instance.beside.lastCheck();
  return now.state === 'healthy' ? last : failedCheck(now.reason || 'its health check failed', last.cause);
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
