/** The daemon's ServiceHost on a node without systemd. It reads files, and sends changes to the service supervisor. */

import { existsSync } from 'node:fs';
import { freemem, tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { mayFreeSpace } from '../../agent/disks/spare.ts';
import { isSameProcess, readBootId, statFields, tickMs } from '../../base/boot.ts';
import { errorOfReply } from '../../base/error-reply.ts';
import { errno, makeDir, orElse, quietly, readOrEmpty } from '../../base/files.ts';
import { exchangeLine } from '../../base/line-socket.ts';
import { fieldsOf } from '../../base/strict-fields.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { createLogReader, pipeBytes } from '../../guard/proxy/access-log.ts';
import { createCountersReader } from '../../guard/proxy/counters-socket.ts';
import { readSite } from '../../guard/proxy/files.ts';
import { readStreams } from '../../guard/proxy/streams.ts';
import { findLeftData } from '../../guard/service/data/left-data.ts';
import { readProcess, writeNote } from '../../guard/service/files.ts';
import { readReplicas } from '../../guard/service/replicas.ts';
import { readBeside } from '../../guard/service/slots/slots.ts';
import { describeLocalCopies } from '../../guard/snapshots/local-store.ts';
import { readTaskStatus } from '../../guard/snapshots/marks.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import { defaultProxySettings } from '../../ports/proxy.ts';
import { slots, webProcess } from '../../ports/services.ts';
import { readDiskSpace } from '../../release/disk-space.ts';
import { installedMajors } from '../../sandbox/postgres/programs.ts';
import { reclaimableBytes } from '../../services/assets.ts';
import { createServiceBase } from '../../services/base-directory.ts';
import { dataRoot, listData } from '../../services/data.ts';
import { byKind, type Engine, engines, hasFiles, pidFileOf } from '../../services/databases.ts';
import { envFacts } from '../../services/env-file.ts';
import { listenersBeside } from '../../services/inner-network.ts';
import { processOf } from '../../services/log-sources.ts';
import { hasOldPasta, pastaFiles } from '../../services/network.ts';
import { claimedPort } from '../../services/port-claims.ts';
import { execCodeOfText } from '../../services/previous-texts.ts';
import {
  countMemoryKills,
  membersOf,
  type ProcessRow,
  scanProcesses,
  sharedUsageBytes,
  usageOf,
} from '../../services/process-tracking.ts';
import {
  type MeasuredHost,
  type ProcessCounters,
  quorumLimitsMs,
  type ServiceHost,
} from '../../services/service-host.ts';
import { countLockWaits } from '../../services/top/lock-waits.ts';
import { mountsIn } from '../../services/volumes.ts';
import { findWrittenFiles } from '../../services/written-files.ts';
import { readBuildEnd } from './builds.ts';
import { hasNodeSupervisor, hasServiceSupervisor, keeperArgv, startServiceSupervisor } from './control.ts';
import { proxyPaths, recordedFamily, serviceNames, servicePaths, supervisedLayout, supervisorPaths } from './layout.ts';
import { latestSignMs, readLog } from './log-files.ts';
import { claimOf, findListener, proxyAddresses } from './ports.ts';
import { type Message, messageLengthMax, replySchema, requestTimeoutMs } from './protocol.ts';
import { findProxyProblem } from './proxy.ts';
import { runSocket } from './runs.ts';

export interface SupervisedHostDeps {
  /** The node's base directory. */
  base: string;
  /** The arguments that start claudecluster. */
  program: readonly string[];
  clock: Clock;
  logger: Logger;
  /** Releases kept for each service in addition to those in use. Default 3. */
  keepReleases?: number | undefined;
  reserveBytes?: number | undefined;
  /** Precedes a request that may free space, because the supervisor records it on the disk. Default: nothing does. */
  makeRoom?(): void;
}

const startTimeoutMs = 30_000;
const seenMs = 100;
const startRetryMs = 5_000;

/** The first of the processes has the memory of all, because they may share it. */
function countersOf(owner: Pick<ProcessCounters, 'service' | 'process'>, rows: ProcessRow[]): ProcessCounters[] {
  return rows.map(({ pid, startTime }, at) => {
    const { 11: userTicks = 0, 12: systemTicks = 0 } = statFields(pid) ?? [];
    const cpuMs = tickMs * (Number(userTicks) + Number(systemTicks));
    const memoryBytes = at === 0 ? sharedUsageBytes(rows.map((row) => row.pid)) : 0;
    const waits = owner.process === 'postgres' && { lockWaits: countLockWaits([pid]) };
    return { id: `${pid} ${startTime}`, ...owner, cpuMs, diskWaitMs: 0, memoryBytes, ...waits };
  });
}

/** The service supervisor starts at the first request, or when the node turns out to have services. */
export function createSupervisedHost(deps: SupervisedHostDeps): ServiceHost & MeasuredHost {
  const { clock, keepReleases = 3 } = deps;
  const base = resolve(deps.base);
  const bootId = readBootId();
  const pathsOf = (name: string) => servicePaths(base, name);
  const databasePortOf = (name: string, { field }: Engine): number | undefined =>
    claimedPort(...claimOf(base, `${name}/${field}`)) ?? undefined;
  /** With the name of each in the manifest. */
  const processesOf = (name: string, table: ProcessRow[]): Map<ProcessRow, string> => {
    const replicas = [undefined, ...slots, ...readReplicas({ base: pathsOf(name).base, bootId }).keys()];
    const membersWithName = (replica: string | undefined) =>
      membersOf(recordedFamily(pathsOf(name), replica), table).map(
        (row) => [row, processOf(replica ?? webProcess)] as const,
      );
    return new Map(replicas.flatMap(membersWithName));
  };
  const serverOf = (name: string, engine: Engine, scan: () => ProcessRow[]): ProcessRow[] => {
    if (!orElse(() => hasFiles(engine, pathsOf(name).state), false)) return [];
    // A server may overwrite its environment, and with it the mark.
    const pid = Number.parseInt(readOrEmpty(pidFileOf(engine, pathsOf(name).state)) ?? '', 10);
    return scan().filter((row) => row.pid === pid || row.parent === pid);
  };
  const { ensureRunning, ask, askFor } = createClient({ ...deps, base });
  return {
    names() {
      const names = serviceNames(base);
      if (names.length > 0) ensureRunning();
      return names;
    },
    baseOf: (name) => pathsOf(name).base,
    remembersData: true,
    inboxOf(name) {
      makeDir(supervisorPaths(base).services);
      createServiceBase(pathsOf(name).base);
      return pathsOf(name).base;
    },
    async request(service, request) {
      if (mayFreeSpace(request)) deps.makeRoom?.();
      await ask({ cmd: 'request', service, request, keepReleases, reserveBytes: deps.reserveBytes }, requestTimeoutMs);
    },
    process(name) {
      const latest = readProcess({ base: pathsOf(name).base, bootId });
      if (latest === null || ensureRunning() || (latest.state !== 'running' && latest.idle !== 'web')) return latest;
      const { idle: _idle, ...rest } = latest;
      return { ...rest, state: 'exited', why: 'the service supervisor is not running', whyCode: 'other' };
    },
    beside: (name) => readBeside({ base: pathsOf(name).base, bootId }),
    replicas: (name) => readReplicas({ base: pathsOf(name).base, bootId }),
    isStartingOrEnding(name, replica) {
      const family = recordedFamily(pathsOf(name), replica);
      // A full disk has no room for the record of the main process.
      return family.main === null && membersOf(family, scanProcesses()).length === 0;
    },
    async memory() {
      const table = scanProcesses();
      const bytesOf = (name: string): number => usageOf([...processesOf(name, table).keys()]).usedBytes;
      return new Map(serviceNames(base).map((name) => [name, bytesOf(name)]));
    },
    processCounters() {
      const services = serviceNames(base);
      const table = services.length === 0 ? [] : scanProcesses();
      return services.flatMap((service) => {
        const own = [...orElse(() => processesOf(service, table), new Map<ProcessRow, string>())];
        return [
          ...own.flatMap(([row, process]) => countersOf({ service, process }, [row])),
          ...engines.flatMap((engine) =>
            countersOf(
              { service, process: engine.kind },
              serverOf(service, engine, () => table),
            ),
          ),
        ];
      });
    },
    async sampleQueries(name) {
      const { sampleQueries } = await import('../../sandbox/postgres/queries/sample.ts');
      return sampleQueries(pathsOf(name).state);
    },
    databases: byKind((engine) => ({
      port: (name) => databasePortOf(name, engine),
      processes: (name) => serverOf(name, engine, scanProcesses).map(({ pid }) => pid),
      memoryKills: countMemoryKills,
      marks: (name) => pathsOf(name).base,
      log: supervisorPaths(base).log,
    })),
    proxy: {
      settings: () => proxyAddresses(base) ?? defaultProxySettings,
      call: async (service, cmd, request) => JSON.parse(await ask({ cmd, service, request }, requestTimeoutMs)),
      site: (name) => readSite(proxyPaths(base), name),
      counters: createCountersReader(proxyPaths(base).counters),
      streams: (name, upstream) => readStreams({ ...proxyPaths(base), clock, isRunning: () => true }, name, upstream),
      ...createLogReader({
        ...proxyPaths(base),
        clock,
        pipeBytes: pipeBytes.own,
        readStart: () => orElse(() => readOrEmpty(supervisorPaths(base).proxyMain), null) || null,
      }),
      async facts(name) {
        const proxyProblem = findProxyProblem(base);
        const web = recordedFamily(pathsOf(name), readProcess({ base: pathsOf(name).base, bootId })?.slot);
        const memory = { availableBytes: freemem(), webBytes: usageOf(membersOf(web, scanProcesses())).usedBytes };
        return { memory, ...(proxyProblem && { proxyProblem }) };
      },
    },
    images: {
      async probe(_name, hasOwnNetwork) {
        const { probeImage } = await import('../../sandbox/image/probe.ts');
        return probeImage(tmpdir(), hasOwnNetwork ? keeperArgv(base, deps.program) : undefined);
      },
      settings: () => pastaFiles.filter((file) => existsSync(file)).join(),
      dropIns: () => [],
      hasOldPasta,
    },
    note: (name, note) => writeNote(pathsOf(name).note, note),
    listener: async (name, port, replica) => findListener(pathsOf(name), port, replica),
    innerListeners(name, replica) {
      const { main } = recordedFamily(pathsOf(name), replica);
      const ofDatabases = engines.map((engine) => databasePortOf(name, engine));
      return main !== null && isSameProcess(main) ? listenersBeside(main.pid, ofDatabases) : [];
    },
    // The search ends early once it has found the owner of the port, and port 0 has none.
    furtherPorts: async (name, { slot, port }) =>
      findListener(pathsOf(name), 0, slot).ownPorts.filter((one) => one !== port),
    async execCheck(service, timeoutMs, replica) {
      const reply = await askFor({ cmd: 'check', service, timeoutMs, replica }, timeoutMs + 5_000);
      return { failure: reply.result, whyCode: reply.whyCode ?? execCodeOfText(reply.result) };
    },
    quorum: async (service, request) =>
      JSON.parse(await ask({ cmd: 'quorum', service, request }, quorumLimitsMs[request.command] + 5_000)),
    async facts(name, requires) {
      // The plan tells the user to create the environment file in this directory.
      quietly(() => makeDir(supervisorPaths(base).services));
      const { freeBytes, reserveBytes } = await readDiskSpace(base, deps.reserveBytes);
      const diskAvailableBytes = Math.max(
        0,
        freeBytes + reclaimableBytes(supervisorPaths(base).services) - reserveBytes,
      );
      const { envFile, state } = pathsOf(name);
      const dataMounts = mountsIn(dataRoot(state));
      const asideMounts = mountsIn(join(supervisedLayout(base).replaced, name));
      return {
        ...envFacts(envFile, requires),
        assignsPorts: true,
        diskAvailableBytes,
        stateDirectory: state,
        data: listData(state),
        ...(dataMounts.length > 0 && { dataMounts }),
        ...(asideMounts.length > 0 && { asideMounts }),
      };
    },
    written: async (name, release) => findWrittenFiles(pathsOf(name).base, release),
    localCopies(name, withNext) {
      const store = join(supervisedLayout(base).replaced, name);
      return describeLocalCopies(
        { ...pathsOf(name), store, reserveBytes: deps.reserveBytes },
        withNext,
        installedMajors,
      );
    },
    leftData: async (name, release, next) => findLeftData(pathsOf(name), release, next),
    job: async (service, updateId, kind) =>
      JSON.parse(await ask({ cmd: 'job', service, updateId, kind }, requestTimeoutMs)),
    run: async (service, id) => JSON.parse(await ask({ cmd: 'run', service, id }, requestTimeoutMs)),
    snapshotTask: async (service, id) =>
      readTaskStatus({ base: pathsOf(service).base, bootId }, id, clock.nowMs()) ??
      JSON.parse(await ask({ cmd: 'snapshot-task', service, id }, requestTimeoutMs)),
    runSocket: (name, id) => runSocket(pathsOf(name).base, id),
    buildSocket: (name, id) => runSocket(pathsOf(name).base, id),
    buildEnd: (name, id) => readBuildEnd(pathsOf(name).base, id),
    secrets: async (service, cmd, request) => JSON.parse(await ask({ cmd, service, request }, requestTimeoutMs)),
    logs: async (query) => readLog(pathsOf(query.service).log, query, clock.wallIso()),
    logSigns: {
      search: (query) => readLog(pathsOf(query.service).log, query, clock.wallIso()),
      latestMs: (name) => latestSignMs(pathsOf(name).log),
    },
  };
}

function createClient({ base, program, clock, logger }: SupervisedHostDeps) {
  const paths = supervisorPaths(base);
  let nextStartMs = 0;
  let seenUntilMs = 0;
  /** Returns whether it runs already. Idle monitors ask together, and share one answer. */
  const ensureRunning = (): boolean => {
    if (clock.nowMs() < seenUntilMs) return true;
    if (hasServiceSupervisor(base)) {
      seenUntilMs = clock.nowMs() + seenMs;
      return true;
    }
    if (clock.nowMs() >= nextStartMs && hasNodeSupervisor(base)) {
      nextStartMs = clock.nowMs() + startRetryMs;
      logger.info({ log: paths.log }, 'starting the service supervisor');
      startServiceSupervisor(base, program);
    }
    return false;
  };
  const exchange = async (message: Message, timeoutMs: number) => {
    const untilMs = clock.nowMs() + Math.min(timeoutMs, startTimeoutMs);
    while (ensureRunning() || hasNodeSupervisor(base)) {
      try {
        return replySchema.parse(
          fieldsOf(await exchangeLine(paths.socket, JSON.stringify(message), timeoutMs, messageLengthMax)),
        );
      } catch (cause) {
        if (!['ENOENT', 'ECONNREFUSED'].includes(errno(cause)) || clock.nowMs() >= untilMs) {
          const detail = { seen: asClusterError(cause).message, next: `see ${paths.log}` };
          throw new ClusterError('unavailable', 'the service supervisor did not respond', detail, cause);
        }
      }
      await clock.sleep(50);
    }
    const next = 'start the node with `claudecluster dev up` or `claudecluster supervise`';
    throw new ClusterError('service-manager', 'a node without a supervisor cannot run services', { next });
  };
  const askFor = async (message: Message, timeoutMs: number) => {
    const reply = await exchange(message, timeoutMs);
    if ('result' in reply) return reply;
    throw errorOfReply(reply.error);
  };
  const ask = async (message: Message, timeoutMs: number): Promise<string> => (await askFor(message, timeoutMs)).result;
  return { ensureRunning, ask, askFor };
}
