/**
 * The service supervisor: one process for each node without systemd. It is separate from the daemon and from the node's
 * supervisor, so services keep running while those are updated, even to a release that knows no services.
 * - host.ts, control.ts, protocol.ts: how the daemon and `dev` reach it
 * - service.ts, runner.ts, jobs.ts, runs.ts, builds.ts: one service
 * - hourly-hash.ts: the regular verification of releases
 * - launch.ts, ports.ts, held-socket.ts, log-files.ts, proxy.ts, assets-server.ts: what systemd provides elsewhere
 */

import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { createBaseCheck } from '../../base/base-check.ts';
import { readBootId } from '../../base/boot.ts';
import { makeDir, quietly } from '../../base/files.ts';
import { serveLines } from '../../base/line-socket.ts';
import { lockHolder, tryLock } from '../../base/lock.ts';
import { fieldsOf } from '../../base/strict-fields.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import { slots } from '../../ports/services.ts';
import { noResult } from '../../sandbox/quorum-command.ts';
import { runReadiness } from '../../sandbox/readiness/server.ts';
import { type ProcessRow, scanProcesses } from '../../services/process-tracking.ts';
import { rotationDirOf } from '../../services/readiness-files.ts';
import { rotateLog } from '../node/daemon-process.ts';
import { createAssetsServer } from './assets-server.ts';
import { childArgv, endLeftovers, hasNodeSupervisor, supervisorActivity, supervisorArgv } from './control.ts';
import { createSupervisedHost } from './host.ts';
import { createHashSchedule, hashInBackground } from './hourly-hash.ts';
import { serviceNames, supervisorPaths } from './layout.ts';
import { messageLengthMax, messageSchema, requestTimeoutMs } from './protocol.ts';
import { createSupervisedProxy } from './proxy.ts';
import { createSupervisedService, type SupervisedService } from './service.ts';

export interface ServiceSupervisorDeps {
  /** The node's base directory. */
  base: string;
  /** The arguments that start claudecluster. */
  program: readonly string[];
  clock: Clock;
  logger: Logger;
  signal: AbortSignal;
}

const pollMs = 500;
/** Counted in polls, so that a suspended machine does not lose its services. */
const pollsWithoutNode = 30;
const pollsPerScan = 20;

/** Runs until `signal` aborts or the node is gone. Returns at once if another one runs. Throws errno errors. */
export async function runServiceSupervisor(deps: ServiceSupervisorDeps): Promise<void> {
  const { base, clock } = deps;
  const paths = supervisorPaths(base);
  const lock = existsSync(base) ? tryLock(paths.lock, supervisorActivity) : null;
  if (!lock?.held) return;
  try {
    await endLeftovers(base, clock);
    if (hasNodeSupervisor(base)) await serve(deps);
  } finally {
    lock.release();
  }
}

async function serve(deps: ServiceSupervisorDeps): Promise<void> {
  const { base, clock, logger } = deps;
  const paths = supervisorPaths(base);
  const id = clock.randomId(16);
  const services = new Map<string, SupervisedService>();
  const env = { [idVariable]: id };
  const proxy = createSupervisedProxy({ base, clock, logger, env });
  const assets = createAssetsServer({ ...deps, env, argv: () => [...childArgv(base, deps.program), '--files'] });
  let stopping = false;
  const serviceOf = (name: string): SupervisedService => {
    if (stopping) throw new ClusterError('unavailable', 'the service supervisor is stopping');
    return services.getOrInsertComputed(name, () => createSupervisedService({ ...deps, env, proxy, assets }, name));
  };
  makeDir(paths.services);
  const server = await serveLines(paths.socket, (line) => answer(line, serviceOf), requestTimeoutMs, messageLengthMax);
  const dismissWatchdog = startWatchdog(deps, id);
  const stopReadiness = startReadiness(deps);
  try {
    void proxy.follow();
    void assets.follow();
    for (const name of serviceNames(base)) serviceOf(name).resume();
    logger.info({ why: await monitor(deps, services) }, 'stopping all services');
  } finally {
    stopping = true;
    await stopReadiness();
    await Promise.all([...services.values()].map((service) => service.close()));
    await Promise.all([proxy.close(), assets.close()]);
    await Promise.all([dismissWatchdog(), server.close()]);
  }
}

/** Returns a function that ends the readiness server. */
function startReadiness(deps: ServiceSupervisorDeps): () => Promise<void> {
  const { base, clock, logger } = deps;
  const end = new AbortController();
  const serving = runReadiness({
    dir: rotationDirOf(base),
    askedFile: supervisorPaths(base).asked,
    bootId: readBootId(),
    host: createSupervisedHost(deps),
    clock,
    log: (line) => logger.info({}, line),
    signal: end.signal,
  });
  return () => {
    end.abort();
    return serving;
  };
}

async function answer(line: string, serviceOf: (name: string) => SupervisedService): Promise<string> {
  try {
    const message = messageSchema.safeParse(fieldsOf(line)).data;
    if (message === undefined) {
      const next = 'it may be older than the daemon: run `claudecluster dev down`, then `dev up`';
      throw new ClusterError('usage', 'the service supervisor received an invalid request', { next });
    }
    const service = serviceOf(message.service);
    if (message.cmd === 'quorum') {
      const serving = [undefined, ...slots].map((name) => service.runners.get(name)).find((one) => one?.isRunning());
      const result = (await serving?.runQuorumCommand(message.request)) ?? noResult('the service is not running');
      return JSON.stringify({ result: JSON.stringify(result) });
    }
    if (message.cmd !== 'check') return JSON.stringify({ result: await service.handle(message) });
    const checked = await service.runners.get(message.replica)?.execCheck(message.timeoutMs);
    const { failure = 'the service is not running', whyCode = 'other' } = checked ?? {};
    return JSON.stringify({ result: failure, whyCode });
  } catch (thrown) {
    return JSON.stringify({ error: asClusterError(thrown) });
  }
}

/** Enforces the limits of all services with one timer. Returns why supervision ends. */
async function monitor(deps: ServiceSupervisorDeps, services: Map<string, SupervisedService>): Promise<string> {
  const { base, clock, signal } = deps;
  const hashIfDue = createHashSchedule(clock, (service) => hashInBackground(deps, service));
  const paths = supervisorPaths(base);
  const holdsLock = (): boolean => lockHolder(paths.lock)?.pid === process.pid;
  const baseCheck = createBaseCheck({ base, nowMs: clock.nowMs, isOurs: holdsLock });
  let alone = 0;
  for (let poll = 0; !signal.aborted; poll += 1) {
    const seen = baseCheck.check();
    if (seen === 'gone') return 'the base directory is gone';
    alone = hasNodeSupervisor(base) ? 0 : alone + 1;
    if (alone >= pollsWithoutNode) return "the node's supervisor is gone";
    // The files in run/ may be deleted at any time.
    if (seen === 'there' && !holdsLock()) {
      if (lockHolder(paths.lock) !== null) return 'another service supervisor has taken over';
      quietly(() => tryLock(paths.lock, supervisorActivity));
    }
    let table: ProcessRow[] | undefined;
    const scanOnce = (): ProcessRow[] => (table ??= scanProcesses());
    const thorough = poll % pollsPerScan === 0;
    for (const { runners } of services.values())
      for (const runner of runners.values()) runner.enforceLimits(scanOnce, thorough);
    if (thorough) rotateLog(paths.log, 2 * 1024 * 1024);
    if (thorough) hashIfDue(services.keys());
    await clock.sleep(pollMs, signal);
  }
  return 'signal';
}

const idVariable = 'CLAUDECLUSTER_SERVICE_SUPERVISOR';

/** A fixed script. Its arguments are this supervisor's entry in the environment of its services, and its command. */
const watchdogScript = `read -r _ && exit
for file in $(grep -lszxF -e "$1" /proc/[0-9]*/environ); do pid=\${file#/proc/}; pid=\${pid%/*}; kill -9 "-$pid" "$pid" 2>/dev/null; done
shift; sleep 1; exec "$@"`;

/**
 * Starts a shell that waits on a pipe from this process. If this process is killed, the shell kills its services and
 * becomes the next supervisor. It needs no daemon, and far less memory than Node.js. Returns a function that ends it.
 */
function startWatchdog({ base, program, logger }: ServiceSupervisorDeps, id: string): () => Promise<unknown> {
  const args = ['-c', watchdogScript, 'service-watchdog', `${idVariable}=${id}`, ...supervisorArgv(base, program)];
  const child = spawn('/bin/sh', args, { detached: true, stdio: ['pipe', 'inherit', 'inherit'] });
  const closed = new Promise((resolve) => child.once('close', resolve));
  child.on('error', (error) => logger.warn({ seen: error.message }, 'cannot start the watchdog'));
  child.stdin.on('error', () => {});
  return () => {
    child.stdin.end('\n');
    return closed;
  };
}
