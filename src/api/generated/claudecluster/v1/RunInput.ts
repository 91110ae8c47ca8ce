// Original file: proto/claudecluster.proto


/**
 * The JSON fields have their types in src/services/one-off-protocol.ts.
 */
export interface RunInputInput {
  /**
   * The first message: OneOffRequest as JSON.
   */
  'request'?: (string);
  'stdin'?: (Buffer | Uint8Array | string);
  /**
   * Closes the command's standard input. The end of the call does not.
   */
  'endOfInput'?: (boolean);
  /**
   * WindowSize as JSON.
   */
  'resize'?: (string);
  'input'?: "request"|"stdin"|"endOfInput"|"resize";
}

/**
 * The JSON fields have their types in src/services/one-off-protocol.ts.
 */
export interface RunInputMessage {
  /**
   * The first message: OneOffRequest as JSON.
   */
  'request'?: (string);
  'stdin'?: (Buffer);
  /**
   * Closes the command's standard input. The end of the call does not.
   */
  'endOfInput'?: (boolean);
  /**
   * WindowSize as JSON.
   */
  'resize'?: (string);
  'input'?: "request"|"stdin"|"endOfInput"|"resize";
}
