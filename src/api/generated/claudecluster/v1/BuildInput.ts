// Original file: proto/claudecluster.proto


export interface BuildInputInput {
  /**
   * The first message: {service, id} as JSON. It may have mayRepeat.
   */
  'request'?: (string);
  /**
   * The upload of the source (src/release/exchange.ts).
   */
  'data'?: (Buffer | Uint8Array | string);
  'input'?: "request"|"data";
}

export interface BuildInputMessage {
  /**
   * The first message: {service, id} as JSON. It may have mayRepeat.
   */
  'request'?: (string);
  /**
   * The upload of the source (src/release/exchange.ts).
   */
  'data'?: (Buffer);
  'input'?: "request"|"data";
}
