/** The part of a cluster's status that a client needs to upload a release and to collect logs. */
import type { NodeStatusView } from './status.ts';

export interface Endpoints {
  /** A nodeId, or null if there is no leader. */
  leader: string | null;
  nodes: Pick<NodeStatusView, 'nodeId' | 'address' | 'role' | 'status'>[];
}

/** The same, in the shape of a status. */
export interface StatusEndpoints {
  cluster: Pick<Endpoints, 'leader'>;
  nodes: Endpoints['nodes'];
}

export function endpointsOf({ cluster, nodes }: StatusEndpoints): Endpoints {
  return {
    leader: cluster.leader,
    nodes: nodes.map(({ nodeId, address, role, status }) => ({ nodeId, address, role, status })),
  };
}
