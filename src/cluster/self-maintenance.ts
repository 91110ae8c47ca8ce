/**
 * A running node corrects its own state. It resets a stored epoch that the cluster never reached (P6). It releases its
 * voter hold once it is healthy and not on trial, however the trial ended (P1, design/membership.md).
 */
import { readTextOrNull } from '../base/files.ts';
import { tryLock, unlockWithRetry } from '../base/lock.ts';
import { nodePaths } from '../base/paths.ts';
import { keys } from '../base/store-keys.ts';
import { asClusterError } from '../errors.ts';
import { repairEpoch } from '../guard/epoch.ts';
import { readInstalled } from '../guard/trial/trial-view.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';
import type { Store } from '../ports/store.ts';
import { readClusterEpoch } from './quorum-check.ts';
import { isRestartHold, readVoterHold, releaseVoterHold, voterChangeOf } from './voter-hold.ts';

export interface SelfMaintenanceDeps {
  base: string;
  /** The directory with the daemon's epoch and the lock of node commands. Default: base. */
  own?: string;
  nodeId: string;
  /** buildHash of what this process runs. */
  release: string;
  store: Store;
  clock: Clock;
  logger: Logger;
  /** Interval between polls while a hold waits to be released, ms. */
  heartbeatMs: number;
  healthy(): boolean;
}

const ownOf = ({ base, own = base }: Pick<SelfMaintenanceDeps, 'base' | 'own'>): string => own;

/** Interval between polls without a hold, ms. The watch reports changes sooner, but is only a hint. */
const idleMs = 60_000;

/** Runs until `signal` aborts. Never rejects. */
export async function runSelfMaintenance(deps: SelfMaintenanceDeps, signal: AbortSignal): Promise<void> {
  const { store, clock, logger, nodeId } = deps;
  let wake = new AbortController();
  const hint = (): void => wake.abort();
  signal.addEventListener('abort', hint, { once: true });
  let repaired = false;
  let watched = false;
  /** The time of the hold that existed at this process's first read; '' if there was none. */
  let heldBefore: string | null = null;
  while (!signal.aborted) {
    wake = new AbortController();
    let again = true;
    try {
      if (!watched) await store.watch(keys.voterHold, hint);
      watched = true;
      if (!repaired) await repairOwnEpoch({ ...deps, base: ownOf(deps), storeEpoch: () => readClusterEpoch(store) });
      repaired = true;
      heldBefore ??= (await readVoterHold(store))?.at ?? '';
      again = await releaseOwnHold(deps, signal, heldBefore);
    } catch (thrown) {
      logger.debug(
        { nodeId, error: asClusterError(thrown).message },
        "cannot check this node's epoch and voter hold, will retry",
      );
    }
    if (!signal.aborted) await clock.sleep(again ? deps.heartbeatMs : idleMs, wake.signal);
  }
}

export interface RepairOwnEpochDeps extends Pick<SelfMaintenanceDeps, 'base' | 'nodeId' | 'logger'> {
  /** The cluster's current epoch, read linearizably. Throws ClusterError 'unavailable'. */
  storeEpoch(): Promise<number>;
}

/** Throws as `repairEpoch`. */
export async function repairOwnEpoch({ nodeId, base, logger, storeEpoch }: RepairOwnEpochDeps): Promise<void> {
  const kept = await repairEpoch({ base, nodeId, storeEpoch });
  if (kept !== null) logger.warn({ nodeId, epoch: kept }, 'discarded a stored epoch that the cluster never reached');
}

/**
 * Releases this node's voter hold if it is back in service. Returns true if the hold must be checked again soon. Only
 * the next process releases a hold for a restart; it recognises the hold by `heldBefore`.
 */
export async function releaseOwnHold(
  deps: SelfMaintenanceDeps,
  signal?: AbortSignal,
  heldBefore?: string,
): Promise<boolean> {
  const { store, nodeId, logger, clock } = deps;
  const held = await readVoterHold(store);
  // The hold of a voter change is released by the node that makes the change, or by the leader.
  if (held?.nodeId !== nodeId || voterChangeOf(held) !== null) return false;
  if (isRestartHold(held) && held.at !== heldBefore) return false;
  if (!isInService(deps)) return true;
  // A node command acquires the hold under this lock, before it writes its trial to disk.
  const lock = tryLock(nodePaths(ownOf(deps)).commandLock, 'releasing the voter hold');
  if (!lock.held) return true;
  try {
    if (!isInService(deps)) return true;
    if (await releaseVoterHold(store, nodeId)) logger.info({ ...held }, 'node is healthy again, voter hold released');
    return false;
  } finally {
    await unlockWithRetry(lock, clock, signal);
  }
}

/** The node is healthy on the installed release, with no trial or rollback in progress, so no restart is pending. */
function isInService({ base, release, healthy }: SelfMaintenanceDeps): boolean {
  const { trial, trialEnding } = nodePaths(base);
  const isThere = (path: string): boolean => readTextOrNull(path) !== null;
  return healthy() && readInstalled(base) === release && !isThere(trial) && !isThere(trialEnding);
}
