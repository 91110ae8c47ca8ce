/** A voter that must restart outside an update acquires the voter hold first (P1, ADR 14). */
import { ClusterError } from '../errors.ts';
import type { NextEtcd } from '../ports/agent.ts';
import type { Clock } from '../ports/clock.ts';
import type { Membership } from '../ports/membership.ts';
import type { Raft, RaftPeer } from '../ports/raft.ts';
import type { Store } from '../ports/store.ts';
import { readByHand, releaseByHand, reserveByHand, type VoterRestart } from './by-hand.ts';
import { describeQuorum, quorumWithout } from './update/quorum.ts';
import { requireEtcdRestarts } from './voters/etcd-versions.ts';

export interface NewStartDeps {
  store: Store;
  raft: Pick<Raft, 'getPeers'>;
  membership: Pick<Membership, 'getAllNodes'>;
  clock: Pick<Clock, 'wallIso'>;
}

/**
 * Checks the quorum and acquires the hold for a restart. The node's next process releases it once it is healthy
 * (own-upkeep.ts). Returns the Raft peers as they were before.
 * @param nextEtcd the etcd that the voter would start with; undefined if it is not known
 * @param acceptGap the operator accepts the downtime of a cluster with one or two voters
 * @throws ClusterError 'quorum-unsafe' or 'unavailable' if the voter may not restart now
 */
export async function holdForNewStart(
  { store, raft, membership, clock }: NewStartDeps,
  nodeId: string,
  kind: VoterRestart,
  { nextEtcd, acceptGap = false }: { nextEtcd: NextEtcd | undefined; acceptGap?: boolean },
): Promise<RaftPeer[]> {
  const [peers, nodes] = await Promise.all([raft.getPeers(), membership.getAllNodes()]);
  const quorum = quorumWithout({ peers, nodes }, nodeId);
  if (!quorum.safe && !(acceptGap && quorum.voters < 3)) {
    throw new ClusterError('quorum-unsafe', `restarting ${nodeId} would leave no quorum`, {
      nodeId,
      seen: describeQuorum(quorum, nodeId),
      next: 'bring the other voters back first; with one or two voters every restart causes downtime, so add a third',
    });
  }
  requireEtcdRestarts(nodeId, nextEtcd, peers);
  await reserveByHand({ store, clock }, nodeId, kind);
  return peers;
}

/** Cancels a restart. After a lost response the node may have the hold, and no next process would release it. */
export async function stayAfterAll(
  store: Pick<Store, 'get' | 'txn'>,
  nodeId: string,
  kind: VoterRestart,
): Promise<void> {
  const held = await readByHand(store);
  if (held?.nodeId === nodeId && held.kind === kind) await releaseByHand(store, nodeId);
}
