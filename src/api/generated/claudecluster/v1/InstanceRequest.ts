// Original file: proto/claudecluster.proto


export interface InstanceRequestInput {
  'service'?: (string);
  /**
   * A name in instanceCommands (src/services/messages.ts), and its request as JSON.
   */
  'command'?: (string);
  'json'?: (string);
}

export interface InstanceRequestMessage {
  'service': (string);
  /**
   * A name in instanceCommands (src/services/messages.ts), and its request as JSON.
   */
  'command': (string);
  'json': (string);
}
