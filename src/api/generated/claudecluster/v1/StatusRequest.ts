// Original file: proto/claudecluster.proto


export interface StatusRequestInput {
  /**
   * GetStatus may then return only cluster.leader, and nodeId, address and status of each node. It polls no node.
   */
  'endpointsOnly'?: (boolean);
}

export interface StatusRequestMessage {
  /**
   * GetStatus may then return only cluster.leader, and nodeId, address and status of each node. It polls no node.
   */
  'endpointsOnly': (boolean);
}
