/** The leadership goes to another node, in one transaction with the epoch that follows ours. */
import { parseAs } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import { asClusterError } from '../../errors.ts';
import { nodeRecordSchema } from '../../members/records.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Op, Store } from '../../ports/store.ts';
import { change, leaderValue, readLeader, take } from './leader-keys.ts';
import type { Standing, Term } from './standing.ts';

export interface HandOverDeps {
  store: Store;
  logger: Logger;
  nodeId: string;
  state: Standing;
  /** Triggers an immediate read of the leader key. */
  readAgain(): void;
}

/** Passes the leadership to another node and raises the epoch, in one transaction. Returns false if nothing changed. */
export async function handOver(deps: HandOverDeps, toNodeId: string): Promise<boolean> {
  const { store, logger, nodeId, state } = deps;
  const held = state.term();
  if (!held || !state.isLeader() || toNodeId === nodeId) return false;
  const target = await store.get(keys.node(toNodeId));
  const record = target && parseAs(target.value, nodeRecordSchema);
  if (!record || 'problem' in record || record.value.status !== 'active') return false;
  // The record must name the lease that it is stored on.
  if (record.value.leaseId !== target.leaseId) return false;
  const seen = await readLeader(store);
  if (seen.leaderKv?.modRevision !== held.modRevision) {
    state.note(seen);
    return false;
  }
  // Stop acting as the leader first: a lost response must not leave two nodes that act as leaders (P6).
  state.drop();
  const epoch = held.epoch + 1;
  try {
    const done = await store.txn(change(seen), take(toNodeId, epoch, record.value.leaseId));
    state.note(await readLeader(store));
    return done > 0;
  } catch (thrown) {
    const error = asClusterError(thrown);
    logger.warn(
      { nodeId, toNodeId, error: error.message, ...error.detail },
      'no response to the leadership handover, checking its result',
    );
    return settle(deps, held, toNodeId, epoch);
  }
}

/**
 * An unanswered transaction may still be applied. Rewriting our key either prevents that, or shows that it was applied.
 */
async function settle(deps: HandOverDeps, held: Term, toNodeId: string, epoch: number): Promise<boolean> {
  const { store, nodeId, state } = deps;
  const mine: Op[] = [{ put: keys.leader, value: leaderValue(nodeId, held.epoch), leaseId: held.lease.id }];
  await store.txn([{ key: keys.leader, modRevision: held.modRevision }], mine).catch(() => undefined);
  try {
    const seen = await readLeader(store);
    state.note(seen);
    return seen.leader?.node === toNodeId && seen.leader.epoch === epoch;
  } catch {
    deps.readAgain(); // As soon as it can be read.
    return false;
  }
}
