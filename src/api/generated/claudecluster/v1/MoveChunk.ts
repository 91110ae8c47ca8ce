// Original file: proto/claudecluster.proto


export interface MoveChunkInput {
  /**
   * The client's first message: {service, sender} as JSON. `sender` is the id of the task.
   */
  'request'?: (string);
  /**
   * The server's first message is empty, and says that the client is admitted.
   */
  'data'?: (Buffer | Uint8Array | string);
  'chunk'?: "request"|"data";
}

export interface MoveChunkMessage {
  /**
   * The client's first message: {service, sender} as JSON. `sender` is the id of the task.
   */
  'request'?: (string);
  /**
   * The server's first message is empty, and says that the client is admitted.
   */
  'data'?: (Buffer);
  'chunk'?: "request"|"data";
}
