/** One daemon per base: two would share an etcd data directory, a certificate and a trial. */
import { join } from 'node:path';
import { asIdentity, isSameProcess, type ProcessIdentity } from '../base/boot.ts';
import { quietly, readTextOrNull } from '../base/files.ts';
import { tryLock } from '../base/lock.ts';
import { nodePaths } from '../base/paths.ts';
import { ClusterError } from '../errors.ts';

export const daemonLock = (base: string): string => join(nodePaths(base).run, 'daemon.lock');

/**
 * Locks the base directory and returns a function that releases it. A killed daemon holds no lock, and an unwritable
 * disk does not prevent the start. Throws ClusterError 'refused' with the pid of a running daemon.
 */
export function holdDaemon(base: string, what: string): () => void {
  const { run } = nodePaths(base);
  const other = runningDaemon(join(run, 'daemon.json'));
  if (other !== null && other.pid !== process.pid) throw taken(base, other.pid);
  let release = (): void => {};
  let holder: number | null = null;
  quietly(() => {
    const lock = tryLock(daemonLock(base), what);
    if (lock.held) release = lock.release;
    else holder = lock.by?.pid ?? null;
  });
  if (holder !== null) throw taken(base, holder);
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

function taken(base: string, pid: number): ClusterError {
  return new ClusterError('refused', 'a daemon is already running in this base directory', {
    seen: `process ${pid} runs ${base}`,
    wanted: 'one daemon per base directory',
    next: `to replace it, stop it first: kill ${pid}; if it has a supervisor, stop the supervisor`,
  });
}
