/**
 * The daemon's side of services on an installed host. It reads the files that src/systemd/ describes, and sends each
 * change to src/root/programs/service-helper.ts.
 */

import { chmodSync, existsSync, readdirSync, statSync } from 'node:fs';
import { basename, join } from 'node:path';
import { z } from 'zod';
import { readBootId } from '../../base/boot.ts';
import { type Disk, errno, makeDir, orElse, quietly } from '../../base/files.ts';
import { parseAs } from '../../base/parse-as.ts';
import { nodePaths } from '../../base/paths.ts';
import { previousRelease } from '../../base/previous-release.ts';
import { createKeyedQueue } from '../../base/queue.ts';
import { isServiceName } from '../../base/service-names.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { summariseDatabase } from '../../guard/service/data/database-record.ts';
import { readProcess, specOf, writeNote } from '../../guard/service/files.ts';
import { recordedReplicas } from '../../guard/service/replicas.ts';
import type { QueueRequest, VariablesAnswer } from '../../guard/service/requests/host-request.ts';
import { readRunStatus } from '../../guard/service/requests/runs.ts';
import { otherSlot } from '../../guard/service/slots/slot-states.ts';
import { readBeside } from '../../guard/service/slots/slots.ts';
import { codeOfExit, describeExit } from '../../guard/service/start/exit.ts';
import { isRecycling } from '../../guard/service/start/recycling.ts';
import { readTaskStatus } from '../../guard/snapshots/marks.ts';
import type { Clock } from '../../ports/clock.ts';
import type { LocalCopyFacts } from '../../ports/local-copies.ts';
import { defaultProxySettings, type ProxySettings } from '../../ports/proxy.ts';
import { type Slot, slots } from '../../ports/services.ts';
import type { TaskStatus } from '../../ports/snapshots.ts';
import { readDiskSpace } from '../../release/disk-space.ts';
import { discard, emptyTrash } from '../../release/trash.ts';
import { reclaimableBytes } from '../../services/assets.ts';
import { createServiceInbox } from '../../services/base-directory.ts';
import { hasData } from '../../services/data.ts';
import { byKind } from '../../services/databases.ts';
import { createNetworkFinder, createProcessFinder, listenersBeside } from '../../services/inner-network.ts';
import { deploymentJob } from '../../services/job.ts';
import type { LogSearch } from '../../services/log-signs.ts';
import { clipped, tail, whyCode } from '../../services/messages/fields.ts';
import { memberReport } from '../../services/messages/reports.ts';
import { querySampleSchema } from '../../services/messages/top.ts';
import type { JobStatus, LeftData, LogPage, RunStatus } from '../../services/messages.ts';
import { hasOldPasta } from '../../services/network.ts';
import { execCodeOfText } from '../../services/previous-texts.ts';
import { countMemoryKills } from '../../services/process-tracking.ts';
import {
  type HostRequest,
  type MeasuredHost,
  type ProbeResult,
  querySampleMs,
  quorumLimitsMs,
  type ServiceHost,
  type ServiceProcess,
} from '../../services/service-host.ts';
import { listeningSockets } from '../../services/sockets.ts';
import { isSlot } from '../../services/spec.ts';
import { mountsIn } from '../../services/volumes.ts';
import type { WrittenFiles } from '../../services/written-files.ts';
import { readAdoption } from '../../systemd/adoption-record.ts';
import { readMountTables } from '../../systemd/data-place.ts';
import { usesReplacedServer } from '../../systemd/database-processes.ts';
import { installedLayout } from '../../systemd/disk-layout.ts';
import {
  eventFile,
  isRunActive,
  readBuildEnd,
  readEvent,
  readHeldPort,
  readUnitStart,
  type UnitStart,
} from '../../systemd/events.ts';
import { readFirewall } from '../../systemd/firewall.ts';
import { readHostPackage } from '../../systemd/host-package.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { findListener } from '../../systemd/listeners.ts';
import { callOnDemand } from '../../systemd/on-demand.ts';
import {
  checkSocketOf,
  checkUnit,
  eventsOf,
  logSignsSocket,
  logsSocket,
  querySocketOf,
  queueUnit,
  replicaUnit,
  type ServicePaths,
  servicePaths,
  servicesOf,
  serviceUnit,
  streamSocket,
} from '../../systemd/service-paths.ts';
import { systemctl } from '../../systemd/systemctl.ts';
import { mayFreeSpace } from '../disks/spare.ts';
import { withAdoptedUnits } from './adopted-host.ts';
import { createHostDatabases, hasMemoryController } from './databases.ts';
import { callQueue, callRootHelper, dropRequestsIn, readAnswer } from './helper-client.ts';
import { createHostProxy } from './host-proxy.ts';
import { measureUnits, sampleMemory } from './memory.ts';
import { operatorsDropIns, stampBuildSettings, stampImageSettings } from './sandbox-settings.ts';
import { createSignFollower } from './sign-follower.ts';
import { createSocketUnits } from './socket-units.ts';
import { readUnitCounters } from './unit-counters.ts';
import { isStartingOrEnding } from './unit-program.ts';

export interface SystemdHostDeps {
  paths: HostPaths;
  clock: Clock;
  /** The disk reserve, in bytes. Default: see `readDiskSpace`. */
  reserveBytes?: number | undefined;
  /** From the node's configuration. Default: `defaultProxySettings`. */
  proxy?: ProxySettings;
  /** Writes the requests that may free space. Default: they fail on a full disk. */
  spareDisk?: Disk;
}

/** Root may have to copy and hash 60,000 files on a slow disk. */
const workMs = 900_000;
/** The time that systemd may take to start a program on a busy host. */
const startMs = 5_000;
/** The same for a unit with Node.js that a request starts. The leader's limits for `quorum` commands exceed the sum. */
const onDemandMs = 18_000;
const logsTimeoutMs = 30_000;
/** Each query about a job starts a root program, so an answer about a running one is reused for this time. */
const jobStatusMs = 2_000;
/** A caller may name any number of services that do not exist. */
const knownPathsMax = 1_000;

/** The package of 0.9.0 lacks the requests 'local-copies' and 'left-data'. */
const hasPreviousPackage = (host: HostPaths): boolean =>
  (readHostPackage(host.package)?.contract ?? 0) <= previousRelease.contract;

/** That package changes no passwords either. Throws ClusterError 'refused'. */
function fitToPackage(host: HostPaths, request: HostRequest): HostRequest {
  if (request.verb === 'add-passwords' && hasPreviousPackage(host)) {
    const next = 'run `claudecluster setup`';
    throw new ClusterError('refused', "this host's package is too old to change passwords", { next });
  }
  if (request.verb !== 'start-one-off' || !request.usesNoPassword || !hasPreviousPackage(host)) return request;
  const { usesNoPassword: _unknown, ...known } = request;
  return known;
}

/** The check's server runs as the service, so its answer is untrusted. */
const checkResponse = z.object({ answer: z.object({ failure: z.string().max(300), whyCode: whyCode.optional() }) });

const quorumResponse = z.object({
  answer: z.object({ status: memberReport.shape.status, problem: clipped(300), output: tail }),
});

export function createSystemdHost(deps: SystemdHostDeps): ServiceHost & MeasuredHost {
  const { paths: host, clock, reserveBytes } = deps;
  const bootId = readBootId();
  const findSocketUnits = createSocketUnits();
  const knownPaths = new Map<string, ServicePaths>();
  /** One report needs the paths of its service dozens of times, and the host hold those of all services. */
  const of = (name: string): ServicePaths => {
    if (knownPaths.size > knownPathsMax) knownPaths.clear();
    return knownPaths.getOrInsertComputed(name, () => servicePaths(host, name));
  };
  const send = createSender(deps);
  const findInNetwork = createNetworkFinder();
  const findInUnit = createProcessFinder();
  const databases = byKind((engine) => createHostDatabases(engine, host, bootId));
  const servingUnit = (name: string): string => {
    const slot = readProcess({ ...of(name), bootId })?.slot;
    return slot === undefined ? readEvent(of(name).events, 'unit') || serviceUnit(name) : replicaUnit(name, slot);
  };
  const readLog = async (query: LogSearch): Promise<LogPage> =>
    readAnswer<LogPage>(await callOnDemand(logsSocket(host), 'claudecluster-logs', query, logsTimeoutMs));
  const latestSignMs = createSignFollower(logSignsSocket(host), clock);
  const readVariables = createVariablesReader(send);
  const names = (): string[] =>
    existsSync(servicesOf(host.base)) ? readdirSync(servicesOf(host.base)).filter(isServiceName) : [];
  /** The service of each. */
  const adoptedUnits = (): Map<string, string> =>
    new Map(
      names().flatMap((name) => {
        const unit = orElse(() => readAdoption(of(name).base), null)?.unit;
        return unit === undefined ? [] : [[unit, name] as const];
      }),
    );
  const packaged: Parameters<typeof withAdoptedUnits>[0] = {
    names,
    baseOf: (name) => of(name).base,
    remembersData: true,
    mountTables(name) {
      const ofDatabases = Object.values(databases).flatMap((one) => orElse(() => one.processes(name).slice(0, 1), []));
      const pids = [orElse(() => findInUnit(servingUnit(name)), null) ?? [], ofDatabases].flat();
      return readMountTables(of(name), pids);
    },
    runDirOf: (name) => of(name).runDir,
    inboxOf(name) {
      const { inbox } = of(name);
      createServiceInbox(inbox);
      // The sandbox receives as another user of the daemon's group.
      for (const dir of [inbox, nodePaths(inbox).releases]) chmodSync(dir, 0o750);
      return inbox;
    },
    async request(name, request) {
      await send(of(name), fitToPackage(host, request));
      if (request.verb === 'remove')
        await discard(of(name).inbox, of(name).inbox).then(() => void emptyTrash(of(name).inbox));
    },
    usesReplacedServer: (name) => usesReplacedServer(host, name),
    firewall: (name, port) => readFirewall(host, name, port),
    process: (name) => currentProcess(of(name), bootId, clock.nowMs()),
    replicas(name) {
      const paths = of(name);
      const files = { ...paths, bootId };
      return new Map(
        recordedReplicas(files).flatMap((replica) => {
          // The guard writes the next record before it deletes the events, so an old record is never read without them.
          const start = readUnitStart(eventsOf(paths, replica));
          const record = readProcess(files, replica);
          if (record === null) return [];
          return [[replica, withExit(paths, record, start, () => replicaUnit(name, replica), clock.nowMs())] as const];
        }),
      );
    },
    isStartingOrEnding: (name, replica) => isStartingOrEnding(of(name), replica),
    beside(name) {
      const paths = of(name);
      const record = readBeside({ ...paths, bootId });
      if (record === null) return null;
      const seen = withSlotExit(paths, record, record.slot, clock.nowMs());
      const start = record.state === 'running' ? readUnitStart(eventsOf(paths, record.slot)) : null;
      // The guard counts this crash before the next start.
      const hasCrashed = start?.exit?.how === 'itself' && start.incarnation === record.incarnation;
      return { ...record, ...seen, slot: record.slot, crashes: record.crashes + Number(hasCrashed) };
    },
    memory: () => measureUnits(systemctl, adoptedUnits()),
    memoryUse: (name) => sampleMemory(name, recordedReplicas({ ...of(name), bootId })),
    databases,
    unexplainedKills: hasMemoryController() ? undefined : countMemoryKills,
    proxy: createHostProxy({
      host,
      settings: deps.proxy ?? defaultProxySettings,
      send: (name, request) => send(of(name), request),
      unitOf: servingUnit,
    }),
    images: {
      probe(name, hasOwnNetwork) {
        const network = hasOwnNetwork && ({ network: true } as const);
        return send<ProbeResult>(of(name), { verb: 'probe-image', ...network });
      },
      settings: (name) => stampImageSettings(host, name),
      dropIns: operatorsDropIns,
      hasOldPasta,
    },
    note: (name, note) => writeNote(of(name).note, note),
    async listener(name, port, replica) {
      const events = eventsOf(of(name), replica);
      const found = findListener('/proc/net', readUnitStart(events)?.uid ?? null, port, readHeldPort(events));
      // Both slots and the database run as the same user.
      const files = { ...of(name), bootId };
      const other = isSlot(replica) ? readProcess(files, otherSlot(replica))?.port : undefined;
      const { databasePort } = summariseDatabase(files);
      return { ...found, ownPorts: found.ownPorts.filter((one) => one !== other && one !== databasePort) };
    },
    innerListeners(name, replica) {
      const pid = findInNetwork(replica === undefined ? serviceUnit(name) : replicaUnit(name, replica));
      const { databasePort, redisPort } = summariseDatabase({ ...of(name), bootId });
      return pid === null ? [] : listenersBeside(pid, [databasePort, redisPort]);
    },
    async furtherPorts(name, { slot, port }) {
      const files = { ...of(name), bootId };
      const uid = readUnitStart(eventsOf(of(name), slot))?.uid;
      const { databasePort, redisPort } = summariseDatabase(files);
      const assigned = [port, databasePort, redisPort, ...slots.map((one) => readProcess(files, one)?.port)];
      const sockets = listeningSockets().filter((one) => one.uid === uid && !assigned.includes(one.port));
      const units = await findSocketUnits(sockets.map(({ inode }) => inode));
      const unitOf = (one?: Slot): string => (one === undefined ? serviceUnit(name) : replicaUnit(name, one));
      // A socket of an unknown unit counts for the serving process, so that a deployment restarts in place.
      const serving = unitOf(readProcess(files)?.slot);
      const own = sockets.filter(({ inode }) => (units.get(inode) ?? serving) === unitOf(slot));
      return [...new Set(own.map((one) => one.port))];
    },
    async execCheck(name, timeoutMs, replica) {
      if (readUnitStart(eventsOf(of(name), replica))?.exit !== null) return { failure: 'the service is not running' };
      const slot = isSlot(replica) ? replica : undefined;
      const response = await callOnDemand(
        checkSocketOf(of(name), slot),
        basename(checkUnit(name, slot), '.service'),
        { timeoutMs, replica },
        timeoutMs + onDemandMs,
      );
      const parsed = parseAs(response, checkResponse);
      if (!('value' in parsed)) return { failure: 'the check failed: cannot be run' };
      const { failure, whyCode = execCodeOfText(failure) } = parsed.value.answer;
      return { failure: failure && `the check failed: ${failure}`, whyCode };
    },
    async quorum(name, request) {
      const unit = basename(checkUnit(name), '.service');
      const timeoutMs = quorumLimitsMs[request.command] + onDemandMs;
      const parsed = parseAs(await callOnDemand(checkSocketOf(of(name)), unit, request, timeoutMs), quorumResponse);
      if ('value' in parsed) return parsed.value.answer;
      throw new ClusterError('service-manager', `${unit} gave no valid answer`);
    },
    async facts(name, requires, withData) {
      const { base, envFile, state } = of(name);
      const set = await readVariables(of(name));
      const space = await readDiskSpace(host.base, reserveBytes);
      const asideMounts = mountsIn(join(installedLayout(host).replaced, name));
      return {
        missing: requires.filter((one) => !set.names.includes(one)),
        envFile,
        envProblem: set.problem,
        assignsPorts: false,
        stateDirectory: state,
        diskAvailableBytes: Math.max(0, space.freeBytes + reclaimableBytes(servicesOf(host.base)) - space.reserveBytes),
        ...(asideMounts.length > 0 && { asideMounts }),
        ...(withData &&
          hasData(base) &&
          (await send<{ data: string[]; dataMounts?: string[] }>(of(name), { verb: 'data' }))),
      };
    },
    written: (name, release) => send<WrittenFiles>(of(name), { verb: 'written', release }),
    localCopies: async (name, withNext) =>
      hasPreviousPackage(host) ? null : send<LocalCopyFacts>(of(name), { verb: 'local-copies', withNext }),
    leftData: async (name, release, next) =>
      hasPreviousPackage(host) ? null : send<LeftData>(of(name), { verb: 'left-data', release, next }),
    logs: readLog,
    logSigns: {
      search: readLog,
      latestMs: (name) => latestSignMs(name, orElse(() => readAdoption(of(name).base), null)?.unit),
    },
    job: createJobReader(deps, send),
    async run(name, id) {
      const known = readRunStatus({ ...of(name), bootId }, id);
      if (known !== null) return known;
      return isRunActive(of(name), id) ? { state: 'running', why: '' } : send<RunStatus>(of(name), { verb: 'run', id });
    },
    snapshotTask: async (name, id) =>
      readTaskStatus({ ...of(name), bootId }, id, clock.nowMs()) ??
      send<TaskStatus>(of(name), { verb: 'snapshot-task', id }),
    runSocket: (name, id) => streamSocket(of(name), id),
    buildSocket: (name, id) => streamSocket(of(name), id),
    buildSettings: (name) => stampBuildSettings(host, name),
    buildEnd: (name, id) => readBuildEnd(of(name), id),
    secrets(name, verb, request) {
      // Root refuses other fields, such as the caller's epoch.
      const { sealed, keys, publicKey } = request as Record<string, unknown>;
      return send(of(name), { verb, sealed, keys, publicKey } as QueueRequest);
    },
  };
  return {
    ...withAdoptedUnits(packaged, host, (name, request) => send(of(name), request)),
    processCounters: () => readUnitCounters(adoptedUnits()),
    async sampleQueries(name) {
      if (hasPreviousPackage(host))
        throw new ClusterError('refused', 'its package is too old', { next: 'run `claudecluster setup`' });
      const unit = `claudecluster-query-sample@${name}`;
      const answer = await callOnDemand(querySocketOf(of(name)), unit, {}, querySampleMs + startMs);
      // The program runs as the service, so its answer is untrusted.
      return querySampleSchema.parse(readAnswer(answer));
    },
  };
}

function createJobReader(
  { paths: host, clock }: SystemdHostDeps,
  send: ReturnType<typeof createSender>,
): ServiceHost['job'] {
  const running = new Map<string, { id: string; status: JobStatus; untilMs: number }>();
  return async (name, updateId, kind) => {
    const paths = servicePaths(host, name);
    const id = deploymentJob(updateId, kind).id;
    const last = running.get(name);
    if (last?.id === id && clock.nowMs() < last.untilMs && readEvent(paths.events, 'job') === id) return last.status;
    const status = await send<JobStatus>(paths, { verb: 'job', updateId, kind });
    if (status.state === 'running') running.set(name, { id, status, untilMs: clock.nowMs() + jobStatusMs });
    else running.delete(name);
    return status;
  };
}

/** Only root can read an environment file, so its answer is kept until the file changes. */
function createVariablesReader(send: ReturnType<typeof createSender>) {
  const known = new Map<string, { version: string; answer: VariablesAnswer }>();
  return async (paths: ServicePaths): Promise<VariablesAnswer> => {
    let version: string | null = null;
    try {
      const { dev, ino, size, ctimeNs } = statSync(paths.envFile, { bigint: true });
      version = `${dev} ${ino} ${size} ${ctimeNs}`;
    } catch (error) {
      if (errno(error) === 'ENOENT') return { names: [], problem: '' };
    }
    const last = known.get(paths.name);
    if (last?.version === version) return last.answer;
    const answer = await send<VariablesAnswer>(paths, { verb: 'variables' });
    if (version !== null && answer.problem === '') known.set(paths.name, { version, answer });
    return answer;
  };
}

/** Sends each service's requests in order. Only the first one needs the root helper, which opens the queue. */
function createSender({ paths: { own, run }, clock, spareDisk }: SystemdHostDeps) {
  const queue = createKeyedQueue();
  // Someone may have stopped the queue of these services.
  const unanswered = new Set<string>();
  const deliver = async <T extends object>(
    { name, requests, openMark }: ServicePaths,
    request: QueueRequest,
  ): Promise<T> => {
    const disk = mayFreeSpace(request) ? spareDisk : undefined;
    try {
      // If this fails, writing the request reports the reason.
      quietly(() => makeDir(requests));
      // Any request that is still there came from an earlier daemon.
      dropRequestsIn(requests);
      if (unanswered.delete(name) || !existsSync(openMark))
        await callRootHelper({ own, run, clock, disk }, { verb: 'open-service', service: name });
      return await callQueue<T>(
        { run: servicesOf(run), clock, disk },
        { dir: requests, unit: queueUnit(name), workMs },
        request,
      );
    } catch (thrown) {
      if (asClusterError(thrown).code === 'service-manager') unanswered.add(name);
      throw thrown;
    }
  };
  return <T extends object>(paths: ServicePaths, request: QueueRequest): Promise<T> =>
    queue.run(paths.name, () => deliver<T>(paths, request));
}

/** Combines the guard's record with what systemd has done since. */
function currentProcess(paths: ServicePaths, bootId: string, nowMs: number): ServiceProcess | null {
  const { name, base, runDir, events } = paths;
  const start = readUnitStart(events);
  let latest: ServiceProcess | null = readProcess({ base, runDir, bootId });
  if (latest?.slot !== undefined) return withSlotExit(paths, latest, latest.slot, nowMs);
  if (start !== null && start.incarnation === start.invocation) {
    const { incarnation, release } = start;
    const writtenMs = statSync(eventFile(events, 'started'), { throwIfNoEntry: false })?.mtimeMs ?? Date.now();
    const startedAtMs = nowMs - Math.max(0, Math.round(Date.now() - writtenMs));
    latest = {
      incarnation,
      release,
      state: 'running',
      why: '',
      startedAtMs,
      port: specOf(base, release)?.port ?? null,
      // It has the credential that the guard wrote last.
      ...(latest?.secrets && { secrets: latest.secrets }),
    };
  }
  return latest && withExit(paths, latest, start, () => readEvent(events, 'unit') || serviceUnit(name), nowMs);
}

const withSlotExit = (paths: ServicePaths, latest: ServiceProcess, slot: Slot, nowMs: number): ServiceProcess =>
  withExit(paths, latest, readUnitStart(eventsOf(paths, slot)), () => replicaUnit(paths.name, slot), nowMs);

function withExit(
  { base }: ServicePaths,
  latest: ServiceProcess,
  start: UnitStart | null,
  unit: () => string,
  nowMs: number,
): ServiceProcess {
  if (latest.state !== 'running') return latest;
  if (start?.incarnation !== latest.incarnation) {
    const why = `systemd has not started it; see systemctl status ${unit()}`;
    if (nowMs - latest.startedAtMs < startMs) return latest;
    // The monitor limits the wait for a successor.
    return { ...latest, state: 'exited', why, ...(latest.first && { recycled: true }) };
  }
  if (start.exit === null) return latest;
  const recycled = isRecycling(base, latest, start.exit) && ({ recycled: true } as const);
  return {
    ...latest,
    ...recycled,
    state: start.exit.how === 'by-hand' ? 'stopped' : 'exited',
    why: describeExit(start.exit),
    whyCode: codeOfExit(start.exit),
  };
}
