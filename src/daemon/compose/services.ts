/** Assembles the services of a voter or worker: the host that runs them, their agent, and their transfers. */

import { connect } from 'node:net';
import { join } from 'node:path';
import { createInstalledDisks, createOwnDisks, shareMeasurements } from '../../agent/disks/host.ts';
import { createDiskWatch } from '../../agent/disks/watch.ts';
import type { ClusterQueries } from '../../agent/node/cluster-queries.ts';
import { runListOrDeriveJob } from '../../agent/services/builds/build-derive.ts';
import { createBuilds } from '../../agent/services/builds/builds.ts';
import { heldError } from '../../agent/services/commands/hold.ts';
import { createMoveRelay } from '../../agent/services/commands/move-relay.ts';
import { createOneOffs } from '../../agent/services/commands/one-off.ts';
import { isPortOpen, probeLoopback } from '../../agent/services/health/probe.ts';
import { watchDirectories } from '../../agent/services/health/watch-files.ts';
import { createServiceNode, type ServiceNode } from '../../agent/services/node.ts';
import { requestLoopbackPage } from '../../agent/services/pages/page-request.ts';
import { createServiceTransfers, type ServiceTransfersDeps } from '../../agent/services/releases/transfers.ts';
import { createRequestLog } from '../../agent/services/traffic/request-log.ts';
import { createSystemdHost } from '../../agent/systemd/host.ts';
import { createInstalledRebootHost } from '../../agent/systemd/reboot-host.ts';
import { createListSandboxes } from '../../agent/systemd/sandboxed-lists.ts';
import { readWaits } from '../../agent/systemd/unit-counters.ts';
import { createMachine, fullestDiskPercent } from '../../agent/top/readings.ts';
import { createTopRecorder } from '../../agent/top/recorder.ts';
import { openMovingData } from '../../api/move-call.ts';
import type { NodeServices } from '../../api/node-services.ts';
import { transfersWith } from '../../api/transfer-client.ts';
import { readBootId } from '../../base/boot.ts';
import { nodePaths } from '../../base/paths.ts';
import type { HeartbeatFields } from '../../cluster/members/heartbeat.ts';
import { servicesField } from '../../cluster/members/instances.ts';
import { isInstalled, type NodeConfig } from '../../config/node.ts';
import { asClusterError } from '../../errors.ts';
import { hasData } from '../../services/data.ts';
import { parseProxySettings } from '../../services/proxy-settings.ts';
import { createRotationFiles, type RotationFiles, rotationDirOf, writeListen } from '../../services/readiness-files.ts';
import type { ServiceHost } from '../../services/service-host.ts';
import { reachOf } from '../../services/sockets.ts';
import { createSupervisedHost } from '../../supervisor/services/host.ts';
import { supervisedLayout, supervisorPaths } from '../../supervisor/services/layout.ts';
import { readinessAddress } from '../../supervisor/services/ports.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { installedAskedFile, servicePaths } from '../../systemd/service-paths.ts';
import type { NodeContext } from './context.ts';
import { requireSupport } from './require-support.ts';

export interface LocalServicesDeps {
  queries: ClusterQueries;
  draining(): boolean;
  touch(): Promise<void>;
  /** Whether the cluster has this service. null on a worker, which cannot read the store. */
  exists: ((service: string) => Promise<boolean>) | null;
  /** Undefined on a worker. */
  locate?: ServiceTransfersDeps['locate'];
  onUpload?: ServiceTransfersDeps['onUpload'];
}

export interface LocalServices extends Pick<ServiceNode, 'run' | 'summaries' | 'heldBy' | 'totals'> {
  /** Its part of a node's record of at most `recordBytes`. */
  heartbeatFields(recordBytes: number): Pick<HeartbeatFields, 'services' | 'lowDisks' | 'pressures' | 'rebootNeed'>;
  /** What other nodes and clients call. */
  served: NodeServices;
  /** Starts the sandbox for a release that a client is about to pack. Never throws. */
  expectUpload(): void;
  /** Makes `node activate` wait for a deployment that holds the host. */
  withHostHold(queries: ClusterQueries): ClusterQueries;
}

const cleanUpMs = 600_000;
const rescanMs = 2_000;

export function composeServices(
  { config, bundle, clock, logger, tls, proto, spare }: NodeContext,
  { queries, draining, touch, exists, locate, onUpload }: LocalServicesDeps,
): LocalServices {
  const { nodeId, base, own, keepReleases, diskReserveBytes: reserveBytes, pushBytesMax } = config;
  const program = [process.execPath, bundle];
  const reserve = reserveBytes === undefined ? {} : { reserveBytes };
  const host = isInstalled(config)
    ? createSystemdHost({
        paths: hostPaths(),
        clock,
        proxy: parseProxySettings(config.proxy),
        spareDisk: spare.disk,
        ...reserve,
      })
    : createSupervisedHost({ base, program, clock, logger, keepReleases, makeRoom: spare.makeRoom, ...reserve });
  const shared = { host, clock, logger };
  const sandboxes = createListSandboxes(hostPaths(), clock);
  const releases = createServiceTransfers({
    ...shared,
    nodeId,
    inboxes: join(own, 'services'),
    runListJob: isInstalled(config) ? sandboxes.run : runListOrDeriveJob,
    startSandboxes: isInstalled(config) ? sandboxes.startAhead : undefined,
    onUpload,
    locate,
    reserveBytes,
    pushBytesMax,
    transfersWith: (service, from) => transfersWith(from, tls, { service, proto }),
  });
  const finishPush: NodeServices['finishPush'] = (...pushed) => releases.finishPush(...pushed).finally(node.rescan);
  const builds = createBuilds({
    ...shared,
    nodeId,
    releases: { ...releases, finishPush },
    own,
    reserveBytes,
  });
  const { storeEpoch, updateEnded } = queries;
  const cluster = { storeEpoch, updateEnded, draining, touch };
  const requestLog = createRequestLog(clock);
  const rebootHost = isInstalled(config) ? createInstalledRebootHost(hostPaths(), clock) : undefined;
  const moves = createMoveRelay({
    ...{ nodeId, host, clock, logger },
    openStream: (from, request, signal) => openMovingData(from, request, { tls, proto, signal }),
  });
  const node = createServiceNode({
    ...shared,
    ...cluster,
    nodeId,
    base,
    own,
    releases,
    builds,
    moves,
    requireSupport: () => requireSupport(config, hostPaths()),
    rebootHost: rebootHost && { ...rebootHost, quorumCheck: queries.quorumCheck },
    probe: probeLoopback,
    isPortOpen,
    requestPage: requestLoopbackPage,
    tryConnecting,
    reachOf,
    bootId: readBootId(),
    trafficFile: join(nodePaths(own).data, 'traffic.json'),
    findingsDir: join(nodePaths(own).data, 'findings'),
    onRequest(entry, release) {
      requestLog.add(entry, release);
      top.hear(entry);
    },
    rotationFiles: openRotationFiles({ config, logger }),
    watch: watchDirectories((service) => stateDirsOf(config, host, service)),
  });
  // Results pass through the node, which notes a kill for memory.
  const run: ServiceHost['run'] = (service, id) => node.call(service, 'run', { id });
  const request: ServiceHost['request'] = (service, asked) =>
    asked.verb === 'start-one-off'
      ? node.reboot.admit(() => host.request(service, asked))
      : host.request(service, asked);
  const runOneOff = createOneOffs({
    nodeId,
    host: { ...host, run, request },
    clock,
    report: (service) => node.call(service, 'report', {}),
  });
  const mayFetch: NodeServices['mayFetch'] = (caller, service) =>
    queries.mayFetch({ nodeId: caller, service, release: '', revoked: false });
  /** A build may leave a service that was never deployed. The leader removes one with data, because it decides about that. */
  const isNeededOnWorker = async (service: string): Promise<boolean> =>
    host.process(service) !== null || hasData(host.baseOf(service)) || mayFetch(nodeId, service);
  const disks = isInstalled(config) ? createInstalledDisks(hostPaths()) : createOwnDisks(supervisedLayout(base), clock);
  const diskWatch = createDiskWatch({
    host: disks,
    clock,
    logger,
    reserveBytes,
    isBuilding: builds.isActive,
    refillSpare: spare.refill,
  });
  const top = createTopRecorder({
    ...shared,
    machine: createMachine(isInstalled(config) ? readWaits : undefined),
    diskPercent: () => fullestDiskPercent(disks),
    dir: join(nodePaths(own).data, 'top'),
  });
  let scannedMs = clock.nowMs();
  const summaries: LocalServices['summaries'] = () => {
    // Root adopts and releases services without the daemon. Looking at each heartbeat needs no timer.
    if (isInstalled(config) && clock.nowMs() - scannedMs >= rescanMs) {
      scannedMs = clock.nowMs();
      node.rescan();
    }
    return releases.withoutUploads(node.summaries());
  };
  return {
    summaries,
    expectUpload: releases.expectUpload,
    heartbeatFields(recordBytes) {
      const [lowDisks, pressures, rebootNeed] = [diskWatch.lowDisks(), top.pressures(), rebootHost?.need()];
      const ofHost = {
        ...(lowDisks.length > 0 && { lowDisks }),
        ...(pressures.length > 0 && { pressures }),
        ...(rebootNeed && { rebootNeed }),
      };
      return { ...ofHost, ...servicesField(summaries(), recordBytes - Buffer.byteLength(JSON.stringify(ofHost))) };
    },
    heldBy: node.heldBy,
    totals: node.totals,
    async run(signal) {
      void node.run(signal);
      void diskWatch.run(signal);
      void top.run(signal);
      for (;;) {
        await clock.sleep(cleanUpMs, signal);
        if (signal.aborted) return;
        await releases.cleanUp(exists ?? isNeededOnWorker);
        node.rescan();
        requestLog.keepOnly(Object.keys(node.summaries()));
      }
    },
    served: {
      agent: { ...node, top: top.report },
      logs: async (query) => {
        if (query.requests) return requestLog.read(query);
        const deniedWrite = node.deniedWrite(query.service);
        return { ...(await host.logs(query)), ...(deniedWrite && { deniedWrite }) };
      },
      run: runOneOff,
      build: builds.run,
      admitMove: moves.admit,
      reboot: node.reboot.ask,
      diskUsage: shareMeasurements(disks, clock),
      exists: exists ?? (async () => false),
      mayFetch,
      serveTransfer: releases.serve,
      finishPush,
    },
    withHostHold: (inner) => ({
      ...inner,
      quorumCheck: async (query) => {
        const holder = node.heldBy() ?? node.reboot.holder();
        if (holder !== null) throw heldError(nodeId, holder);
        await inner.quorumCheck(query);
      },
    }),
  };
}

/** Passes `services.listen` on to the readiness server. Returns undefined if it is off. */
function openRotationFiles({ config, logger }: Pick<NodeContext, 'config' | 'logger'>): RotationFiles | undefined {
  const dir = rotationDirOf(config.own);
  const listen = config.services?.listen ?? (isInstalled(config) ? null : readinessAddress(config.base));
  try {
    writeListen(dir, listen);
  } catch (thrown) {
    const error = asClusterError(thrown).message;
    logger.error({ dir, error }, 'cannot apply services.listen; make the disk writable and restart the daemon');
  }
  const askedFile = isInstalled(config) ? installedAskedFile(hostPaths()) : supervisorPaths(config.base).asked;
  return listen === null ? undefined : createRotationFiles({ dir, askedFile, bootId: readBootId() });
}

/** Every start, exit and trial of a service changes one of these directories. */
function stateDirsOf(config: NodeConfig, host: ServiceHost, service: string): string[] {
  if (!isInstalled(config)) return [host.baseOf(service), nodePaths(host.baseOf(service)).run];
  const { base, runDir, events } = servicePaths(hostPaths(), service);
  return [base, runDir, events];
}

/** A firewall may drop the packets, so it does not wait for the kernel to give up. */
function tryConnecting({ host, port }: { host: string; port: number }): Promise<string> {
  const socket = connect({ host, port, timeout: 5_000 });
  return new Promise<string>((resolve) => {
    socket.once('connect', () => resolve(''));
    socket.once('timeout', () => resolve(`no answer from ${host}:${port} within 5s`));
    socket.on('error', ({ message }) => resolve(message));
  }).finally(() => socket.destroy());
}
