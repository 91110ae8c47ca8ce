// Original file: proto/claudecluster.proto


export interface HealthCheckRequestInput {
  /**
   * The document then has the node's instances of services.
   */
  'withServices'?: (boolean);
}

export interface HealthCheckRequestMessage {
  /**
   * The document then has the node's instances of services.
   */
  'withServices': (boolean);
}
