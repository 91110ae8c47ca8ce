/**
 * The leader raises the cluster's agreed protocol when no update is running and every node speaks a newer one. This is
 * one recorded step (journal/agreed-protocol.ts). Offline nodes count, and so do nodes that never reported a protocol.
 */
import type { Logger } from '../../ports/logger.ts';
import type { Journal } from '../journal/journal.ts';
import type { ObserverDeps } from '../observe.ts';
import { lowestProtocol } from '../update/features.ts';

export interface ProtocolReconcilerDeps extends ObserverDeps {
  journal: Journal;
  logger: Logger;
}

/** Heartbeats between two checks. Nothing waits for the result. */
const everyHeartbeats = 10;

/** Returns the reconciler that the leader calls when no update is running. */
export function createProtocolReconciler(deps: ProtocolReconcilerDeps): { reconcile(): Promise<void> } {
  let lastMs: number | null = null;
  return {
    reconcile: async () => {
      const nowMs = deps.clock.nowMs();
      if (lastMs !== null && nowMs - lastMs < everyHeartbeats * deps.heartbeatMs) return;
      lastMs = nowMs;
      const members = (await deps.membership.getAllNodes()).filter(({ status }) => status !== 'pending_approval');
      const protocol = lowestProtocol(members);
      const { epoch, leader } = await deps.raft.leadership();
      // Only the leader of the latest epoch may act (P6).
      if (leader !== deps.selfNodeId) return;
      if (await deps.journal.agree(protocol, epoch)) {
        deps.logger.info({ protocol, epoch }, 'cluster protocol raised: every node supports it');
      }
    },
  };
}
