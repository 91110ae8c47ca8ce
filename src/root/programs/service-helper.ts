/**
 * Root's work on the releases of one service. Exit codes: 0 success, 1 failure (the reason is logged), 2 usage.
 * - `service-helper.js serve NAME` serves the pending requests, and records the results of jobs and runs that have ended.
 * - `service-helper.js verify NAME` records the service's data, hashes the installed release and the rollback targets, and marks damaged ones.
 */

import { execFileSync } from 'node:child_process';
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { readBootId } from '../../base/boot.ts';
import { extendCodeCache } from '../../base/code-cache.ts';
import { keepHeapSmall } from '../../base/small-heap.ts';
import { ClusterError } from '../../errors.ts';
import { applyWithAssets } from '../../guard/assets/keep.ts';
import { readStreams } from '../../guard/proxy/streams.ts';
import { awaitDatabaseRestart } from '../../guard/service/data/database-restart.ts';
import { findLeftData } from '../../guard/service/data/left-data.ts';
import { rememberData } from '../../guard/service/data/missing-data.ts';
import type { ServiceReleases } from '../../guard/service/ports.ts';
import { importList } from '../../guard/service/releases/import.ts';
import {
  parseQueueRequest,
  type QueueRequest,
  queueRequestBytesMax,
  type VariablesAnswer,
} from '../../guard/service/requests/host-request.ts';
import { jobStatus } from '../../guard/service/requests/jobs.ts';
import { runStatus } from '../../guard/service/requests/runs.ts';
import { applySecretCommand } from '../../guard/service/requests/secret-commands.ts';
import { readBeside } from '../../guard/service/slots/slots.ts';
import { describeLocalCopies } from '../../guard/snapshots/local-store.ts';
import { snapshotTaskStatus } from '../../guard/snapshots/requests.ts';
import { openTrial } from '../../guard/trial/trial-view.ts';
import { removeStale } from '../../release/cleanup.ts';
import { incomingFiles } from '../../release/incoming.ts';
import { prune } from '../../release/prune.ts';
import { discard, hasTrash } from '../../release/trash.ts';
import { verifyRelease } from '../../release/verify.ts';
import { dataRoot, hasData, listData } from '../../services/data.ts';
import { readEnvFile } from '../../services/env-file.ts';
import { deploymentJob } from '../../services/job.ts';
import { mountsIn, requireNoMount } from '../../services/volumes.ts';
import { ensureCopy, pruneCopies } from '../../services/writable.ts';
import { findWrittenFiles } from '../../services/written-files.ts';
import { dataPlaceOf } from '../../systemd/data-place.ts';
import { invocationsOf } from '../../systemd/events.ts';
import { daemonUser, hostPaths } from '../../systemd/host-paths.ts';
import { createHostDisk, createRootLog, exitWith, rootClock } from '../../systemd/program-ports.ts';
import { installedProxy, runProxySetup } from '../../systemd/proxy.ts';
import { type ServicePaths, servicePaths, servicesOf, sweepUnit } from '../../systemd/service-paths.ts';
import { runUnitProgram, systemctl } from '../../systemd/systemctl.ts';
import { admitRequest, prepareAdoptedChecks, withAdoption } from '../adopted/guard.ts';
import { asOwner, lookUpUser, openRegularFile } from '../as-owner.ts';
import { cachedUntilChanged } from '../cached-read.ts';
import { importLimits, readReleaseRules } from '../release-rules.ts';
import { type QueueDeps, serveQueue } from '../request-queue.ts';
import { findSpool, withBuilds } from '../service/builds.ts';
import { probeImageUnit } from '../service/image-probe.ts';
import { recordEndedJob } from '../service/jobs.ts';
import { withLayerGate } from '../service/layer-gate.ts';
import { createExpectation, serveAndLinger } from '../service/linger.ts';
import { applySiteRequest, endSite, withAssetsServer } from '../service/proxy-requests.ts';
import { finishStops, withQueueGuard } from '../service/queue-guard.ts';
import { withReplicas } from '../service/replicas.ts';
import { recordEndedRuns, withRuns } from '../service/runs.ts';
import { createSystemdGuard, type SystemdGuard } from '../service/unit.ts';
import { createVerifier, isReadOnly } from '../service/verified-releases.ts';
import { verifyService } from '../service/verify.ts';
import { admitMounts } from '../service/volumes.ts';
import { createWorkAhead, type WorkAhead } from '../service/work-ahead.ts';
import { removeLocalCopies, storeOf } from '../snapshots/store.ts';
import { withSnapshots } from '../snapshots/task-unit.ts';

const host = hostPaths();
const log = createRootLog(host.nodeConfig, rootClock.wallIso);
const readRules = cachedUntilChanged(host.nodeConfig, () => readReleaseRules(host.nodeConfig));

/** @param isSwitch the request moves the traffic to a process that runs beside */
function createReleases(paths: ServicePaths, ahead: WorkAhead, isSwitch: boolean): ServiceReleases {
  const { name, base, inbox, events, runDir } = paths;
  return {
    ...createVerifier(base, (hash) => isSwitch && ahead.wasCompared(hash)),
    async import(hash) {
      const limits = importLimits(readRules());
      const owner = lookUpUser(daemonUser);
      // A request without a list wakes this program, or names a release that the host has.
      if (asOwner(owner, () => !existsSync(incomingFiles(inbox, hash).list))) await verifyRelease(base, hash);
      else {
        const open = (path: string): number => openRegularFile(path, owner, limits.receiver);
        const spool = asOwner(owner, () => existsSync(incomingFiles(inbox, hash).contents))
          ? undefined
          : findSpool(paths, hash);
        const options = { base, inbox, hash, share: isReadOnly(base), open, spool, ...limits };
        await withLayerGate(paths, (layered) => importList({ ...options, layered }, createHostDisk()));
      }
      await ensureCopy(base, hash, 'writable');
    },
    isFresh: ahead.wasImported,
    async prune(protect) {
      await prune(base, readRules().keepReleases, protect);
      await removeStale(base);
      await pruneCopies(base);
    },
    async removeAll(keepData) {
      if (!keepData && hasData(base)) await removeDataAsService(paths);
      if (!keepData) await removeLocalCopies(paths);
      await endSite(host, name, systemctl);
      await discard(base, base);
      await runUnitProgram(join(host.package, 'service-units'), ['close', name]);
      for (const dir of [events, runDir]) rmSync(dir, { recursive: true, force: true });
    },
  };
}

async function removeDataAsService(paths: ServicePaths): Promise<void> {
  const { name, state } = paths;
  requireNoMount(dataRoot(state));
  await admitMounts({ paths, systemctl });
  const unit = `claudecluster-remove-data@${name}.service`;
  try {
    // The unit has the time limit.
    execFileSync('systemctl', ['start', unit]);
  } catch (cause) {
    const next = `see journalctl -u ${unit}, or pass --keep-data`;
    throw new ClusterError('disk', `cannot delete the data of ${name}`, { seen: dataRoot(state), next }, cause);
  }
}

async function work(guard: SystemdGuard, request: QueueRequest): Promise<object> {
  await admitRequest(guard, request);
  await awaitDatabaseRestart(guard, request.verb);
  switch (request.verb) {
    case 'variables': {
      const { values, problem } = readEnvFile(guard.paths.envFile);
      return { names: Object.keys(values).filter((name) => values[name] !== ''), problem } satisfies VariablesAnswer;
    }
    case 'data':
      return { data: listData(guard.paths.state), dataMounts: mountsIn(dataRoot(guard.paths.state)) };
    case 'written':
      return findWrittenFiles(guard.paths.base, request.release);
    case 'local-copies': {
      const place = { ...guard.paths, store: storeOf(guard.paths), reserveBytes: readRules().diskReserveBytes };
      return describeLocalCopies(place, request.withNext);
    }
    case 'left-data':
      return findLeftData(guard.paths, request.release, request.next);
    case 'prepare-checks':
      return prepareAdoptedChecks(guard, request.release).then(() => ({}));
    case 'job':
      return jobStatus(guard, deploymentJob(request.updateId, request.kind));
    case 'run':
      return runStatus(guard, request.id);
    case 'snapshot-task':
      return snapshotTaskStatus(guard, request.id);
    case 'hostKey':
    case 'storeSecrets':
    case 'shareSecrets':
    case 'shareSnapshotKeys':
      return applySecretCommand(guard, request.verb, request);
    case 'site':
    case 'shareCertificates':
    case 'peerCertificate':
      return (await applySiteRequest(host, guard, request.verb, request)) ?? {};
    case 'streams':
      return readStreams(installedProxy(host), guard.service, request.upstream);
    case 'probe-image':
      return probeImageUnit(guard, request.network === true);
    case 'proxy':
      return runProxySetup(host, guard.systemctl);
    default:
      return withAssetsServer(host, guard.systemctl, () => applyWithAssets(guard, request, log)).then(() => ({}));
  }
}

const isSideBySide = (request: QueueRequest): boolean =>
  request.verb === 'activate' ? request.beside !== undefined : ['start-beside', 'stop-beside'].includes(request.verb);

async function main([command = '', name]: string[]): Promise<number> {
  if (name === undefined || !['serve', 'verify'].includes(command)) {
    process.stderr.write('usage: service-helper.js serve|verify NAME\n');
    return 2;
  }
  const paths = servicePaths(host, name);
  if (command === 'verify') {
    const files = { ...paths, service: name, bootId: readBootId(), ...dataPlaceOf(paths) };
    rememberData({ ...files, clock: rootClock, disk: createHostDisk() });
    await verifyService(paths.base, log);
    return 0;
  }
  // Drop root's supplementary groups, so that they do not apply while acting as the daemon's user.
  process.setgroups?.([]);
  const reserveBytes = (): number | undefined => readRules().diskReserveBytes;
  const armWatcher = (): Promise<void> => guard.unit.watch();
  const ahead = createWorkAhead({ base: paths.base, clock: rootClock, reserveBytes, armWatcher });
  // Root may adopt the service while this process waits, so each request gets its own guard.
  const createGuard = (request?: QueueRequest): SystemdGuard => {
    const decidesStarts = request !== undefined && isSideBySide(request);
    const isSwitch = decidesStarts && request.verb === 'activate';
    const packaged = withReplicas(createSystemdGuard(host, paths, createReleases(paths, ahead, isSwitch)));
    if (isSwitch && ahead.wasArmed()) packaged.unit.watch = async () => {};
    return withBuilds(withSnapshots(withRuns(withAdoption(decidesStarts ? withQueueGuard(packaged, log) : packaged))), {
      reserveBytes,
    });
  };
  const guard = createGuard();
  const isUnfinished = (): boolean => openTrial(paths.base) !== null || readBeside(guard) !== null;
  const { follow, expectsMore } = createExpectation(rootClock, isUnfinished);
  const queue: QueueDeps<QueueRequest> = {
    dir: paths.requests,
    run: servicesOf(host.run),
    owner: lookUpUser(daemonUser),
    disk: createHostDisk(),
    log,
    bytesMax: queueRequestBytesMax,
    parse: parseQueueRequest,
    async work(request) {
      const answer = await ahead.following(request, () => work(createGuard(request), request));
      follow(request);
      if (request.verb === 'commit') extendCodeCache();
      return answer;
    },
  };
  const serve = async (): Promise<boolean> => {
    await finishStops(guard, log);
    return serveQueue(queue).finally(() => Promise.all([recordEndedJob(guard), recordEndedRuns(guard)]));
  };
  const alsoWatched = [{ dir: invocationsOf(paths), names: new RegExp(`web\\.\\d@${name}\\.service$`) }];
  const served = await serveAndLinger({
    dir: queue.dir,
    alsoWatched,
    clock: rootClock,
    serve,
    expectsMore,
    workAhead: ahead.work,
  });
  // The deletion waits until now, so that it takes nothing from the start of the new release.
  if (hasTrash(paths.base)) await guard.systemctl(['start', '--no-block', sweepUnit]).catch(() => '');
  return served ? 0 : 1;
}

keepHeapSmall();
exitWith(main(process.argv.slice(2)), (thrown) => log(`the service helper failed: ${String(thrown)}`));
