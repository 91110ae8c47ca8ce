/** Keeps a former leader from writing (P6). */

import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { Compare, Store } from '../../ports/store.ts';

export interface Fence {
  /**
   * Returns a compare that holds only while `epoch` is the latest epoch (P6).
   * @throws ClusterError 'stale-epoch' if there is a later one, 'unavailable'
   */
  read(epoch: number): Promise<Compare>;
  /**
   * Returns the cached compare, if any. It is safe to reuse: each epoch is written once, so a later leader breaks it.
   */
  known(epoch: number): Compare | null;
}

export function createFence(store: Store, selfNodeId: string): Fence {
  let last: { epoch: number; compare: Compare } | null = null;
  return {
    known: (epoch) => (last?.epoch === epoch ? last.compare : null),
    read: async (epoch) => {
      const kv = await store.get(keys.epoch);
      const seen = kv === null ? 0 : Number(kv.value);
      if (kv !== null && seen === epoch) {
        const compare = { key: keys.epoch, modRevision: kv.modRevision };
        last = { epoch, compare };
        return compare;
      }
      last = null;
      throw new ClusterError(
        'stale-epoch',
        `${selfNodeId} acted in epoch ${epoch}, but the cluster is at epoch ${seen}`,
        {
          nodeId: selfNodeId,
          seen: `epoch ${epoch}`,
          wanted: `epoch ${seen}`,
          next: 'no action required: the current leader continues',
        },
      );
    },
  };
}
