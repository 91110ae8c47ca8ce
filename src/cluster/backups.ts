/**
 * Automatic backups of the store: the leader makes one before every update and one a day. The result is kept in the
 * store, so that every voter can report it. A failed backup blocks an update only if `backup.required` is set.
 */
import { keys } from '../base/store-keys.ts';
import { within } from '../base/within.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';
import type { Store } from '../ports/store.ts';

/** The state of the cluster's backups. */
export interface BackupStatus {
  /** The last successful backup; null if there is none. */
  last: { id: string; nodeId: string; at: string; revision: number } | null;
  /** Why the latest attempt failed; null if it succeeded. */
  problem: { nodeId: string; at: string; seen: string; next: string } | null;
  /** Earlier backups, newest first, even if their files were deleted. Absent before the first backup. */
  earlier?: NonNullable<BackupStatus['last']>[];
}

export interface BackupDeps {
  store: Store;
  clock: Clock;
  logger: Logger;
  nodeId: string;
  leads(): boolean;
  /** Interval between backups, ms; 0: only before updates. */
  everyMs: number;
  /** Whether a failed backup blocks an update. */
  required: boolean;
  /** Throws ClusterError. */
  save(why: string, timeoutMs: number): Promise<NonNullable<BackupStatus['last']>>;
}

export interface Backups {
  /** A warning for the plan of an update; null unless the last backup failed. Never rejects. */
  warning(): Promise<string | null>;
  /** @throws ClusterError 'refused', only if a required backup failed */
  beforeUpdate(): Promise<void>;
  /** Makes the periodic backups until `signal` aborts. Never rejects. */
  run(signal: AbortSignal): Promise<void>;
}

/** How long an update waits for its backup, ms. A disk can hang without an error. */
const beforeUpdateMs = 45_000;
const dailyTimeoutMs = 600_000;
/** Interval between checks whether a backup is due, ms; the second applies after a failure. */
const checkEveryMs = 600_000;
const afterFailureMs = 3_600_000;
/** How many earlier backups are listed. */
const maxEarlier = 9;

/** Throws ClusterError 'unavailable'. */
export async function readBackupStatus(store: Pick<Store, 'get'>): Promise<BackupStatus> {
  const kv = await store.get(keys.backup);
  return kv === null ? { last: null, problem: null } : (JSON.parse(kv.value) as BackupStatus);
}

const write = (store: Pick<Store, 'put'>, status: BackupStatus): Promise<void> =>
  store.put(keys.backup, JSON.stringify(status));

/** Records a successful backup. Throws ClusterError 'unavailable'. */
export async function recordBackup(
  store: Pick<Store, 'get' | 'put'>,
  last: NonNullable<BackupStatus['last']>,
): Promise<void> {
  const before = await readBackupStatus(store);
  const earlier = [before.last ?? [], before.earlier ?? []].flat().slice(0, maxEarlier);
  await write(store, { last, problem: null, earlier });
}

export function createBackups(deps: BackupDeps): Backups {
  const { store, clock, logger, nodeId } = deps;

  /** Returns null on success. */
  const attempt = async (why: string, timeoutMs: number): Promise<ClusterError | null> => {
    try {
      const saved = await within(clock, timeoutMs, deps.save(why, timeoutMs));
      if (saved === null) {
        throw new ClusterError('unavailable', 'the backup took too long', {
          seen: `not finished after ${timeoutMs} ms`,
        });
      }
      const { id, at, revision, nodeId: from } = saved;
      await recordBackup(store, { id, nodeId: from, at, revision });
      return null;
    } catch (thrown) {
      const error = asClusterError(thrown);
      logger.warn({ err: error.toJSON() }, `backup failed (${why})`);
      await recordProblem(error).catch(() => undefined); // The error is logged above.
      return error;
    }
  };

  const recordProblem = async ({ message, detail }: ClusterError): Promise<void> => {
    const seen = detail.seen === undefined ? message : `${message}: ${detail.seen}`;
    const problem = {
      nodeId,
      at: clock.wallIso(),
      seen,
      next: detail.next ?? 'retry with `claudecluster backup save`',
    };
    await write(store, { ...(await readBackupStatus(store)), problem });
  };

  /**
   * Uses the wall clock, because no other clock survives a reboot. A wrong clock causes one extra or one late backup.
   */
  const isDue = async (): Promise<boolean> => {
    const { last } = await readBackupStatus(store);
    return last === null || Math.abs(Date.parse(clock.wallIso()) - Date.parse(last.at)) >= deps.everyMs;
  };

  return {
    warning: async () => {
      const { problem } = await readBackupStatus(store).catch(() => ({ problem: null }));
      return problem === null ? null : `the last backup failed on ${problem.nodeId}: ${problem.seen}; ${problem.next}`;
    },
    beforeUpdate: async () => {
      const error = await attempt('before an update', beforeUpdateMs);
      if (error === null || !deps.required) return;
      const { seen = error.message, next = 'retry with `claudecluster backup save`' } = error.detail;
      const wanted = 'a backup before every update (backup.required)';
      throw new ClusterError('refused', 'the backup failed', { nodeId, seen, wanted, next }, error);
    },
    run: async (signal) => {
      let pauseMs = checkEveryMs;
      while (!signal.aborted && deps.everyMs > 0) {
        await clock.sleep(pauseMs, signal);
        pauseMs = checkEveryMs;
        if (signal.aborted || !deps.leads()) continue;
        const due = await isDue().catch(() => false);
        if (due && (await attempt('daily', dailyTimeoutMs)) !== null) pauseMs = afterFailureMs;
      }
    },
  };
}
