/**
 * Puts nodes back into service that an update left drained. This happens if the node, its disk or its network was
 * unavailable when the update tried to end the drain. Such a node would otherwise never accept a task again.
 */
import { asClusterError } from '../../errors.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Journal } from '../journal/journal.ts';
import type { ObserverDeps } from '../observe.ts';

export interface DrainReconcilerDeps extends ObserverDeps {
  journal: Journal;
  logger: Logger;
}

/** Returns the reconciler that the leader calls when no update is running. It runs at most once in two heartbeats. */
export function createDrainReconciler(deps: DrainReconcilerDeps): { reconcile(): Promise<void> } {
  let lastMs: number | null = null;
  return {
    reconcile: async () => {
      const nowMs = deps.clock.nowMs();
      if (lastMs !== null && nowMs - lastMs < 2 * deps.heartbeatMs) return;
      lastMs = nowMs;
      const drained = (await deps.membership.getAllNodes('poll')).filter((node) => node.status === 'draining');
      // Read after the nodes, so that an update that has just drained one of them is seen.
      if (drained.length === 0 || (await deps.journal.current()) !== null) return;
      const { epoch, leader } = await deps.raft.leadership();
      // Only the leader of the latest epoch may act (P6).
      if (leader !== deps.selfNodeId) return;
      for (const node of drained) {
        try {
          await deps.clientPool.getConnection(node.address, node.nodeId).drain(false, '', epoch);
          deps.logger.info({ nodeId: node.nodeId, epoch }, 'drained node is back in service: no update is running');
        } catch (thrown) {
          const error = asClusterError(thrown);
          // Only the leader of the latest epoch may act (P6).
          if (error.code === 'stale-epoch') throw error;
          deps.logger.debug({ nodeId: node.nodeId, error: error.message }, 'still draining');
        }
      }
    },
  };
}
