/** The part of a cluster's status that a client needs to upload a release and to collect logs. */
import type { ClusterStatus, NodeStatusView } from '../cluster/control/status.ts';

export interface Endpoints {
  /** A nodeId, or null if there is no leader. */
  leader: string | null;
  nodes: Pick<NodeStatusView, 'nodeId' | 'address' | 'status'>[];
}

export function endpointsOf({ cluster, nodes }: Pick<ClusterStatus, 'cluster' | 'nodes'>): Endpoints {
  return { leader: cluster.leader, nodes: nodes.map(({ nodeId, address, status }) => ({ nodeId, address, status })) };
}
