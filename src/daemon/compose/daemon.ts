/** The daemon process: its lock, signals and exit. node.ts assembles the node itself. */
import type { Logger as Pino } from 'pino';
import { systemClock } from '../../adapters/system-clock.ts';
import type { RunInDaemon } from '../../agent/node/task-registry.ts';
import { dropRequests } from '../../agent/systemd/helper-client.ts';
import { makeDir } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { stderrDestination } from '../../base/stderr.ts';
import { isInstalled, type NodeConfig } from '../../config/node.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { isOnTrialOrProbation } from '../../guard/trial/trial-view.ts';
import { acquireDaemonLock, daemonLock, watchBase } from '../base-directory.ts';
import { freeMemoryWhenIdle } from '../idle-memory.ts';
import { createLog, isJournal, withPriorities } from '../log.ts';
import { findInsecurePaths, refusalOf } from '../permissions.ts';
import { createEtcdFinder, exitsWithoutEtcd, requireEtcd } from './etcd-binary.ts';
import { composeNode } from './node.ts';

/** Deadline of the shutdown, in ms. systemd and operators expect an exit within 10 s. */
const shutdownMs = 9_000;

export interface DaemonRequest {
  config: NodeConfig;
  /** Path of the bundle that runs: <base>/dist/index.js. */
  bundle: string;
  runInDaemon: RunInDaemon;
}

/** Runs the node until SIGTERM or SIGINT and returns the exit code. Throws ClusterError if it cannot start. */
export async function runDaemon({ config, bundle, runInDaemon }: DaemonRequest): Promise<number> {
  const paths = nodePaths(config.own);
  for (const dir of [paths.data, paths.run, paths.log, paths.releases]) makeDir(dir, 0o777);
  const stderr = stderrDestination();
  const logger = createLog(config, isJournal(2, process.env) ? withPriorities(stderr) : stderr);
  for (const warning of config.warnings) logger.warn({ file: config.file }, warning);
  refuseInsecureKeys(config, logger);
  const releaseLock = acquireDaemonLock(config.own, 'daemon');
  if (isInstalled(config)) dropRequests(config.own);
  const stop = new AbortController();
  exitOnUncaught(logger);
  for (const signal of ['SIGTERM', 'SIGINT'] as const) {
    process.on(signal, () => {
      logger.info({ signal }, 'asked to stop');
      stop.abort();
    });
  }
  const findEtcd = createEtcdFinder(config);
  if (exitsWithoutEtcd(config.base)) await requireEtcd(findEtcd);
  // The check runs while the node is assembled. The start of the member reports its failure.
  else requireEtcd(findEtcd).catch(() => undefined);
  const node = await composeNode({ config, bundle, runInDaemon, logger, findEtcd, restart: () => stop.abort() });
  logger.info({ incarnation: node.incarnation, release: node.release }, 'started');
  let gone: string | null = null;
  const base = config.own;
  void watchBase({ base, clock: systemClock, logger, lock: daemonLock(base) }, stop.signal).then((seen) => {
    gone = seen;
    if (seen !== null) logger.fatal({ seen }, 'the base directory is gone: shutting down');
    stop.abort();
  });
  if (isInstalled(config)) void freeMemoryWhenIdle({ clock: systemClock }, stop.signal);
  await node.life.run(stop.signal);
  const timer = setTimeout(() => {
    logger.error({}, `shutdown did not finish within ${shutdownMs} ms, exiting anyway`);
    process.exit(gone === null ? 0 : 5);
  }, shutdownMs);
  await node.life.shutDown();
  clearTimeout(timer);
  releaseLock();
  logger.info({}, 'stopped');
  if (gone === null) return 0;
  const next = 'restart the node from the new location of its directory';
  throw new ClusterError('operator-needed', 'the base directory of this node is gone', {
    seen: gone,
    wanted: base,
    next,
  });
}

/** Only an installed host refuses to start. Other hosts, and releases on trial or probation, log a warning. */
function refuseInsecureKeys(config: NodeConfig, logger: Pino): void {
  const found = findInsecurePaths(config);
  for (const { path, seen, next } of found)
    logger.warn({ path, seen, next }, 'insecure permissions: other users on this host can access this path');
  const refusal = isInstalled(config) && !isOnTrialOrProbation(config.base) ? refusalOf(found) : null;
  if (refusal !== null) throw refusal;
}

/** Exits on any uncaught error, so that the service manager replaces a half-working daemon. */
function exitOnUncaught(logger: Pino): void {
  const die = (what: string) => (thrown: unknown) => {
    const error = asClusterError(thrown);
    const stack = (error.cause instanceof Error ? error.cause : error).stack;
    logger.fatal({ err: error.toJSON(), stack }, what);
    process.exit(1);
  };
  process.on('unhandledRejection', die('unhandled rejection'));
  process.on('uncaughtException', die('uncaught exception'));
}
