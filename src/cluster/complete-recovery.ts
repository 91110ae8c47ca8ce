/**
 * Completes the recovery of a cluster (design/membership.md): removes the former cluster's state from the store before
 * a leader is elected. Every voter also records on disk which generation of the cluster (`founding`) it belongs to.
 */
import { parseOrNull } from '../base/parse-as.ts';
import { keys } from '../base/store-keys.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import type { Logger } from '../ports/logger.ts';
import type { Store } from '../ports/store.ts';
import type { Journal } from './journal/journal.ts';
import { readLeader } from './leadership/leader-state.ts';
import {
  firstGeneration,
  isGeneration,
  isLaterGeneration,
  readGeneration,
  saveGeneration,
} from './members/generation.ts';
import { storedClusterSchema } from './members/records.ts';
import { finish } from './update/change.ts';

export interface CompleteRecoveryDeps {
  store: Store;
  journal: Pick<Journal, 'current' | 'request'>;
  /** data/ of this node. */
  data: string;
  nodeId: string;
  logger: Logger;
}

/** A generation's epochs start at a million times its number, which no former leader ever reaches (P6). */
const epochsPerGeneration = 1_000_000;

export const generationOfEpoch = (epoch: number): number => Math.floor(epoch / epochsPerGeneration);

/**
 * Makes disk and store agree on the generation. The disk is ahead only after `claudecluster recover` created this store
 * from the former one's data. After a crash, the next start repeats the work. Throws ClusterError 'unavailable'.
 */
export async function completeRecovery(deps: CompleteRecoveryDeps): Promise<void> {
  const { store, data, nodeId, logger } = deps;
  for (;;) {
    const kv = await store.get(keys.cluster);
    const cluster = parseOrNull(kv?.value, storedClusterSchema);
    if (kv === null || cluster === null) throw new ClusterError('unavailable', 'the store has no valid cluster id');
    const storedGeneration = isGeneration(cluster.founding) ? cluster.founding : firstGeneration;
    const own = readGeneration(data);
    if (own === null || !isLaterGeneration(own, storedGeneration)) return saveGeneration(data, storedGeneration);
    await endUpdate(deps);
    const epoch = Math.max((await readLeader(store)).epoch, Number.parseInt(own, 10) * epochsPerGeneration);
    const value = JSON.stringify({ ...cluster, founding: own });
    const done = await store.txn(
      [{ key: keys.cluster, modRevision: kv.modRevision }],
      [
        { put: keys.cluster, value },
        { put: keys.epoch, value: String(epoch) },
        { remove: keys.leader },
        { remove: keys.voterHold },
        // The recovered cluster has its own CAs, and a rebuilt host has a new audit log and a new key for secrets.
        { remove: keys.cas },
        { remove: keys.audit(nodeId) },
        { remove: keys.hostKey(nodeId) },
        { removeAll: keys.nodes },
        { removeAll: keys.tokens },
        { removeAll: keys.endedTokens },
      ],
    );
    if (done > 0) logger.warn({ founding: own, epoch }, 'cluster recovered');
  }
}

/** Ends the former cluster's update. It cannot continue without the other voters, and it would block joins. */
async function endUpdate({ journal, logger }: CompleteRecoveryDeps): Promise<void> {
  try {
    const running = await journal.current();
    if (running === null) return;
    const requiredAction = running.reboot
      ? 'the cluster was recovered during this reboot: check `claudecluster status`'
      : "the cluster was recovered during this update: check each node's release with `claudecluster status`, then update again";
    await journal.request(running.id, (record) => finish(record, 'failed', requiredAction));
  } catch (thrown) {
    const error = asClusterError(thrown);
    if (error.code === 'unavailable') throw error;
    logger.warn({ err: error.toJSON() }, 'cannot end the update that was running before the recovery');
  }
}
