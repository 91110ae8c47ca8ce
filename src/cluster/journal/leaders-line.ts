/** The leader's write queue. It batches changes into one transaction and applies them in order. */
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Change } from '../update/change.ts';
import { isEnded, type UpdateRecord } from '../update/record.ts';
import type { Fence } from './fence.ts';
import { type WriteDeps, writeChange } from './journal-write.ts';
import { createLine, type Served } from './line.ts';
import type { Current, RunningRecord } from './running-record.ts';

/** Maximum number of changes in a batch. Their tasks and events stay well below the limit of a transaction. */
const mostAtOnce = 30;

export interface Wish {
  id: string;
  epoch: number;
  change(record: UpdateRecord): Change;
}

interface Applied {
  change: Change;
  taken: ({ thrown: unknown } | null)[];
}

/**
 * Returns a function that queues a change and resolves with the written record. It throws like `Journal.change`.
 * The queue uses the cached record and fence. If either is stale, the transaction fails and both are read again.
 */
export function createLeadersLine(
  deps: WriteDeps,
  running: RunningRecord,
  fence: Fence,
): (wish: Wish) => Promise<UpdateRecord> {
  const fresh = async (id: string, epoch: number): Promise<Current> => {
    await fence.read(epoch);
    const current = await running.read();
    // If the update is gone, a later leader may have ended it. Report that as a stale epoch.
    if (current?.record.id !== id) await fence.read(epoch);
    return mustRun(current, id);
  };

  const serve = async ({ id, epoch }: Wish, these: Wish[]): Promise<Served<UpdateRecord>> => {
    const known = running.known();
    let before = known?.record.id === id && fence.known(epoch) !== null ? known : await fresh(id, epoch);
    for (let again = false; ; again = true) {
      const { change, taken } = applyAll(before.record, these);
      // A change may throw because a later leader has advanced the record. That is not an internal error (P6).
      const faulty = taken.some((one) => one !== null);
      if (faulty && !again) {
        before = await fresh(id, epoch);
        continue;
      }
      if (faulty) await fence.read(epoch);
      if (taken.every((one) => one !== null)) return { taken };
      const fenced = fence.known(epoch) ?? (await fence.read(epoch));
      const written = await writeChange(deps, before, change, [fenced]).catch((thrown: unknown) => {
        running.note(null); // The write may or may not have been applied.
        throw thrown;
      });
      running.note(written);
      if (written !== null) return { taken: taken.map((one) => one ?? { result: written.record }) };
      before = await fresh(id, epoch);
    }
  };

  return createLine((wishes) => {
    const [first] = wishes as [Wish];
    const same = wishes.findIndex((one) => one.id !== first.id || one.epoch !== first.epoch);
    const these = wishes.slice(0, same < 0 ? mostAtOnce : Math.min(same, mostAtOnce));
    // An error fails only this batch. Queued changes of another update or epoch are not affected.
    return serve(first, these).catch((thrown: unknown) => ({ taken: these.map(() => ({ thrown })) }));
  });
}

/** Applies changes in order, skipping those that throw. A quarantine or the end of the update closes the batch. */
function applyAll(from: UpdateRecord, wishes: Wish[]): Applied {
  let all: Change = { record: from, events: [], quarantine: null };
  const taken: Applied['taken'] = [];
  for (const wish of wishes) {
    try {
      const { record, events, quarantine } = wish.change(all.record);
      all = { record, events: [...all.events, ...events], quarantine };
      taken.push(null);
    } catch (thrown) {
      taken.push({ thrown: asClusterError(thrown) });
    }
    if (all.quarantine !== null || isEnded(all.record)) break;
  }
  return { change: all, taken };
}

export function mustRun(current: Current | null, id: string): Current {
  if (current !== null && current.record.id === id) return current;
  throw new ClusterError('not-found', `update ${id} is not running`, { next: `\`claudecluster updates show ${id}\`` });
}
