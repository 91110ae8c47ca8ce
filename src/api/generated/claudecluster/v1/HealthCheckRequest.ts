// Original file: proto/claudecluster.proto


export interface HealthCheckRequestInput {
  /**
   * The document then has the node's instances of services.
   */
  'withServices'?: (boolean);
  /**
   * The reply then has only a document with `nodeId` and `release`, and the node checks nothing.
   */
  'releaseOnly'?: (boolean);
}

export interface HealthCheckRequestMessage {
  /**
   * The document then has the node's instances of services.
   */
  'withServices': (boolean);
  /**
   * The reply then has only a document with `nodeId` and `release`, and the node checks nothing.
   */
  'releaseOnly': (boolean);
}
