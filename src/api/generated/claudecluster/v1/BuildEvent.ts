// Original file: proto/claudecluster.proto


export interface BuildEventInput {
  /**
   * The receiver's side of the upload.
   */
  'data'?: (Buffer | Uint8Array | string);
  /**
   * The build's output, with secrets masked.
   */
  'log'?: (Buffer | Uint8Array | string);
  /**
   * BuildResult (src/ports/builds.ts) as JSON, or "null" before an error status. The client then closes its side.
   * With mayRepeat, the JSON string "repeat" asks for the same call again.
   */
  'result'?: (string);
  'event'?: "data"|"log"|"result";
}

export interface BuildEventMessage {
  /**
   * The receiver's side of the upload.
   */
  'data'?: (Buffer);
  /**
   * The build's output, with secrets masked.
   */
  'log'?: (Buffer);
  /**
   * BuildResult (src/ports/builds.ts) as JSON, or "null" before an error status. The client then closes its side.
   * With mayRepeat, the JSON string "repeat" asks for the same call again.
   */
  'result'?: (string);
  'event'?: "data"|"log"|"result";
}
