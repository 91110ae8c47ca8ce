/**
 * grpc-js reports a connection that breaks during a call as INTERNAL, UNKNOWN or UNAVAILABLE. Only the message
 * distinguishes that from an error returned by the peer.
 */
const words = /RST_STREAM|ECONNRESET|EPIPE|ERR_HTTP2|[Cc]onnection|socket hang up/;

export function saysBrokenConnection(text: string): boolean {
  return words.test(text);
}
