/**
 * grpc-js reports a connection that breaks during a call as INTERNAL, UNKNOWN or UNAVAILABLE. Only the message
 * distinguishes that from an error returned by the peer.
 */
const pattern = /RST_STREAM|ECONNRESET|EPIPE|ERR_HTTP2|[Cc]onnection|socket hang up/;

export function isBrokenConnectionMessage(text: string): boolean {
  return pattern.test(text);
}
