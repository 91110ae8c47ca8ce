// Original file: proto/claudecluster.proto


export interface HealthCheckRequestInput {
  /**
   * From protocol 4. The document then has the node's instances of services.
   */
  'withServices'?: (boolean);
}

export interface HealthCheckRequestMessage {
  /**
   * From protocol 4. The document then has the node's instances of services.
   */
  'withServices': (boolean);
}
