/** Mutual TLS for clients and servers: loads certificates and checks a peer's identity. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { PeerCertificate, Server } from 'node:tls';
import type { ChannelCredentials } from '@grpc/grpc-js';
import { readTextOrNull } from '../base/files.ts';
import { type BeforeHandshake, type LivePem, liveCredentials, secureContextOf } from '../base/live-tls.ts';
import { encodingOf, findPasteArtifact, readPemText } from '../base/user-text.ts';
import { ClusterError } from '../errors.ts';
import { type Identity, identityOfAltName, identityOfPem } from './identity.ts';
import { isPem } from './pem-files.ts';

/**
 * PEM certificates and their identity. They are read for each new connection, so a renewal updates this object in
 * place.
 */
export interface Tls extends LivePem {
  identity: Identity;
}

function readPem(file: string, what: string): Buffer {
  if (isPem(file)) return Buffer.from(file);
  let text: string;
  try {
    text = readPemText(file);
  } catch (cause) {
    throw new ClusterError(
      'config',
      `cannot read ${what} ${file}`,
      { seen: cause instanceof Error ? cause.message : String(cause), next: 'check `tls` in the configuration' },
      cause,
    );
  }
  if (text.includes('-----BEGIN ')) return Buffer.from(text);
  const seen = findPasteArtifact(text) ?? 'no line begins with -----BEGIN';
  throw new ClusterError('config', `${what} is not PEM: ${file}`, { seen, next: 'copy the whole file again' });
}

/** Builds a Tls from PEM texts. Throws ClusterError 'config' if they do not match or name no role. */
export function tlsFromPem(
  pem: { ca: string | Buffer; cert: string | Buffer; key: string | Buffer },
  where = 'tls',
): Tls {
  const tls = {
    ca: Buffer.from(pem.ca),
    cert: Buffer.from(pem.cert),
    key: Buffer.from(pem.key),
    identity: identityOfPem(pem.cert, where),
  };
  // Report a mismatch now, while the file is known, instead of at the first connection.
  try {
    secureContextOf(tls);
  } catch (cause) {
    throw new ClusterError(
      'config',
      'certificate, key and CA cannot be used together',
      { seen: cause instanceof Error ? cause.message : String(cause) },
      cause,
    );
  }
  return tls;
}

interface PemPaths {
  ca: string;
  cert: string;
  key: string;
}

/** Loads PEM files without requiring a role, for etcd. Throws ClusterError 'config'. */
export function loadPems(paths: PemPaths): Omit<Tls, 'identity'> {
  const pem = readPems(paths);
  for (const file of pathsOnly(paths)) {
    if (/^-----BEGIN /m.test(readFileSync(file, 'latin1'))) continue;
    const next = 'save it as UTF-8 without a byte-order mark, and without spaces before its lines';
    throw new ClusterError('config', `etcd cannot read ${file}`, { seen: encodingOf(readFileSync(file)), next });
  }
  try {
    secureContextOf(pem);
    return pem;
  } catch (cause) {
    const seen = (cause as Error).message;
    throw new ClusterError('config', `${paths.cert} and its key and CA cannot be used together`, { seen }, cause);
  }
}

/** Returns the entries that are paths rather than inline PEM. */
const pathsOnly = ({ ca, cert, key }: PemPaths): string[] => [ca, cert, key].filter((path) => !isPem(path));

function readPems(paths: PemPaths): Omit<Tls, 'identity'> {
  const [ca, cert] = [readPem(paths.ca, "the CA's certificate"), readPem(paths.cert, 'the certificate')];
  return { ca, cert, key: renewedKey(paths.key, cert) ?? readPem(paths.key, 'the key') };
}

/** Returns the path that holds a new key until its certificate is installed. */
export const nextKey = (file: string): string => `${file}.next`;

/** Returns the key of an interrupted renewal; null if the renewal finished or has not replaced the certificate yet. */
function renewedKey(file: string, cert: Buffer): Buffer | null {
  const next = isPem(file) ? null : readTextOrNull(nextKey(file));
  if (next === null || !new X509Certificate(cert).checkPrivateKey(createPrivateKey(next))) return null;
  return Buffer.from(next);
}

/** Reads the three PEM files. Throws ClusterError 'config'. */
export function loadTls(paths: PemPaths): Tls {
  const pem = readPems(paths);
  return tlsFromPem(pem, isPem(paths.cert) ? 'the certificate in the configuration' : paths.cert);
}

/**
 * Returns an error unless the server's certificate belongs to an expected node of this cluster. This replaces the
 * hostname check: the certificate identifies a node, regardless of its address.
 * @param nodes the nodeIds that may answer; undefined accepts any node
 */
export function checkNodeIdentity(
  clusterId: string,
  subjectAltName: string | undefined,
  nodes?: readonly string[],
): Error | undefined {
  const peer = identityOfAltName(subjectAltName);
  if (peer === null) return new Error("the server's certificate names no role in a cluster");
  if (peer.clusterId !== clusterId)
    return new Error(`the server belongs to cluster ${peer.clusterId}, not to ${clusterId}`);
  if (peer.role !== 'node')
    return new Error(`the server's certificate is for ${peer.role} ${peer.name}, not for a node`);
  if (nodes !== undefined && !nodes.includes(peer.name))
    return new Error(`the server is ${peer.name}, not ${nodes.join(' or ')}`);
  return undefined;
}

/** Creates client credentials. @param nodes as in checkNodeIdentity */
export function channelCredentials(tls: Tls, nodes?: readonly string[], before?: BeforeHandshake): ChannelCredentials {
  const { clusterId } = tls.identity;
  const checkServerIdentity = (_host: string, certificate: PeerCertificate): Error | undefined =>
    checkNodeIdentity(clusterId, certificate.subjectaltname, nodes);
  return liveCredentials(tls, { checkServerIdentity }, before);
}

/** Makes a running server use the current contents of `tls` for each new connection. */
export function serveRenewedCertificates(server: Server, tls: Tls): void {
  let shown = { ca: tls.ca, cert: tls.cert };
  // Before the server's own listener, which begins the handshake.
  server.prependListener('connection', () => {
    const { ca, cert, key } = tls;
    if (cert === shown.cert && ca === shown.ca) return;
    server.setSecureContext({ ca, cert, key });
    shown = { ca, cert };
  });
}
