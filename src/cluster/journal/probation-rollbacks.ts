/**
 * Each probation rollback quarantines a release only once. The store remembers which one was handled, so a lifted
 * quarantine stays lifted until the node rolls back again, even if the leader changes or the node still reports it.
 */

import { z } from 'zod';
import { parseOrNull } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import type { Compare, Op, Store } from '../../ports/store.ts';
import type { QuarantineEntry } from '../../rollout/journal/quarantine.ts';
import type { Failure } from '../../rollout/record.ts';
import type { UpdateRecord } from '../update/record.ts';

/** A node's rollback from a release that it had committed. */
export interface ProbationRollback {
  nodeId: string;
  updateId: string;
  /** The buildHash that the node rolled back from. */
  release: string;
  /** The time by the node's wall clock. It only identifies the rollback and is never compared as a time. */
  at: string;
}

/** `at` is '' if the update recorded the rollback without knowing the node's timestamp. */
const handledSchema = z.looseObject({ updateId: z.string(), release: z.string(), at: z.string() });

const handledOp = ({ nodeId, updateId, release, at }: ProbationRollback): Op => ({
  put: keys.handledRollback(nodeId),
  value: JSON.stringify({ updateId, release, at }),
});

function isHandled(text: string | undefined, rollback: ProbationRollback): boolean {
  const handled = parseOrNull(text, handledSchema);
  if (handled === null) return false;
  const { updateId, release, at } = handled;
  return updateId === rollback.updateId && release === rollback.release && (at === '' || at === rollback.at);
}

/** Quarantines the release, unless it already is or this rollback was handled. `fence` throws 'stale-epoch'. */
export async function handleProbationRollback(
  store: Store,
  fence: () => Promise<Compare>,
  rollback: ProbationRollback,
  entry: QuarantineEntry,
): Promise<void> {
  for (;;) {
    const fenced = await fence();
    const [handled, present] = await Promise.all([
      store.get(keys.handledRollback(rollback.nodeId)),
      store.get(keys.quarantined(rollback.release)),
    ]);
    if (isHandled(handled?.value, rollback)) return;
    const compares = [
      fenced,
      { key: keys.handledRollback(rollback.nodeId), modRevision: handled?.modRevision ?? 0 },
      { key: keys.quarantined(rollback.release), modRevision: present?.modRevision ?? 0 },
    ];
    const put: Op = { put: keys.quarantined(rollback.release), value: JSON.stringify(entry) };
    if (await store.txn(compares, present === null ? [handledOp(rollback), put] : [handledOp(rollback)])) return;
  }
}

/** Marks the rollback that quarantines an update's target as handled: the node may still report it after a lift. */
export function markHandled({ id, target, tasks }: UpdateRecord, { nodeId }: Failure): Op[] {
  const isRolledBack = tasks.findLast((task) => task.nodeId === nodeId)?.phase === 'rolled-back';
  return isRolledBack ? [handledOp({ nodeId, updateId: id, release: target.buildHash, at: '' })] : [];
}
