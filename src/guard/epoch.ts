/**
 * Stores the highest epoch that this node has seen, and refuses commands from former leaders with a lower one (P6). An
 * epoch is saved only if the store confirms it (design/rollouts.md): a mistyped number would make the node refuse every
 * leader.
 */
import { dirname } from 'node:path';
import { identify } from '../base/boot.ts';
import { createDisk, type Disk, errno, readTextOrNull, writeJsonAtomic } from '../base/files.ts';
import { inheritLock, type LockAttempt, tryLock } from '../base/lock.ts';
import { nodePaths } from '../base/paths.ts';
import { fieldsOf, isCount } from '../base/strict-fields.ts';
import { ClusterError } from '../errors.ts';

/**
 * Returns the saved epoch, or 0 if there is none. Throws ClusterError 'operator-needed' if the file is invalid:
 * treating it as 0 would let every former leader command this node again.
 */
export function readEpoch(base: string): number {
  const path = nodePaths(base).epoch;
  let text: string | null;
  try {
    text = readTextOrNull(path);
  } catch (cause) {
    throw new ClusterError('disk', `cannot read ${path}`, { seen: errno(cause) }, cause);
  }
  if (text === null) return 0;
  const epoch = fieldsOf(text)?.epoch;
  if (isCount(epoch)) return epoch;
  throw new ClusterError('operator-needed', "cannot parse this node's epoch file", {
    seen: `${path}: ${JSON.stringify(text.slice(0, 60))}`,
    wanted: '{"epoch":N}',
    next: `write {"epoch":N} into ${path}, where N is the epoch that "claudecluster status --json" shows`,
  });
}

export interface EpochDeps {
  base: string;
  nodeId: string;
  /** Reads the cluster's epoch linearizably. Throws ClusterError 'unavailable' if the store does not respond. */
  storeEpoch(): Promise<number>;
  disk?: Disk;
}

/**
 * Accepts or refuses a command's epoch (P6). The saved epoch is accepted without a query. A higher one is accepted only
 * if the store confirms it, and is on disk before this returns. A lower one is refused, unless the store shows that the
 * cluster never reached the saved epoch, which is then corrected.
 * Throws ClusterError 'stale-epoch' or 'refused' (no leader ever had it), naming both epochs; 'unavailable' if the
 * store does not respond for a higher epoch; 'usage', 'operator-needed' (see readEpoch) or 'disk'. Nothing is saved
 * after an error.
 */
export async function admitEpoch(deps: EpochDeps, epoch: number): Promise<void> {
  requireValidEpoch(deps.nodeId, epoch);
  for (;;) {
    const savedEpoch = readEpoch(deps.base);
    if (epoch === savedEpoch) return;
    // Read the store second. A real leader's epoch was in the store before this node saved it, so a lower value proves
    // that the saved one is wrong.
    const clusterEpoch = await epochToCompare(deps, savedEpoch, epoch);
    if (epoch < clusterEpoch)
      throw stale(deps.nodeId, `${deps.nodeId} has seen epoch ${clusterEpoch}`, clusterEpoch, epoch);
    if (epoch > clusterEpoch) throw unknownEpochError(deps.nodeId, clusterEpoch, epoch);
    if (exchangeEpoch(deps, savedEpoch, epoch)) return;
  }
}

/** Saves an epoch that another process of this node has admitted. Throws ClusterError 'usage', 'operator-needed' or 'disk'. */
export function saveEpoch(deps: Omit<EpochDeps, 'storeEpoch'>, epoch: number): void {
  requireValidEpoch(deps.nodeId, epoch);
  for (;;) {
    const savedEpoch = readEpoch(deps.base);
    if (savedEpoch === epoch || exchangeEpoch(deps, savedEpoch, epoch)) return;
  }
}

/**
 * For commands that must work without quorum: checks only the saved epoch and saves nothing. Throws like admitEpoch.
 */
export function refuseStaleEpoch(base: string, epoch: number, nodeId: string): void {
  requireValidEpoch(nodeId, epoch);
  const savedEpoch = readEpoch(base);
  if (epoch < savedEpoch) throw stale(nodeId, `${nodeId} has seen epoch ${savedEpoch}`, savedEpoch, epoch);
}

/**
 * Corrects a saved epoch that the cluster never reached, which would make this node refuse every leader. Returns the
 * old value, or null if it was correct. Throws ClusterError 'unavailable', 'operator-needed' or 'disk'.
 */
export async function repairEpoch(deps: EpochDeps): Promise<number | null> {
  const savedEpoch = readEpoch(deps.base);
  if (savedEpoch === 0) return null;
  const clusterEpoch = await deps.storeEpoch();
  return clusterEpoch < savedEpoch && exchangeEpoch(deps, savedEpoch, clusterEpoch) ? savedEpoch : null;
}

/**
 * Returns the epoch to compare a command with. For a lower epoch the store only serves to detect a wrong saved value.
 */
async function epochToCompare(deps: EpochDeps, savedEpoch: number, epoch: number): Promise<number> {
  if (epoch > savedEpoch) return deps.storeEpoch();
  return Math.min(savedEpoch, await deps.storeEpoch().catch(() => savedEpoch));
}

function requireValidEpoch(nodeId: string, epoch: number): void {
  if (Number.isSafeInteger(epoch) && epoch >= 0) return;
  throw new ClusterError('usage', `invalid epoch: ${epoch}`, { nodeId, wanted: 'an integer, 0 or more' });
}

/** Replaces `savedEpoch` with `next`. Returns false if another command changed the file in the meantime. */
function exchangeEpoch(
  { base, nodeId, disk = createDisk() }: Omit<EpochDeps, 'storeEpoch'>,
  savedEpoch: number,
  next: number,
): boolean {
  const path = nodePaths(base).epoch;
  try {
    disk.mkdir(dirname(path));
    using _lock = lockEpoch(`${path}.lock`, disk);
    // Read again under the lock: the daemon and a node command may race, and neither may lower the other's value.
    if (readEpoch(base) !== savedEpoch) return false;
    writeJsonAtomic(path, { epoch: next }, disk);
    return true;
  } catch (cause) {
    if (cause instanceof ClusterError) throw cause;
    const what = 'free up disk space or make the disk writable';
    throw new ClusterError('disk', 'cannot save the epoch', { nodeId, seen: errno(cause), next: what }, cause);
  }
}

function stale(nodeId: string, reason: string, clusterEpoch: number, epoch: number): ClusterError {
  return new ClusterError('stale-epoch', `${reason}; this command has epoch ${epoch}`, {
    nodeId,
    seen: `epoch ${epoch}`,
    wanted: `epoch ${clusterEpoch} or higher`,
    next: 'stop: another node is now the leader',
  });
}

function unknownEpochError(nodeId: string, clusterEpoch: number, epoch: number): ClusterError {
  return new ClusterError('refused', `this cluster never had a leader with epoch ${epoch}`, {
    nodeId,
    seen: `epoch ${epoch}`,
    wanted: `epoch ${clusterEpoch}, as recorded in the store`,
    next: 'run "claudecluster status --json" to see the current epoch; nothing was saved',
  });
}

/**
 * Waits at most one second, because the lock covers one small write. The locked section is synchronous, so a lock that
 * names this process is left over from a failed unlock.
 */
function lockEpoch(path: string, disk: Disk): Disposable {
  for (let attempt = 0; ; attempt += 1) {
    const lock: LockAttempt = tryLock(path, 'epoch', disk);
    if (lock.held) return { [Symbol.dispose]: lock.release };
    const me = identify(process.pid);
    if (me !== null && lock.by?.pid === me.pid && lock.by.startTime === me.startTime) {
      const own = inheritLock(path, me, 'epoch', disk);
      if (own.held) return { [Symbol.dispose]: own.release };
    }
    if (attempt === 100)
      throw new ClusterError('disk', `the epoch lock is held: ${path}`, { seen: `process ${lock.by?.pid ?? '?'}` });
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
  }
}
