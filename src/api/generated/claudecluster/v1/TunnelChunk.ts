// Original file: proto/claudecluster.proto


export interface TunnelChunkInput {
  /**
   * The client's first message: the target node.
   */
  'nodeId'?: (string);
  'data'?: (Buffer | Uint8Array | string);
  'chunk'?: "nodeId"|"data";
}

export interface TunnelChunkMessage {
  /**
   * The client's first message: the target node.
   */
  'nodeId'?: (string);
  'data'?: (Buffer);
  'chunk'?: "nodeId"|"data";
}
