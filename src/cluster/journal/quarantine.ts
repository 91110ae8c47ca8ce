/**
 * Releases that must not run again (P10). An entry is never overwritten, so it names its first author.
 * Each probation rollback quarantines a release only once. The store remembers which one was handled, so a lifted
 * quarantine stays lifted until the node rolls back again, even if the leader changes or the node still reports it.
 */
import { z } from 'zod';
import { parseAs } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Compare, Op, Store } from '../../ports/store.ts';
import type { Failure, UpdateRecord } from '../update/record.ts';

export interface QuarantineEntry {
  buildHash: string;
  why: string;
  at: string;
  by: string;
  evidence: Failure | null;
}

/** A node's rollback from a release that it had committed. */
export interface ProbationRollback {
  nodeId: string;
  updateId: string;
  /** The buildHash that the node rolled back from. */
  release: string;
  /** The time by the node's wall clock. It only identifies the rollback and is never compared as a time. */
  at: string;
}

export interface Quarantine {
  /** Returns null if the release is not quarantined. */
  quarantine(hash: string): Promise<QuarantineEntry | null>;
  quarantined(): Promise<QuarantineEntry[]>;
  /** For operators: creates the entry if there is none, or lifts the quarantine. */
  setQuarantine(entry: QuarantineEntry | { buildHash: string; lift: true }): Promise<void>;
  /**
   * Handles a probation rollback once: the leader of `epoch` quarantines the release, unless it already is quarantined.
   * Throws 'stale-epoch' if the leader has changed (P6).
   */
  handleProbationRollback(rollback: ProbationRollback, entry: QuarantineEntry, epoch: number): Promise<void>;
}

/** `at` is '' if the update recorded the rollback without knowing the node's timestamp. */
const handledSchema = z.looseObject({ updateId: z.string(), release: z.string(), at: z.string() });

const handledOp = ({ nodeId, updateId, release, at }: ProbationRollback): Op => ({
  put: keys.fall(nodeId),
  value: JSON.stringify({ updateId, release, at }),
});

function isHandled(text: string | undefined, rollback: ProbationRollback): boolean {
  const handled = parseAs(text ?? '', handledSchema);
  if (!('value' in handled)) return false;
  const { updateId, release, at } = handled.value;
  return updateId === rollback.updateId && release === rollback.release && (at === '' || at === rollback.at);
}

/** @param fence returns a compare that holds only while `epoch` is the latest epoch (P6) */
export function createQuarantine(store: Store, fence: (epoch: number) => Promise<Compare>): Quarantine {
  return {
    quarantine: async (hash) => {
      const kv = await store.get(keys.quarantined(hash));
      return kv === null ? null : (JSON.parse(kv.value) as QuarantineEntry);
    },

    quarantined: async () => (await store.list(keys.quarantine)).map((kv) => JSON.parse(kv.value) as QuarantineEntry),

    setQuarantine: async (entry) => {
      const key = keys.quarantined(entry.buildHash);
      if ('lift' in entry) await store.txn([], [{ remove: key }]);
      else await store.txn([{ key, modRevision: 0 }], [{ put: key, value: JSON.stringify(entry) }]);
    },

    handleProbationRollback: async (rollback, entry, epoch) => {
      for (;;) {
        const fenced = await fence(epoch);
        const [handled, present] = await Promise.all([
          store.get(keys.fall(rollback.nodeId)),
          store.get(keys.quarantined(rollback.release)),
        ]);
        if (isHandled(handled?.value, rollback)) return;
        const compares = [
          fenced,
          { key: keys.fall(rollback.nodeId), modRevision: handled?.modRevision ?? 0 },
          { key: keys.quarantined(rollback.release), modRevision: present?.modRevision ?? 0 },
        ];
        const put: Op = { put: keys.quarantined(rollback.release), value: JSON.stringify(entry) };
        if (await store.txn(compares, present === null ? [handledOp(rollback), put] : [handledOp(rollback)])) return;
      }
    },
  };
}

/** Returns the compares and writes that quarantine the target together with the failure that it caused (P10). */
export async function quarantineInRecord(
  store: Store,
  clock: Clock,
  record: UpdateRecord,
  failure: Failure,
): Promise<{ compares: Compare[]; ops: Op[] }> {
  const { buildHash } = record.target;
  const { nodeId } = failure;
  const rolledBack = record.tasks.findLast((task) => task.nodeId === nodeId)?.phase === 'rolled-back';
  // Mark the rollback as handled, because the node may still report it after the quarantine is lifted.
  const ops: Op[] = rolledBack ? [handledOp({ nodeId, updateId: record.id, release: buildHash, at: '' })] : [];
  const key = keys.quarantined(buildHash);
  const present = await store.get(key);
  if (present !== null) return { compares: [{ key, modRevision: present.modRevision }], ops };
  const entry: QuarantineEntry = {
    buildHash,
    why: `${failure.kind} failed on ${nodeId} in ${record.id}: ${failure.seen}`,
    at: clock.wallIso(),
    by: record.id,
    evidence: failure,
  };
  return { compares: [{ key, modRevision: 0 }], ops: [...ops, { put: key, value: JSON.stringify(entry) }] };
}
