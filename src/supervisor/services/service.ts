/** One service in the service supervisor: connects its runners, its request queue and its watcher to the guard. */

import { statfsSync } from 'node:fs';
import { join } from 'node:path';
import { readBootId } from '../../base/boot.ts';
import { createDisk, orElse, quietly, readTextOrNull } from '../../base/files.ts';
import { createQueue } from '../../base/queue.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { applyWithAssets } from '../../guard/assets/keep.ts';
import { createServiceProxy } from '../../guard/proxy/route.ts';
import { applySiteCommand, removeSite } from '../../guard/proxy/store.ts';
import { isDatabaseMissing } from '../../guard/service/data/missing-data.ts';
import { readRevisions } from '../../guard/service/files.ts';
import type { ServiceGuardDeps, ServiceUnit } from '../../guard/service/ports.ts';
import { recordedReplicas } from '../../guard/service/replicas.ts';
import { afterJob, jobStatus } from '../../guard/service/requests/jobs.ts';
import { afterRun, runStatus } from '../../guard/service/requests/runs.ts';
import { applySecretCommand } from '../../guard/service/requests/secret-commands.ts';
import { findLockedFiles, readHoldings } from '../../guard/service/slots/holdings.ts';
import { recordedSlots } from '../../guard/service/slots/slots.ts';
import { tryRouting } from '../../guard/service/slots/traffic.ts';
import { afterExit } from '../../guard/service/start/exit.ts';
import { watchTrial } from '../../guard/service/verdict/watch.ts';
import { snapshotTaskStatus } from '../../guard/snapshots/requests.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import { baselineLimitMs, rehearsalJob } from '../../ports/rehearsal.ts';
import type { Slot } from '../../ports/services.ts';
import { prune } from '../../release/prune.ts';
import { discard, emptyTrash } from '../../release/trash.ts';
import { removeTree } from '../../release/tree.ts';
import { verifyRelease } from '../../release/verify.ts';
import { lendWritten } from '../../sandbox/keep-written.ts';
import { takeBaseline } from '../../sandbox/postgres/queries/recorded.ts';
import { assetsBeside, assetsOf } from '../../services/assets.ts';
import { dataRoot, removeData } from '../../services/data.ts';
import { stopDatabases } from '../../services/database-access.ts';
import { byKind } from '../../services/databases.ts';
import { envFacts } from '../../services/env-file.ts';
import { promisedVariables } from '../../services/environment.ts';
import { deploymentJob } from '../../services/job.ts';
import type { SiteCommands } from '../../services/messages.ts';
import { hasLostNetwork } from '../../services/network.ts';
import { jobOwner, runOwner } from '../../services/overlays/store.ts';
import { unitOfRun } from '../../services/overlays/views.ts';
import { localCopiesIn } from '../../services/snapshots/local-copies.ts';
import { hasPort } from '../../services/spec.ts';
import { requireNoMount } from '../../services/volumes.ts';
import { copyOf, ensureCopy, pruneCopies } from '../../services/writable.ts';
import type { AssetsServer } from './assets-server.ts';
import { createSupervisedBuilds } from './builds.ts';
import { childArgv, keeperArgv } from './control.ts';
import { createSupervisedDatabase } from './database.ts';
import { createJobs } from './jobs.ts';
import type { LaunchOptions } from './launch.ts';
import { servicePaths, supervisedLayout, supervisorPaths } from './layout.ts';
import { createLogWriter } from './log-files.ts';
import { Views } from './overlays.ts';
import { assignPort, findListener, holderOf, isTakenFromProxy } from './ports.ts';
import type { Message } from './protocol.ts';
import type { SupervisedProxy } from './proxy.ts';
import { type Planned, Runner } from './runner.ts';
import { createRuns } from './runs.ts';
import { createSupervisedSnapshots } from './snapshots.ts';

type QueuedMessage = Exclude<Message, { cmd: 'check' | 'quorum' }>;

export interface SupervisedService {
  /** By the name of the replica or slot; undefined for `web`. */
  runners: ReadonlyMap<string | undefined, Runner>;
  /** Continues from the state that an earlier supervisor left on disk. */
  resume(): void;
  /** Messages run in order. Throws ClusterError. */
  handle(message: QueuedMessage): Promise<string>;
  close(): Promise<void>;
}

export interface ServiceDeps {
  /** The node's base directory. */
  base: string;
  /** The arguments that start claudecluster. */
  program: readonly string[];
  clock: Clock;
  logger: Logger;
  env: Record<string, string>;
  proxy: SupervisedProxy;
  assets: AssetsServer;
}

export function createSupervisedService(deps: ServiceDeps, service: string): SupervisedService {
  const { clock, env, proxy } = deps;
  const logger = deps.logger.child({ service });
  const paths = servicePaths(deps.base, service);
  const { base } = paths;
  const closed = new AbortController();
  const ports = new Map<Slot | undefined, number>();
  let keep = 0;
  let reserveBytes: number | undefined;
  const disk = createDisk();
  const messages = createQueue();
  const watchers = createQueue();

  const claimPort = (slot?: Slot): number => {
    try {
      return ports.getOrInsertComputed(slot, () => assignPort(deps.base, slot ? `${service}/${slot}` : service, clock));
    } catch (thrown) {
      throw asClusterError(thrown, 'disk');
    }
  };
  const portOfJob = ({ env, expand }: Planned['spec']): number | null =>
    'PORT' in { ...env, ...expand } ? null : (ports.get(undefined) ?? null);
  const views = new Views(base, paths.views, clock);
  const prepareJob = (
    plan: Omit<Planned, 'port'> & { release: string },
    owner: string,
    writer = {},
  ): Promise<LaunchOptions> =>
    runner.prepare(plan.release, { ...plan, port: portOfJob(plan.spec) }, writer, {
      secrets: readRevisions(base).installed,
      owner,
    });
  const databases = byKind((engine) =>
    createSupervisedDatabase(engine, {
      nodeBase: deps.base,
      service,
      paths,
      clock,
      logger,
      env,
      isMissing: (): boolean => isDatabaseMissing(guard, engine),
      log: (lines): void =>
        shared.writeLog(
          lines.map((text) => ({ at: clock.wallIso(), release: '', version: '', process: engine.kind, text })),
        ),
    }),
  );
  const jobs = createJobs({
    prepare: (plan) => prepareJob({ ...plan, unit: 'job' }, jobOwner()),
    lend: (release, options) =>
      lendWritten(runner.keepDeps(release, 'job', options), { isImage: options.image !== undefined }),
    ended(id, exit) {
      void views.close('job');
      afterJob(guard, id, exit);
    },
  });
  const runs = createRuns({
    base,
    prepare: (plan) =>
      prepareJob(
        { ...plan, unit: unitOfRun(plan.id) },
        plan.schedule === null ? runOwner(plan.id) : jobOwner(plan.name),
        { job: plan.name },
      ),
    importProgram: () => [...childArgv(deps.base, deps.program), '--database-import'],
    ended(id, exit) {
      void views.close(unitOfRun(id));
      afterRun(guard, id, exit);
    },
  });
  const builds = createSupervisedBuilds({
    base,
    clock,
    env,
    argv: () => [...childArgv(deps.base, deps.program), '--build'],
  });
  const keeper = (): string[] => keeperArgv(deps.base, deps.program);
  const snapshots = createSupervisedSnapshots({
    ...{ service, clock, disk, env, databases, keeper },
    nodeBase: deps.base,
    argv: () => [...childArgv(deps.base, deps.program), '--snapshot-step'],
    reserveBytes: () => reserveBytes,
    log: (line) => logger.warn({}, line),
    logRehearsal: (writer, lines): void =>
      shared.writeLog(lines.map((text) => ({ at: clock.wallIso(), ...writer, job: rehearsalJob, text }))),
    keepOutput(lines): string {
      shared.writeLog(lines.map((text) => ({ at: clock.wallIso(), release: '', version: '', job: 'snapshot', text })));
      return `claudecluster logs ${service}`;
    },
  });
  const unit: ServiceUnit = {
    jobs,
    runs,
    builds,
    snapshots,
    databases,
    takeBaseline: () => takeBaseline(paths.state, AbortSignal.timeout(baselineLimitMs)),
    proxy: createServiceProxy(proxy.host, service),
    restart: async () => runner.restart(),
    restartReplicas: async (names) => restartReplicas(names),
    shortenStop: ({ stopMs }, slot) => runners.get(slot)?.shortenStop(stopMs),
    async watch() {
      void watchers
        .run(() => watchTrial(guard, { signal: closed.signal, log: (line) => logger.warn({}, line) }))
        .catch((thrown: unknown) => logger.error({ seen: String(thrown) }, 'the deadline watcher failed'));
    },
    logTail: (release, replica) => runners.get(replica)?.logTail(release) ?? [],
    readNote: () => readTextOrNull(paths.note),
    portOf(spec, slot) {
      if (!hasPort(spec)) return null;
      return slot === undefined ? (ports.get(undefined) ?? null) : claimPort(slot);
    },
    isPortTaken: (port, slot) => orElse(() => isTakenFromProxy(paths, port, slot), false),
    hasLostNetwork: (release) => hasLostNetwork(paths.state, release),
    holdings: (slot) => readHoldings(holderOf(paths, slot)),
    lockedFiles: (locks, release) =>
      findLockedFiles(locks, { state: paths.state, copy: release && copyOf(base, release) }, clock),
    facts(spec, slot) {
      const port = hasPort(spec) ? ports.get(slot) : undefined;
      return {
        ...envFacts(paths.envFile, spec.requires, { ...promisedVariables(paths, spec), ...spec.env, ...spec.expand }),
        diskFull: isDiskFull(base),
        portTaken: port !== undefined && findListener(paths, port, slot).owner === 'other',
      };
    },
  };
  const verify = (hash: string): Promise<void> =>
    verifyRelease(base, hash).then(() => ensureCopy(base, hash, 'release'), explainChange);
  const guard: ServiceGuardDeps = {
    base,
    service,
    clock,
    unit,
    state: paths.state,
    overlayViews: paths.views,
    bootId: readBootId(),
    disk,
    keyFile: supervisorPaths(deps.base).keyFile,
    releases: {
      verify,
      hash: verify,
      // The daemon fetches releases directly into the base directory.
      import: verify,
      prune: (protect) => prune(base, keep, protect).then(() => pruneCopies(base)),
      async removeAll(keepData) {
        await Promise.all([jobs.close(), builds.close(), snapshots.endRounds()]);
        await stopDatabases(databases);
        await removeSite(proxy.host, service).finally(proxy.follow);
        await discard(base, assetsOf(assetsBeside(base), service));
        // The base directory goes last, so that the leader repeats an interrupted removal.
        if (!keepData) {
          requireNoMount(dataRoot(paths.state));
          await removeData(paths.state);
          await removeTree(localCopiesIn(join(supervisedLayout(deps.base).replaced, service)));
        }
        await discard(base, base);
      },
    },
  };
  const fileServerArgv = (): string[] => [...childArgv(deps.base, deps.program), '--files'];
  const shared = { guard, paths, env, databases, views, fileServerArgv, keeper, writeLog: createLogWriter(paths.log) };
  const runner = new Runner({ ...shared, logger });
  const runners = new Map<string | undefined, Runner>([[undefined, runner]]);
  const restartReplicas = (names: string[]): void => {
    for (const replica of closed.signal.aborted ? [] : names) {
      const own = runners.getOrInsertComputed(
        replica,
        () => new Runner({ ...shared, replica, logger: logger.child({ replica }) }),
      );
      own.restart();
    }
  };
  const changeSite = async <C extends keyof SiteCommands>(command: C, request: object): Promise<string> => {
    const asked = request as SiteCommands[C]['request'];
    const result = await applySiteCommand(proxy.host, service, command, asked, guard.disk).finally(proxy.follow);
    if (command === 'site') await tryRouting(guard);
    return JSON.stringify(result);
  };
  const carryOut = async (message: QueuedMessage): Promise<string> => {
    if (closed.signal.aborted) throw new ClusterError('unavailable', 'the service supervisor is stopping');
    if (message.cmd === 'job')
      return JSON.stringify(await jobStatus(guard, deploymentJob(message.updateId, message.kind)));
    if (message.cmd === 'run') return JSON.stringify(await runStatus(guard, message.id));
    if (message.cmd === 'snapshot-task') return JSON.stringify(await snapshotTaskStatus(guard, message.id));
    if (
      message.cmd === 'hostKey' ||
      message.cmd === 'storeSecrets' ||
      message.cmd === 'shareSecrets' ||
      message.cmd === 'shareSnapshotKeys'
    )
      return JSON.stringify(applySecretCommand(guard, message.cmd, message.request));
    if (message.cmd !== 'request') return changeSite(message.cmd, message.request);
    keep = message.keepReleases;
    reserveBytes = message.reserveBytes;
    if (message.request.verb === 'activate' || message.request.verb === 'start-job') claimPort();
    await applyWithAssets(guard, message.request, (line) => logger.warn({}, line)).finally(() => void emptyTrash(base));
    await deps.assets.follow();
    return '';
  };

  return {
    runners,
    resume() {
      quietly(claimPort);
      void builds.close();
      void messages.run(snapshots.resume);
      const replicas = [...recordedSlots(guard), ...orElse(() => recordedReplicas(guard), [])];
      for (const name of [undefined, ...replicas])
        afterExit(guard, { how: 'by-hand', exitCode: null, signal: 'SIGKILL' }, name);
      runner.restart();
      restartReplicas(replicas.filter((name) => !runners.has(name)));
      void unit.watch();
    },
    handle: (message) => messages.run(() => carryOut(message)),
    async close() {
      closed.abort();
      const commands = messages
        .drained()
        .then(() => Promise.all([jobs.close(), runs.close(), builds.close(), snapshots.close()]));
      await Promise.all([...[...runners.values()].map((one) => one.close()), commands, watchers.drained()]);
      await Promise.all([stopDatabases(databases), views.drained()]);
    },
  };
}

/** Without a sandbox, the likely cause of a changed release is its own application. The message names the directories. */
function explainChange(thrown: unknown): never {
  const { code, message } = asClusterError(thrown);
  if (code !== 'verify-failed') throw thrown;
  const next =
    'if the application writes there, list that directory in `data`, or in `writable` for a cache; then deploy again';
  throw new ClusterError(code, message, { next }, thrown);
}

function isDiskFull(dir: string): boolean {
  const { bavail, bsize, files, ffree } = statfsSync(dir);
  return bavail * bsize < 1024 * 1024 || (files > 0 && ffree < 16);
}
