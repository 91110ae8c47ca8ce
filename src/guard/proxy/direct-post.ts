/**
 * The way of a POST, or of another request that must not be repeated, to a healthy instance without the hop.
 *
 * If the application closes a connection without a response, HAProxy either answers 502, or closes the client's
 * connection too, after which the client repeats its request. Version 3.0 answers 502 if the application's connection
 * was new, whereas 2.6.12 does so only if the client's was. So each of these requests gets a new connection.
 */
import { isRepeatable } from './sections.ts';

/**
 * test/cluster/proxy-posts.test.ts proves these versions. HAProxy evaluates the condition whenever it loads the file, so
 * the file stays right when apt replaces HAProxy.
 */
const ifProven = (lines: string[], otherwise: string[] = []): string[] => [
  ...['.if version_atleast(3.0) && version_before(3.1)', ...lines],
  ...['.else', ...otherwise, '.endif'],
];

export const isDirectPost = '{ var(txn.connection) -m found }';

/**
 * Completes the line of an instance's server. A request takes only a pooled connection of its own name, and other
 * requests have no name. HAProxy 3.0 ignores this option in `default-server`.
 */
export const withNamedConnections = (server: string): string[] =>
  ifProven([`${server} pool-conn-name var(txn.connection)`], [server]);

/** An application that refuses an upload would close this connection in its midst, and not read it to its end. */
const isUpload = '{ var(txn.body_bytes) -m int gt 65536 } || { req.fhdr(transfer-encoding) -m found }';
const isUpgrade = '{ req.fhdr(upgrade) -m found }';

/**
 * For `public`, while txn.backend can only be an instance of this host. Decides `isDirectPost`.
 * @param needsHop a further condition under which a request keeps the hop
 */
export const findDirectPost = (needsHop: string): string[] =>
  ifProven([
    `http-request set-var(req.once) bool(1) unless ${isRepeatable} || ${isUpload} || ${isUpgrade}`,
    `http-request set-var(txn.connection) uuid unless !{ var(req.once) -m found } || !{ var(txn.backend) -m found } || { stopping } || ${needsHop}`,
    `http-request disable-l7-retry if ${isDirectPost}`,
    // Otherwise the connection would stay in the pool, and displace one that a GET can use.
    `http-request set-header connection close if ${isDirectPost}`,
  ]);
