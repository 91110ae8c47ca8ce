/**
 * Connects the guard of a service (../../guard/service/) to systemd.
 * - replicas.ts, derived-unit.ts, slot-checks.ts, mounts.ts, overlays.ts: the units of its slots and its other processes
 * - queue-guard.ts, unit-state.ts: the starts that root's queue decides itself
 * - boot-guard.ts: the first starts of a boot, which one process decides for all services
 * - jobs.ts, runs.ts, builds.ts: the units of its jobs, runs and builds
 * - proxy-requests.ts, proxy-setup.ts: its site, and the proxy's units
 */

import { existsSync, rmSync, statfsSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { readBootId } from '../../base/boot.ts';
import { orElse, quietly, readOrEmpty, writeTextAtomic } from '../../base/files.ts';
import { takeCommandLock } from '../../base/lock.ts';
import { within } from '../../base/within.ts';
import { ClusterError } from '../../errors.ts';
import { createServiceProxy } from '../../guard/proxy/route.ts';
import { readProcess } from '../../guard/service/files.ts';
import type { ServiceGuardDeps, ServiceReleases, UnitFacts } from '../../guard/service/ports.ts';
import { markLostLayer } from '../../guard/service/releases/lost-layers.ts';
import { followWeb } from '../../guard/service/requests/replica-requests.ts';
import { findLockedFiles, type Holder, readHoldings } from '../../guard/service/slots/holdings.ts';
import { usesSlots } from '../../guard/service/slots/slots.ts';
import { afterExit } from '../../guard/service/start/exit.ts';
import { beforeReplicaStart } from '../../guard/service/start/replica-start.ts';
import { beforeStart, type StartPlan } from '../../guard/service/start/start.ts';
import { logTailLines } from '../../guard/service/verdict/stack-traces.ts';
import { openTrial } from '../../guard/trial/trial-view.ts';
import { type ServiceSpec, type Slot, webProcess } from '../../ports/services.ts';
import { linkData } from '../../services/data.ts';
import { byKind } from '../../services/databases.ts';
import { envFacts } from '../../services/env-file.ts';
import { promisedVariables } from '../../services/environment.ts';
import { hasAssignedPort, hasLostNetwork } from '../../services/network.ts';
import { hostViewsOf } from '../../services/overlays/views.ts';
import { claimedPort } from '../../services/port-claims.ts';
import { childrenStopMs, fixedPortsOf, hasPort } from '../../services/spec.ts';
import { rulesOf } from '../../services/spec-format.ts';
import { copyOf, ensureCopy } from '../../services/writable.ts';
import { readDatabaseCredentials, writeCredential } from '../../systemd/credentials.ts';
import { dataPlaceOf } from '../../systemd/data-place.ts';
import { usesReplacedServer } from '../../systemd/database-processes.ts';
import { eventFile, formatPlan, hasInvocation, readHeldPort, readUnitStart } from '../../systemd/events.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { createJournalReader } from '../../systemd/journal.ts';
import { findListener, hostNet, isTakenFromProxy } from '../../systemd/listeners.ts';
import { readServiceLog } from '../../systemd/logs.ts';
import { createHostDisk, type RootLog, rootClock } from '../../systemd/program-ports.ts';
import { installedProxy } from '../../systemd/proxy.ts';
import {
  eventsOf,
  hostKeyFile,
  placeholderUnit,
  portClaims,
  portUnit,
  type ServicePaths,
  serviceUnit,
  startUnit,
  watchUnit,
  workersTarget,
} from '../../systemd/service-paths.ts';
import { type Systemctl, showUnit, systemctl } from '../../systemd/systemctl.ts';
import { readSmall } from '../as-owner.ts';
import { cachedUntilChanged } from '../cached-read.ts';
import { writeDropIn } from '../unit-conf.ts';
import { assignPort, yieldToFixedPort } from './assigned-ports.ts';
import { createSystemdDatabase, requestDatabase } from './database.ts';
import { readJobOutput, recordEndedJob, startJobUnit, stopJobUnit } from './jobs.ts';
import { prepareMounts } from './mounts.ts';
import { orderOverlays } from './overlays.ts';
import { withholdPort } from './port-rule.ts';
import { isBeingStopped, readUnitState, unitOf } from './unit-state.ts';
import { admitMounts, findVolumeProblem } from './volumes.ts';

export interface SystemdGuard extends ServiceGuardDeps {
  paths: ServicePaths;
  systemctl: Systemctl;
  /** The unit that runs the service, and the one that runs its guard. */
  units: { service: string; start: string };
  /** For a unit that does not record its own starts and exits: records them now. */
  follow?(): Promise<unknown>;
}

/** The longest start and stop timeouts of a guard's unit together. */
const guardTimeoutMs = 130_000;
/** A systemd that does not answer delays the check of a deadline by this time. It exceeds the wait for the process lock. */
const refreshWaitMs = 5_000;
/** TimeoutStopSec of claudecluster-service@.service. */
const templateStopMs = 30_000;
/** A rollback waits for the journal, and continues without the lines after this time. */
const journalTimeoutMs = 5_000;
const noteBytesMax = 8_000;
const fullBelowBytes = 1 << 20;
const noStatus = { exitCode: null, signal: null };

const tooSlow = (): Promise<never> =>
  Promise.reject(new ClusterError('internal', 'a start must not wait for work on releases'));
/** For a program that only follows starts and exits. */
export const noReleaseWork: ServiceReleases = {
  verify: tooSlow,
  hash: tooSlow,
  import: tooSlow,
  prune: tooSlow,
  removeAll: tooSlow,
};

/** Throws errno errors if /run is not writable. */
export function createSystemdGuard(
  host: HostPaths,
  paths: ServicePaths,
  releases: ServiceReleases,
  run: Systemctl = systemctl,
): SystemdGuard {
  const { name: service, base, runDir, events } = paths;
  const disk = createHostDisk();
  for (const dir of [runDir, events]) disk.mkdir(dir);
  const claims = portClaims(host);
  const ownerOf = (slot: string = webProcess): string => `${service}:${slot}`;
  const guard: SystemdGuard = {
    service,
    base,
    runDir,
    paths,
    state: paths.state,
    ...dataPlaceOf(paths),
    disk,
    releases,
    readOnlyReleases: true,
    overlayViews: hostViewsOf(service),
    keyFile: hostKeyFile(host),
    bootId: readBootId(),
    clock: rootClock,
    systemctl: run,
    units: { service: serviceUnit(service), start: startUnit(service) },
    unit: {
      restart: (isDone) => restart(guard, isDone),
      shortenStop: (spec, slot) => quietly(() => writeShortenedStop(guard, eventsOf(paths, slot), spec)),
      watch: async () => void (await run(['start', watchUnit(service)])),
      refresh: () => refresh(guard),
      logTail(release, process = webProcess) {
        const source = { journal: createJournalReader(journalTimeoutMs), events, nowMs: Date.now() };
        const { lines } = readServiceLog(source, { service, release, process, limit: logTailLines });
        return lines.map((line) => line.text);
      },
      // The owner of the daemon's directory is the daemon's user. Looking it up by name would start a process.
      // Each read changes the ids of all threads, and the watcher asks several times in one poll.
      readNote: cachedUntilChanged(paths.note, () => readSmall(paths.note, statSync(host.own), noteBytesMax)),
      facts: (spec, slot) =>
        readFacts(paths, spec, slot, hasAssignedPort(spec) ? claimedPort(claims, ownerOf(slot)) : spec.port),
      isPortTaken(port, slot) {
        const uid = readUnitStart(eventsOf(paths, slot))?.uid ?? null;
        return orElse(() => isTakenFromProxy(hostNet, uid, port, readHeldPort(events)), false);
      },
      isBeingStopped: (slot) => isBeingStopped(paths, slot),
      hasLostNetwork: (release) => hasLostNetwork(paths.state, release),
      usesReplacedServer: () => usesReplacedServer(host, service),
      holdings: (slot) => readHoldings(holderOf(paths, slot), hostNet),
      lockedFiles: (locks, release) =>
        findLockedFiles(locks, { state: paths.state, copy: release && copyOf(base, release) }, rootClock),
      portOf(spec, slot) {
        for (const port of fixedPortsOf(spec)) yieldToFixedPort(claims, port);
        return hasAssignedPort(spec) ? assignPort(claims, ownerOf(slot), rootClock) : spec.port;
      },
      withhold: (port) => quietly(() => withholdPort(host, events, port, disk)),
      proxy: createServiceProxy(installedProxy(host), service),
      databases: byKind((engine) => createSystemdDatabase(host, { paths, systemctl: run }, engine)),
      jobs: {
        start: (job) => startJobUnit(guard, job),
        stop: (id) => stopJobUnit(guard, id),
        isRunning: async (id) => (await recordEndedJob(guard)) === id,
        output: (id) => readJobOutput(paths, id),
      },
    },
  };
  return guard;
}

function readFacts(paths: ServicePaths, spec: ServiceSpec, slot: Slot | undefined, port: number | null): UnitFacts {
  const { base, envFile, events } = paths;
  const { requires, env, expand } = spec;
  const { bavail, bsize, files, ffree } = statfsSync(base);
  const diskFull = bavail * bsize < fullBelowBytes || (files > 0 && ffree === 0);
  const facts: UnitFacts = {
    ...envFacts(envFile, requires, { ...promisedVariables(paths, spec), ...env, ...expand }),
    diskFull,
  };
  const volumeProblem = findVolumeProblem(paths, spec);
  if (volumeProblem !== null) facts.volumeProblem = volumeProblem;
  quietly(() => {
    const uid = readUnitStart(eventsOf(paths, slot))?.uid ?? null;
    if (hasPort(spec) && port !== null && uid !== null)
      facts.portTaken = findListener(hostNet, uid, port, readHeldPort(events)).owner === 'other';
  });
  return facts;
}

/** The kernel lists only the user of a socket, and all processes of a service have the same. */
function holderOf(paths: ServicePaths, slot: Slot | undefined): Holder {
  const unit = unitOf(paths, slot);
  const user = readUnitStart(eventsOf(paths, slot))?.uid;
  // Where the database has no network namespace, as in many containers, its socket is among them.
  const database = readDatabaseCredentials(paths.secrets).postgres;
  return {
    ownsSocket: ({ uid, port }) => uid === user && port !== database?.port,
    ownsProcess: (pid) => (readOrEmpty(`/proc/${pid}/cgroup`) ?? '').includes(`/${unit}`),
  };
}

const stateOf = async (guard: SystemdGuard, unit: string): Promise<string> =>
  (await showUnit(guard.systemctl, unit, ['ActiveState'])).ActiveState;

/** An operator may have added a start limit. The command fails for a unit that is not loaded. */
const clearStartLimit = (guard: SystemdGuard): Promise<string> =>
  guard.systemctl(['reset-failed', guard.units.service]).catch(() => '');

/** Exists while root's queue takes the place of the guard's unit (queue-guard.ts). */
export const decidingMark = ({ name, runDir }: ServicePaths, replica?: string): string =>
  join(dirname(runDir), `${name}${replica === undefined ? '' : `:${replica}`}.deciding`);

/** See `ServiceUnit.restart`. */
export async function restart(guard: SystemdGuard, isDone?: () => boolean): Promise<void> {
  const { units, clock, paths, disk } = guard;
  // A restart would join a running guard, which may have read the state before our change.
  const until = clock.nowMs() + guardTimeoutMs;
  const isDeciding = async (): Promise<boolean> => {
    if (existsSync(decidingMark(paths))) return true;
    return readUnitState(paths) !== 'running' && (await stateOf(guard, units.start)).endsWith('activating');
  };
  while ((await isDeciding()) && clock.nowMs() < until) await clock.sleep(50);
  // A queue that hangs must not keep the guard from running (P3).
  const hangs = clock.nowMs() >= until;
  if (hangs) rmSync(decidingMark(paths), { force: true });
  await clearStartLimit(guard);
  if (!hangs && isDone?.()) return;
  quietly(() => writeTextAtomic(eventFile(paths.events, 'requested'), '', disk));
  await guard.systemctl(['restart', '--no-block', units.service]);
}

/** Keeps a late record of an exit from overwriting the next start. A stuck lock never prevents a start. */
export async function withProcessLock<T>(
  { paths, clock }: SystemdGuard,
  work: () => T,
  replica = 'process',
): Promise<T> {
  const path = join(paths.runDir, `${replica}.lock`);
  using _lock = await takeCommandLock(path, 'a start or an exit', clock, 2_000).catch(() => null);
  return work();
}

/** Records an exit. A start that systemd refused during a trial does not count, and is repeated. */
export async function refresh(guard: SystemdGuard): Promise<void> {
  // Wait for a guard that is preparing a start. Joining its rollback would record the next process as evidence.
  const latest = await withProcessLock(guard, () => readProcess(guard));
  if (latest?.state !== 'running' || latest.slot !== undefined) return;
  const start = readUnitStart(guard.paths.events);
  const { incarnation } = latest;
  if (start !== null) {
    const { exit } = start;
    if (exit !== null) await withProcessLock(guard, () => afterExit(guard, exit));
    return;
  }
  const isStarting = Object.values(guard.units).some((unit) => hasInvocation(guard.paths, unit));
  if (isStarting || existsSync(decidingMark(guard.paths))) return;
  const { ActiveState: state, Job: job } = await showUnit(guard.systemctl, guard.units.service, ['ActiveState', 'Job']);
  if (job !== '' || !['failed', 'inactive'].includes(state)) return;
  await guard.follow?.();
  if (readUnitStart(guard.paths.events) !== null) return;
  // `systemctl stop` cancels a start that waits for its guard.
  const how = state === 'failed' ? 'never-ran' : 'by-hand';
  await withProcessLock(guard, () => afterExit(guard, { ...noStatus, how, incarnation }));
  if (how === 'never-ran' && openTrial(guard.base) !== null) await restart(guard);
}

/** For the deadline watcher, which switches the release and the traffic without systemd. A late refresh continues. */
export function withBoundedRefresh(guard: SystemdGuard): SystemdGuard {
  const { unit, clock } = guard;
  let running: Promise<void> | undefined;
  const bounded = async (): Promise<void> => {
    running ??= unit.refresh?.().finally(() => (running = undefined));
    if (running !== undefined) await within(clock, refreshWaitMs, running);
  };
  return { ...guard, unit: { ...unit, refresh: bounded } };
}

/** Runs before each start: records the last exit, runs the guard, and applies the settings of the selected release. */
export async function prepareStart(guard: SystemdGuard, log: RootLog): Promise<void> {
  const { paths, service } = guard;
  // `systemctl start` runs the guard even if the service is running.
  if (readUnitStart(paths.events)?.exit === null) {
    const { MainPID: pid } = await showUnit(guard.systemctl, serviceUnit(service), ['MainPID']);
    if (Number(pid) > 0) return;
  }
  const plan = await planStart(guard, log, (next) => {
    const { secrets } = next.run ?? next.withoutWeb ?? {};
    const revision = readProcess(guard)?.secrets ?? '';
    const { port = null, isPortTaken } = next.run ?? {};
    writeCredential(guard, 'service', secrets ? { secrets, revision, port, isPortTaken } : {});
  });
  const { spec } = plan.run ?? plan.withoutWeb ?? {};
  await admitMounts(guard);
  if (spec !== undefined) await requestDatabase(guard, spec);
  await applySettings(guard, plan).finally(async () => {
    await followWeb(guard);
    if (hasReplicas(guard)) writePlan(guard, paths.events, plan);
  });
}

/** Only `prepareStart` starts replicas and slots, so it writes its plan last. Without a plan, systemd runs it again. */
const hasReplicas = (guard: SystemdGuard): boolean => readProcess(guard)?.series !== undefined || usesSlots(guard);

export const writePlan = ({ disk }: SystemdGuard, events: string, plan: StartPlan): void =>
  writeTextAtomic(eventFile(events, 'plan'), formatPlan(plan), disk);

/** Replaces the events of a unit's previous start by a new record. The caller holds the process lock. */
export function recordNextStart(guard: SystemdGuard, replica?: string): StartPlan {
  const events = eventsOf(guard.paths, replica);
  const last = readUnitStart(events);
  rmSync(eventFile(events, 'plan'), { force: true });
  // On a slow host, a short stop time may end `service-event` before it records the exit.
  const how = existsSync(eventFile(events, 'requested')) ? 'requested' : 'itself';
  afterExit(guard, last?.exit ?? { ...noStatus, how: last === null ? 'never-ran' : how }, replica);
  const next = replica === undefined ? beforeStart(guard) : beforeReplicaStart(guard, replica);
  for (const name of ['retiring', 'started', 'ended', 'requested'] as const)
    rmSync(eventFile(events, name), { force: true });
  if (next.run !== null) markLostLayer(guard, next.release);
  return next;
}

/** Tells `service-stop` how to stop the next process. */
export function writeStop({ disk }: SystemdGuard, events: string, spec: ServiceSpec | null): void {
  const stop = eventFile(events, 'stop');
  const signal = spec && rulesOf(spec).firstSignal;
  if (!signal) rmSync(stop, { force: true });
  else writeTextAtomic(stop, `${signal.slice(3)} ${childrenStopMs(spec.stopMs)}\n`, disk);
}

/** systemd's own limit would need a reload, so `service-stop` kills. The next start writes the usual plan again. */
function writeShortenedStop({ disk }: SystemdGuard, events: string, spec: ServiceSpec): void {
  const signal = rulesOf(spec).firstSignal;
  const [first, othersMs] = signal ? [signal, childrenStopMs(spec.stopMs)] : ['SIGTERM', 0];
  writeTextAtomic(eventFile(events, 'stop'), `${first.slice(3)} ${othersMs} ${spec.stopMs}\n`, disk);
}

/** Records the last exit, runs the guard, and writes its plan. The old process has ended. */
export async function planStart(
  guard: SystemdGuard,
  log: RootLog,
  writeSecrets: (plan: StartPlan) => void,
): Promise<StartPlan> {
  const wasOnTrial = openTrial(guard.base) !== null;
  const plan = await withProcessLock(guard, () => {
    const next = recordNextStart(guard);
    writeSecrets(next);
    if (!hasReplicas(guard)) writePlan(guard, guard.paths.events, next);
    return next;
  });
  const outcome = plan.run === null ? `not starting: ${plan.why}` : `starting ${plan.run.spec.version}`;
  for (const note of [...plan.notes, outcome]) log(note, { release: plan.release });
  // The trial's crashes must not use up the start of the rollback target (P3).
  if (wasOnTrial && openTrial(guard.base) === null) await clearStartLimit(guard);
  return plan;
}

/** Sets the limits, the mounts and the stop, holds or frees the port, and connects the data. */
async function applySettings(guard: SystemdGuard, plan: StartPlan): Promise<void> {
  const { service, paths, disk, systemctl: run } = guard;
  const { release } = plan;
  // With a slot, these settings matter only to the checks of replicas, and each change costs a reload.
  const spec = (plan.run ?? (readProcess(guard)?.series === undefined ? null : plan.withoutWeb))?.spec ?? null;
  writeStop(guard, paths.events, spec);
  const port = plan.run?.spec.socket ? plan.run.spec.port : null;
  const held = readHeldPort(paths.events);
  // systemd refuses to open a socket whose placeholder is still active.
  if (held !== port) await run(['stop', ...(held === null ? [] : [portUnit(service)]), placeholderUnit(service)]);
  const write = (dropIns: string, text: string): Promise<void> =>
    writeDropIn({ dropIns, disk, reload: () => run(['daemon-reload']) }, text);
  if (port !== null) await write(paths.portDropIns, `[Socket]\nListenStream=${port}\nEnvironment=PORT=${port}\n`);
  const sockets = port === null ? '' : `[Service]\nSockets=${portUnit(service)}\n`;
  const mounts = (handOver: boolean): string => prepareMounts(paths, release, spec ?? {}, { handOver, unit: 'web' });
  const { secrets = '' } = readProcess(guard) ?? {};
  if (plan.run !== null) orderOverlays(guard, webProcess, { release, secrets, owner: webProcess }, plan.run);
  // The mounts of both units change together, so one reload serves both.
  await writeDropIn({ dropIns: paths.checkDropIns, disk, reload: async () => {} }, mounts(false));
  // Without a port, the main process is a worker.
  const order = plan.run === null ? '' : `[Unit]\n${hasPort(plan.run.spec) ? 'Before' : 'After'}=${workersTarget}\n`;
  await write(paths.dropIns, spec === null ? '' : formatLimits(spec) + sockets + mounts(true) + order);
  // If another program has the port, the launcher reports the failure in the service's log.
  if (port !== null && held !== port) await run(['start', portUnit(service)]).catch(() => '');
  if (spec !== null) await connectData(paths, release, spec);
}

/** Provides the `data` and `writable` directories of a release. */
export async function connectData({ base, state }: ServicePaths, release: string, spec: ServiceSpec): Promise<void> {
  if (spec.data !== undefined) linkData(base, state);
  // The copy is made when the release arrives, but an operator may have deleted it.
  if (spec.writable !== undefined) await ensureCopy(base, release, 'writable');
}

/** The drop-in for a release, which has only numbers. It is '' if the template's defaults apply. */
export function formatLimits({ stopMs, limits }: Pick<ServiceSpec, 'stopMs' | 'limits'>): string {
  const { memoryBytes, cpuPercent, tasks, openFiles } = limits;
  const lines = [
    // The stop time also limits `service-event ended`, which needs a moment on a busy host.
    stopMs !== templateStopMs && `TimeoutStopSec=${Math.max(stopMs, 1_000)}ms`,
    memoryBytes && `MemoryMax=${memoryBytes}\nMemorySwapMax=0`,
    cpuPercent && `CPUQuota=${cpuPercent}%`,
    tasks && `TasksMax=${tasks}`,
    openFiles && `LimitNOFILE=${openFiles}`,
  ].filter(Boolean);
  return lines.length === 0 ? '' : `[Service]\n${lines.join('\n')}\n`;
}
