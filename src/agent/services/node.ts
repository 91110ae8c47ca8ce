/**
 * The services of one node, as its daemon sees them. A failing service never affects the node's own health.
 * - commands/: the leader's commands that change an instance (commands.ts), one at a time (hold.ts) except for trials
 *   that share the host (shared-trials.ts), and its other commands, such as those for jobs, secrets and the proxy
 *   (unheld-commands.ts)
 * - health/: the checks of each instance (monitor.ts), of the process beside, the replicas and a quorum's member, and
 *   what the guard (notes.ts), load balancers (rotation.ts) and the leader (announce.ts) hear about them
 * - pages/: the pages that a new process must answer first (smoke.ts), also around a migration (serving-pages.ts)
 * - traffic/: its requests of the last hour (traffic.ts), and whether they keep failing (failing-requests.ts)
 * - findings/: what checks miss, in its log, data, ports and databases (findings.ts), and the surroundings of
 *   a failed trial (trial-surroundings.ts)
 * - releases/: fetching, receiving and serving releases (transfers.ts)
 * - builds/: a client's build (builds.ts)
 *
 * On an installed host, a deployment continues through these files of src/. Usually the service has a domain, so the
 * new process starts in the free one of two slots, and the proxy moves the requests:
 *    1. agent/services/releases/transfers.ts     fetches the release into the inbox, with transfer-staging.ts
 *    2. agent/systemd/host.ts                    writes each request into root's queue; systemd starts the helper
 *    3. root/programs/service-helper.ts          serves the queue as root, with requests/requests.ts of the guard
 *    4. release/assemble.ts                      builds the release
 *    5. guard/service/slots/slot-requests.ts     orders the process beside, whose slot queue-guard.ts starts
 *    6. agent/services/health/beside-monitor.ts  checks it before it gets traffic, with smoke.ts
 *    7. agent/services/commands/commands.ts      takes the host hold, and requests the switch
 *    8. guard/commands/activate.ts               begins the trial, and switches the installed release
 *    9. guard/service/start/start.ts             counts the start; slot-choice.ts selects the slot with the release
 *   10. guard/service/slots/traffic.ts           derives the route, which guard/proxy/route.ts gives to HAProxy
 *   11. agent/services/health/monitor.ts         checks the process; the guard's watch.ts watches deadlines and requests
 *   12. guard/commands/commit.ts                 ends the trial
 *   13. guard/service/slots/slot-requests.ts     drains and stops the old process
 * A service that restarts in place skips 5, 6 and 13, and root/service/unit.ts restarts its process after 8.
 */

import { checkServiceName } from '../../base/service-names.ts';
import { whenAborted } from '../../base/signals.ts';
import { within } from '../../base/within.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { isDisturbedByRestart } from '../../guard/service/data/database-restart.ts';
import { readRevisions } from '../../guard/service/files.ts';
import { readInstance, waitsInSlot } from '../../guard/service/instance.ts';
import { readLocalRollback } from '../../guard/service/releases/local-rollback-mark.ts';
import { openTrial } from '../../guard/trial/trial-view.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ReleaseRef } from '../../ports/release-info.ts';
import type { InstanceSummary } from '../../ports/services.ts';
import { readServiceVersion } from '../../release/service-tree.ts';
import { releasePath } from '../../release/store.ts';
import { releaseRef } from '../../release/version.ts';
import { emptyRelease, emptyReleaseRef } from '../../services/base-directory.ts';
import { withExcuses } from '../../services/blame/excuses.ts';
import { minuteMs } from '../../services/messages/traffic.ts';
import type { InstanceCommand, InstanceReport, LogLine, ServiceAgent } from '../../services/messages.ts';
import { overlaysOf } from '../../services/overlays/store.ts';
import { digestsOf } from '../../services/secrets/revisions.ts';
import type { HostRequest } from '../../services/service-host.ts';
import { createChangeCommands, type Handlers } from './commands/commands.ts';
import { findMissingPackages } from './commands/debian-packages.ts';
import { createHostHold, type Holder, openTrialOf, ownUpdateOf } from './commands/hold.ts';
import { createImageProbe } from './commands/image-probe.ts';
import { describeLeftData } from './commands/left-data-facts.ts';
import { describeOverlays } from './commands/overlay-facts.ts';
import { createHostReboot, type HostReboot, type RebootDeps } from './commands/reboot.ts';
import { SharedTrials } from './commands/shared-trials.ts';
import { createUnheldCommands, type SnapshotSupport } from './commands/unheld-commands.ts';
import { readHostFacts } from './commands/variable-facts.ts';
import { describeWritable } from './commands/writable-facts.ts';
import { findReachablePorts } from './findings/open-ports.ts';
import { createAnnouncer } from './health/announce.ts';
import { type InstanceStatus, intervals } from './health/instance-status.ts';
import { createMonitor, filesOf, type Monitor, type MonitorDeps } from './health/monitor.ts';
import { describeRotation } from './health/rotation.ts';
import type { RequestPage } from './pages/page-request.ts';
import { createPagesCommand, noPages } from './pages/serving-pages.ts';
import { createSmokeTests } from './pages/smoke.ts';
import type { ServiceTransfers } from './releases/transfers.ts';
import { createHeldRequests } from './traffic/held-requests.ts';
import { findLastingRequests } from './traffic/lasting-requests.ts';
import { createTrafficRecorder, type RecorderDeps, type TrafficRecorder } from './traffic/traffic.ts';

export interface ServiceNodeDeps
  extends RebootDeps,
    SnapshotSupport,
    Omit<MonitorDeps, 'onChange'>,
    Pick<RecorderDeps, 'trafficFile' | 'onRequest'> {
  /** The base directory of claudecluster itself. */
  base: string;
  releases: Handlers<'inspect' | 'stage'> &
    SnapshotSupport['releases'] &
    Partial<Pick<ServiceTransfers, 'progress' | 'wake'>>;
  /** Without it, this host runs no smoke test. */
  requestPage?: RequestPage;
  /** Returns why no TCP connection to another node can be opened, or ''. Default: this host does not try. */
  tryConnecting?(to: { host: string; port: number }): Promise<string>;
  draining(): boolean;
  /** Resolves when a heartbeat that began after the call is recorded. */
  touch(): Promise<void>;
  /** Throws ClusterError 'refused' if this host cannot run services. Default: it can. */
  requireSupport?(): void;
}

export interface ServiceNode extends ServiceAgent, Pick<TrafficRecorder, 'totals'> {
  /** Checks the instances until `signal` aborts. Without services it sets no timer. Never rejects. */
  run(signal: AbortSignal): Promise<void>;
  /** For the heartbeat. Never throws. */
  summaries(): Record<string, InstanceSummary>;
  /** A deployment that holds the host. Of several, it is the one of `service`. Never throws. */
  heldBy(service?: string): Holder | null;
  /** The line that has raised `service.write-denied`. Never throws. */
  deniedWrite(service: string): LogLine | undefined;
  reboot: HostReboot;
  /** Finds the services that were added or removed without a command, as by a push or an adoption. Never throws. */
  rescan(): void;
}

/**
 * A report asks for a new check if the last one is older than this, and waits briefly for it. A deployment decides from
 * reports, so they are fresher for a while after each of its steps on this host.
 */
const reportAgeMs = { deploying: 2_000, idle: intervals.socket.idle };
const deploymentSteps: InstanceCommand[] = ['stage', 'hold', 'commit', 'operate'];
const deployingMs = 60_000;
const reportWaitMs = 300;
const searchWaitMs = 2_000;
/** A switch needs them for its baseline, and so that the requests until then count for the release that served them. */
const needFreshCounts: InstanceCommand[] = ['hold', 'activate', 'share', 'requests'];
/** These take effect after their answer, and a heartbeat then wakes the leader. */
const awaitedCommands: InstanceCommand[] = ['startBeside', 'activate', 'stopBeside', 'rollback', 'operate'];
/** These start work that needs no hold, and that a reboot would interrupt. */
const startingCommands: InstanceCommand[] = ['startJob', 'startRun', 'startSnapshotTask', 'prepareBuild'];

export function createServiceNode(given: ServiceNodeDeps): ServiceNode {
  const probeImage = createImageProbe(given);
  const heldRequests = createHeldRequests(given.clock, given.host.proxy);
  const traffic: TrafficRecorder = createTrafficRecorder({
    ...given,
    summaries: () => monitors.summaries(),
    onRequest(entry, release) {
      given.onRequest?.(entry, release);
      heldRequests.hear(entry);
      monitorOf(entry.service)?.findings.hear(entry, release?.buildHash);
      monitorOf(entry.service)?.log.hear(entry);
    },
    isHeld: (service) => hold.deployment(service)?.service === service,
    isDisturbed: (service, sinceMs) =>
      isDisturbedByRestart(filesOf(given, service), sinceMs) || given.host.usesReplacedServer?.(service) === true,
    lagOf: (service) => monitorOf(service)?.member.lag(),
    describe: (service, release) => describeRelease(given.host.baseOf(service), release),
  });
  const { requestPage } = given;
  const isOverloading = (service: string): Promise<boolean> | undefined =>
    monitorOf(service)?.surroundings.isOverloading();
  const deps = { traffic, smoke: requestPage && createSmokeTests({ ...given, requestPage, isOverloading }), ...given };
  const { nodeId, host, clock, releases } = deps;
  const announcer = createAnnouncer(clock, deps.touch);
  const reboot: HostReboot = createHostReboot(deps, {
    otherHolder: () => hold.deployment() ?? ownUpdateOf(deps),
    onChange() {
      for (const service of monitors.names()) monitorOf(service)?.status();
    },
  });
  const monitors = createMonitors({
    ...deps,
    isRebooting: () => reboot.holder() !== null,
    onChange() {
      announcer.changed();
      traffic.wake();
      // End a finished hold now: a later restart of the service must not look like part of it.
      hold.expire();
    },
  });
  const { rescan, monitorOf } = monitors;
  const shared = new SharedTrials({ ...deps, factsOf: (service) => monitorOf(service)?.status() });
  const hold = createHostHold({
    nodeId,
    clock,
    shared,
    ownUpdate: () => reboot.holder() ?? ownUpdateOf(deps),
    servicesOnTrial: () =>
      [...monitors.names()].flatMap((service) => {
        const updateId = openTrialOf(host.baseOf(service));
        return updateId === null ? [] : { service, updateId };
      }),
  });

  const request = async (service: string, change: HostRequest): Promise<void> => {
    try {
      await host.request(service, change);
      if (change.verb === 'restart') monitorOf(service)?.log.noteRestart();
    } finally {
      rescan();
      monitorOf(service)?.expectChange();
      monitorOf(service)?.status();
      await announcer.flush();
    }
  };

  const announced = <T>(service: string, work: Promise<T>): Promise<T> =>
    work.finally(() => {
      rescan();
      monitorOf(service)?.lookAgain();
      return announcer.flush();
    });

  const deployingUntilMs = new WeakMap<Monitor, number>();
  const reportAgeOf = (monitor: Monitor): number =>
    clock.nowMs() < (deployingUntilMs.get(monitor) ?? 0) ? reportAgeMs.deploying : reportAgeMs.idle;

  const handlers: Handlers = {
    ...createChangeCommands(deps, { hold, monitorOf, request, announced }),
    ...createUnheldCommands(deps, { announced, monitorOf, heldRequests }),
    async report(service) {
      hold.keepPlace(service);
      if (monitorOf(service) === undefined) rescan();
      const monitor = monitorOf(service);
      monitor?.lookAgain();
      const before = monitor?.status();
      if (monitor && before?.onTrial === false) await within(clock, reportWaitMs, monitor.check(reportAgeOf(monitor)));
      // Only a check proves the soak, and the next regular one may be half a second away.
      else if (monitor && soakLeftMs(before, clock) === 0) await within(clock, reportWaitMs, monitor.check(0));
      // The commit follows this report, and records the failed start steps that it has.
      const searching = monitor?.log.pending();
      if (monitor && searching && !soakLeftMs(monitor.status(), clock)) await within(clock, searchWaitMs, searching);
      const staging = releases.progress?.(service);
      const heldBy = hold.deployment(service) ?? reboot.holder() ?? ownUpdateOf(deps);
      const isInvited = heldBy !== null && heldBy.service !== service && hold.invites(service);
      const report = {
        ...readReport({ ...deps, shared }, service, monitor),
        ...heldRequests.report(service),
        heldBy,
        ...(isInvited && { mayAskForHold: true as const }),
        ...(staging && { staging }),
      };
      // The end of a deployment follows such a report, and `claudecluster services` may follow that at once.
      const counting = monitor?.baseline.pending();
      if (report.trial === null) await announcer.flush();
      if (counting) await counting;
      return reboot.holder() === null ? report : { ...report, rebooting: true };
    },
    async facts(service, request) {
      const { requires, withData = true, withProxy, withImage, packages = [], ports = [], replacedBy, reach } = request;
      const secrets = digestsOf(host.baseOf(service), readRevisions(host.baseOf(service)).committed);
      const noProxy = { proxyProblem: { seen: `${nodeId} has no proxy`, next: 'run `claudecluster setup`' } };
      const [
        facts,
        ofProxy,
        ofImage,
        missingPackages,
        writable,
        unreachable,
        listeners,
        localCopies,
        leftData,
        overlays,
      ] = await Promise.all([
        readHostFacts(host, service, requires, request.envNames ?? [], withData),
        withProxy && (host.proxy?.facts(service) ?? noProxy),
        withImage && probeImage(service, withImage.retryAfterMs, withImage.network),
        findMissingPackages(packages),
        replacedBy && describeWritable(host, service, replacedBy),
        reach && deps.tryConnecting?.(reach),
        Promise.all(ports.map((port) => host.listener(service, port, host.process(service)?.slot))),
        request.localCopies && host.localCopies?.(service, request.localCopies === 'measure'),
        request.nextData && describeLeftData(host, service, request.nextData),
        request.nextKept && describeOverlays(host, service, filesOf(deps, service), request.nextKept, replacedBy),
      ]);
      const takenPorts = facts.assignsPorts ? [] : ports.filter((_, at) => listeners[at]?.owner === 'other');
      const reachablePorts = request.withReachablePorts ? await findReachablePorts(deps, service) : [];
      const stopMs = monitorOf(service)?.status().spec?.stopMs;
      const lastingRequests = request.withLastingRequests && (await findLastingRequests(deps, service, stopMs));
      const lists = { ...(secrets.length > 0 && { secrets }), ...(missingPackages.length > 0 && { missingPackages }) };
      return {
        ...facts,
        ...ofProxy,
        ...ofImage,
        ...lists,
        ...(writable && { writable }),
        ...(leftData && { leftData }),
        ...(overlays && { overlays }),
        // The plan of a removal names what it deletes.
        ...(withData && overlays?.hasData && { data: [...(facts.data ?? []), overlaysOf(host.baseOf(service))] }),
        ...(unreachable && { unreachable }),
        ...(localCopies && { localCopies }),
        ...(lastingRequests && { lastingRequests }),
        ...(takenPorts.length > 0 && { takenPorts }),
        ...(reachablePorts.length > 0 && { reachablePorts }),
      };
    },
    requests: async (service, { release, forMs, watch }) => ({
      seen: traffic.recent(service, release, forMs, watch),
      lastMinute: traffic.recent(service, release, Math.min(forMs, minuteMs), watch),
      before: traffic.lastHour(service, release, forMs),
    }),
    pages: requestPage ? createPagesCommand({ ...given, requestPage }) : async () => noPages,
    inspect: releases.inspect,
    async wake(service, sandboxes) {
      releases.wake?.(service, sandboxes);
      return null;
    },
    async stage(service, asked, signal) {
      if (asked.release === emptyRelease) return { bytesTransferred: 0 };
      return releases.stage(service, asked, signal).finally(rescan);
    },
  };

  rescan();
  return {
    async call(service, command, asked, limits) {
      try {
        checkServiceName(service);
        if (command !== 'report') deps.requireSupport?.();
        const deployed = deploymentSteps.includes(command) && monitorOf(service);
        if (deployed) deployingUntilMs.set(deployed, clock.nowMs() + deployingMs);
        if (awaitedCommands.includes(command)) announcer.expectChange();
        if (needFreshCounts.includes(command) && monitorOf(service)?.summary().site) await traffic.refresh();
        const handle = () => handlers[command](service, asked, limits?.signal);
        return await (startingCommands.includes(command) ? reboot.admit(handle) : handle());
      } catch (thrown) {
        const isSystemError = thrown instanceof Error && 'syscall' in thrown;
        const { code, message, detail } = asClusterError(thrown, isSystemError ? 'disk' : 'internal');
        throw new ClusterError(code, message, { ...detail, nodeId }, thrown);
      }
    },
    async run(signal) {
      await Promise.all([monitors.run(signal), traffic.run(signal)]);
    },
    traffic: traffic.report,
    totals: traffic.totals,
    summaries: monitors.summaries,
    heldBy: hold.deployment,
    deniedWrite: (service) => monitorOf(service)?.log.deniedWrite(),
    reboot,
    rescan,
  };
}

/** One monitor for each service that has a base directory. */
function createMonitors(deps: MonitorDeps) {
  const all = new Map<string, { monitor: Monitor; end: AbortController }>();
  let running: AbortSignal | null = null;
  const start = ({ monitor, end }: { monitor: Monitor; end: AbortController }): void => {
    if (running?.aborted === false) void monitor.run(end.signal);
  };
  const listNames = (): string[] => {
    try {
      return deps.host.names();
    } catch (thrown) {
      deps.logger.warn({ error: asClusterError(thrown).message }, 'cannot list the services of this host');
      return [...all.keys()];
    }
  };
  return {
    names: () => all.keys(),
    monitorOf: (name: string) => all.get(name)?.monitor,
    summaries: () => Object.fromEntries([...all].map(([name, { monitor }]) => [name, monitor.summary()])),
    rescan(): void {
      const names = listNames();
      for (const [name, { monitor, end }] of all) {
        if (names.includes(name)) continue;
        end.abort();
        monitor.findings.forget();
        monitor.log.forget();
        all.delete(name);
        deps.rotationFiles?.remove(name);
        deps.onChange();
      }
      for (const name of names.filter((one) => !all.has(one))) {
        const one = { monitor: createMonitor(deps, name), end: new AbortController() };
        all.set(name, one);
        start(one);
      }
    },
    async run(signal: AbortSignal): Promise<void> {
      running = signal;
      for (const one of all.values()) start(one);
      await whenAborted(signal);
      for (const { end } of all.values()) end.abort();
    },
  };
}

function readReport(
  deps: ServiceNodeDeps & { shared: SharedTrials },
  service: string,
  monitor: Monitor | undefined,
): Omit<InstanceReport, 'heldBy'> {
  const { base, ...files } = filesOf(deps, service);
  const { stopped, ...onDisk } = readInstance(base, { ...files, clock: deps.clock, note: monitor?.lastNote() ?? null });
  const absent = { state: 'absent', reason: 'not deployed on this node', healthyForMs: 0, process: null } as const;
  const now = monitor?.status();
  const leftMs = soakLeftMs(now, deps.clock);
  const { state, reason, healthyForMs, process, adopted, findings } = now ?? {
    ...absent,
    adopted: null,
    findings: {},
  };
  const localRollback = readLocalRollback(base, onDisk.installed);
  const smoke = deps.smoke?.report(service);
  const evidence = monitor?.log.reportSteps() ?? [];
  const survived = monitor?.log.survivedSteps() ?? [];
  // The leader counts `ready` from when the last old process has ended.
  const outdated = now?.outdated;
  const trial = onDisk.trial && openTrial(base);
  const hasOldProcess = outdated !== undefined || (trial !== null && waitsInSlot({ base, ...files }, trial));
  const release = describeRelease(base, (outdated ?? process)?.release ?? onDisk.installed);
  const facts = { ...onDisk, ...monitor?.surroundings.complete(onDisk) };
  return {
    ...onDisk,
    ...withExcuses(service, { ...facts, lastRollback: deps.shared.complete(service, facts.lastRollback) }),
    ...(outdated && onDisk.secrets && { secrets: { ...onDisk.secrets, running: outdated.secrets ?? '' } }),
    ...(hasOldProcess && { hasOldReplica: true }),
    ...findings,
    state,
    reason,
    healthyForMs,
    release,
    incarnation: process?.incarnation ?? '',
    port: process?.port ?? null,
    rotation: monitor?.rotation.report() ?? describeRotation(deps, service),
    ...(adopted !== null && { adopted }),
    ...(localRollback && { localRollback }),
    ...(smoke && { smoke }),
    ...(evidence.length > 0 && { failedSteps: { evidence } }),
    ...(survived.length > 0 && { survivedSteps: { evidence: survived } }),
    ...(leftMs !== null && { soakLeftMs: leftMs }),
    ...(state === 'stopped' && !stopped && { startsAtBoot: true }),
  };
}

/** Returns the time until a check can complete the soak of a trial, or null if no soak is running. */
function soakLeftMs(now: InstanceStatus | undefined, clock: Clock): number | null {
  const sinceMs = now?.findings.passingSince;
  if (!now?.onTrial || now.spec === null || sinceMs === undefined || now.healthyForMs >= now.spec.soakMs) return null;
  return Math.max(0, sinceMs + now.spec.soakMs - clock.nowMs());
}

function describeRelease(base: string, buildHash: string): ReleaseRef {
  if (buildHash === emptyRelease) return emptyReleaseRef;
  try {
    return { ...releaseRef(readServiceVersion(releasePath(base, buildHash))), buildHash };
  } catch {
    // A damaged release must not hide its instance from the deployment that replaces it.
    return { buildHash, version: 'unknown', gitCommit: '' };
  }
}
