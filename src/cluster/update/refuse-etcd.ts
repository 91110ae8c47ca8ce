/** Checks the etcd versions of the voters (P1). Pure. */
import { canLoseData, dataLossWarning, refuseNextStart } from '../voters/etcd-versions.ts';
import { findNode } from './facts.ts';
import type { Observation } from './observation.ts';
import type { Refusal } from './refusal.ts';
import { refusal } from './refuse-cluster.ts';
import type { UpdatePlan } from './update-plan.ts';

/**
 * Refuses a voter whose etcd would not start correctly after the restart (P1).
 * @param toDo the nodes that will restart
 */
export function refuseEtcdVersions(observation: Observation, toDo: UpdatePlan['order']): Refusal[] {
  return toDo.flatMap(({ nodeId }) => {
    const refused = refuseNextStart(nodeId, findNode(observation, nodeId)?.health?.nextEtcd, observation.peers);
    return refused === null ? [] : [refusal('etcd', nodeId, refused.seen, refused.wanted, refused.next)];
  });
}

/** Returns warnings about etcd versions that can lose data. */
export const noteEtcdVersions = ({ peers }: Pick<Observation, 'peers'>): string[] =>
  peers.flatMap(({ nodeId, version = '' }) => (canLoseData(version) ? [`${nodeId}: ${dataLossWarning(version)}`] : []));
