/**
 * Starts and stops the etcd process, and manages its log and pid file. An etcd that outlived its daemon is stopped
 * before a new one starts. Processes are signalled by their full identity, never by a bare pid.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import {
  copyFileSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { z } from 'zod';
import { identify, isSameProcess, type ProcessIdentity } from '../../base/boot.ts';
import { orElse } from '../../base/files.ts';
import { openFile } from '../../base/open-file.ts';
import { parseAs } from '../../base/parse-as.ts';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import { corruptionCheckVariables, etcdVariables } from './argv.ts';

export interface EtcdProgram {
  binary: string;
  /** Returns `etcdArgv`. Called before every start, because only the first one is a bootstrap. */
  argv: () => string[];
  /**
   * Whether this start checks for damaged data. It must not if a release would be blamed for the failure (P10).
   * Default: false.
   */
  comparesData?: () => boolean;
  /** log/etcd.log. */
  logFile: string;
  logger: Logger;
}

/**
 * Variables that etcd must not inherit: ETCD_* would change its settings, and the proxy variables would reroute the
 * traffic between members.
 */
const isStray = (name: string): boolean =>
  /^ETCD_(?!UNSUPPORTED_ARCH$)/.test(name) || /^(https?|all|no|grpc)_proxy$/i.test(name);

/**
 * Starts etcd in the daemon's process group, so that killing the group kills it too.
 * @param version of the binary, which decides how the corruption check is enabled
 */
export function spawnEtcd(options: EtcdProgram, version: string | null = null): ChildProcess {
  using log = openFile(options.logFile, 'a', 0o600);
  const kept = Object.entries(process.env).filter(([name]) => !isStray(name));
  const compares = options.comparesData?.() ? corruptionCheckVariables(version) : {};
  const env = { ...Object.fromEntries(kept), ...etcdVariables, ...compares };
  return spawn(options.binary, options.argv(), { stdio: ['ignore', log.fd, log.fd], env });
}

/** Resolves with the exit reason and etcd's own error, because its log may be deleted, as after a failed `init`. */
export function etcdExitReason(child: ChildProcess, logFile: string): Promise<string> {
  return new Promise((resolve) => {
    child.once('error', (error) => resolve(error.message));
    child.once('exit', (code, signal) =>
      resolve(signal ? `signal ${signal}` : `exit code ${code}${lastFatalError(logFile)}`),
    );
  });
}

const fatalLineSchema = z.looseObject({ level: z.enum(['fatal', 'panic']), error: z.string() });

/** Returns '' if the log is unreadable, or ends with neither a fatal error nor a panic. */
function lastFatalError(logFile: string): string {
  const lines = orElse(() => readFileSync(logFile, 'utf8').trimEnd().split('\n'), []);
  const parsed = parseAs(lines.at(-1) ?? '', fatalLineSchema);
  // Go prints a panic and its stack as plain text, after etcd's last JSON line.
  const plain = lines.slice(lines.findLastIndex((line) => line.startsWith('{')) + 1);
  const error = 'value' in parsed ? parsed.value.error : plain.findLast((line) => line.startsWith('panic: '));
  return error === undefined ? '' : `, ${error.slice(0, 300)}`;
}

/** The size at which the log is rotated to etcd.log.1. */
const logMaxBytes = 8 * 1024 * 1024;

/** etcd writes in append mode, so its log can be copied and cut while it runs. */
export async function trimLog(options: EtcdProgram, clock: Clock, life: AbortSignal): Promise<void> {
  while (!life.aborted) {
    try {
      if (statSync(options.logFile).size > logMaxBytes) {
        copyFileSync(options.logFile, `${options.logFile}.1`);
        truncateSync(options.logFile);
      }
    } catch (error) {
      options.logger.warn({ error: String(error) }, 'cannot rotate the log of etcd');
    }
    await clock.sleep(10_000, life, 'poll');
  }
}

export interface OrphanOptions {
  clock: Clock;
  logger: Logger;
  dataDir: string;
  /** run/etcd.pid: `{pid, startTime, bootId}`. */
  pidFile: string;
}

/** Stops the etcd of a killed daemon, which still holds the data directory and the ports. */
export async function stopOrphanedEtcd(options: OrphanOptions, graceMs: number): Promise<void> {
  for (const id of findEtcdOf(options.dataDir)) {
    options.logger.warn({ pid: id.pid }, 'stopping an orphaned etcd that uses this data directory');
    if (await endEtcd(id, options.dataDir, options.clock, graceMs)) continue;
    throw new ClusterError('operator-needed', 'cannot stop an orphaned etcd', {
      seen: `process ${id.pid} still runs on ${options.dataDir}`,
      wanted: 'no other etcd on this data directory',
      next: `stop process ${id.pid} manually; the daemon then continues`,
    });
  }
}

/** The pid file is for operators and tools. Orphans are found without it, so a full disk does no harm. */
export function writePidFile(options: OrphanOptions, pid: number): void {
  try {
    writeFileSync(options.pidFile, `${JSON.stringify(identify(pid) ?? { pid, startTime: '' })}\n`);
  } catch (error) {
    options.logger.warn({ error: String(error) }, 'cannot write the pid file of etcd');
  }
}

/** Returns all etcd processes that use this data directory. */
export function findEtcdOf(dataDir: string): ProcessIdentity[] {
  const found: ProcessIdentity[] = [];
  for (const entry of readdirSync('/proc')) {
    const pid = Number(entry);
    if (!Number.isInteger(pid) || pid === process.pid) continue;
    let argv: string[];
    try {
      argv = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0');
    } catch {
      continue; // It exited during the scan.
    }
    if (!argv.includes(`--data-dir=${dataDir}`) || !argv.some((word) => word.startsWith('--initial-cluster-state='))) {
      continue;
    }
    const id = identify(pid);
    if (id) found.push(id);
  }
  return found;
}

function send(id: ProcessIdentity, signal: NodeJS.Signals): void {
  if (!isSameProcess(id)) return;
  try {
    process.kill(id.pid, signal);
  } catch {
    // The process is gone or belongs to another user. The wait that follows shows which.
  }
}

/** Whether the process has a file open below this directory. Null if that cannot be read. */
function hasOpenFiles({ pid }: ProcessIdentity, dir: string): boolean | null {
  try {
    const prefix = `${realpathSync(dir)}/`;
    return readdirSync(`/proc/${pid}/fd`).some((fd) => readlinkSync(`/proc/${pid}/fd/${fd}`).startsWith(prefix));
  } catch {
    return null;
  }
}

/**
 * SIGTERM, then SIGKILL after `graceMs`. True when it is gone. After etcd has left its Raft group and closed its log
 * and database, it waits a whole second for the idle connections of its peers. That wait is cut short.
 */
export async function endEtcd(id: ProcessIdentity, dataDir: string, clock: Clock, graceMs: number): Promise<boolean> {
  const usedData = hasOpenFiles(id, dataDir) === true;
  send(id, 'SIGTERM');
  // A stopped process handles SIGTERM only after it continues.
  send(id, 'SIGCONT');
  await untilGone(id, clock, graceMs, () => usedData && hasOpenFiles(id, dataDir) === false);
  send(id, 'SIGKILL');
  return untilGone(id, clock, 2_000);
}

/** Returns false if the process still runs after `ms`, or when `isDone` returns true. */
async function untilGone(id: ProcessIdentity, clock: Clock, ms: number, isDone = () => false): Promise<boolean> {
  const endsAtMs = clock.nowMs() + ms;
  while (isSameProcess(id)) {
    if (clock.nowMs() >= endsAtMs || isDone()) return false;
    await clock.sleep(20);
  }
  return true;
}
