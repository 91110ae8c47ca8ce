/**
 * Ties a daemon to its base directory. A lock allows only one daemon, because two would share etcd's data, a
 * certificate and a trial. The daemon also detects when the directory disappears: it cannot work without it, and may
 * have no supervisor that notices.
 */
import { join } from 'node:path';
import { createBaseCheck } from '../base/base-check.ts';
import { asIdentity, isSameProcess, type ProcessIdentity } from '../base/boot.ts';
import { quietly, readTextOrNull } from '../base/files.ts';
import { lockHolder, tryLock } from '../base/lock.ts';
import { nodePaths } from '../base/paths.ts';
import { ClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';

export const daemonLock = (base: string): string => join(nodePaths(base).run, 'daemon.lock');

/**
 * Locks the base directory and returns a function that releases it. A killed daemon holds no lock, and an unwritable
 * disk does not prevent the start. Throws ClusterError 'refused' with the pid of a running daemon.
 */
export function acquireDaemonLock(base: string, what: string): () => void {
  const { run } = nodePaths(base);
  const other = runningDaemon(join(run, 'daemon.json'));
  if (other !== null && other.pid !== process.pid) throw alreadyRunning(base, other.pid);
  let release = (): void => {};
  let holder: number | null = null;
  quietly(() => {
    const lock = tryLock(daemonLock(base), what);
    if (lock.held) release = lock.release;
    else holder = lock.by?.pid ?? null;
  });
  if (holder !== null) throw alreadyRunning(base, holder);
  return release;
}

/** Returns the daemon that the supervisor recorded for this base directory, if it is alive. */
function runningDaemon(file: string): ProcessIdentity | null {
  try {
    const identity = asIdentity(JSON.parse(readTextOrNull(file) ?? 'null'));
    return identity !== null && isSameProcess(identity) ? identity : null;
  } catch {
    return null;
  }
}

function alreadyRunning(base: string, pid: number): ClusterError {
  return new ClusterError('refused', 'a daemon is already running in this base directory', {
    seen: `process ${pid} runs ${base}`,
    wanted: 'one daemon per base directory',
    next: `to replace it, stop it first: kill ${pid}; if it has a supervisor, stop the supervisor`,
  });
}

export interface BaseWatchDeps {
  base: string;
  clock: Clock;
  logger: Logger;
  /** Path of this process's lock. It identifies the directory after its file system was remounted. */
  lock: string;
}

/** Poll interval, in ms. */
const pollMs = 2_500;

/** Polls until the base directory is permanently gone, and returns the reason. Returns null if `signal` aborts. */
export async function watchBase(deps: BaseWatchDeps, signal: AbortSignal): Promise<string | null> {
  const { base, clock, logger, lock } = deps;
  const isOurs = (): boolean => lockHolder(lock)?.pid === process.pid;
  const check = createBaseCheck({ base, nowMs: clock.nowMs, isOurs });
  let lastReason = '';
  while (!signal.aborted) {
    const seen = check.check();
    if (seen === 'gone') return check.why();
    if (seen !== 'there' && lastReason !== check.why())
      logger.warn({ seen: check.why() }, 'the base directory is not accessible');
    lastReason = check.why();
    await clock.sleep(pollMs, signal, 'poll');
  }
  return null;
}
