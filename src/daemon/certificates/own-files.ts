/** Reads and writes a node's certificate files, including a voter's for etcd. Renewal keeps the keys. */

import { createRequest } from '../../api/ca.ts';
import { isPem, type TlsPaths } from '../../api/pem-files.ts';
import { writeTextAtomic } from '../../base/files.ts';
import { readPemText } from '../../base/user-text.ts';
import type { NodeConfig } from '../../config/node.ts';

/** One value per certificate: a path, a key or a request. */
export type PerCertificate<T> = { node: T; etcd?: T; peer?: T };

type TlsSettings = Pick<NodeConfig, 'tls' | 'etcd'>;

function filesOf({ tls, etcd }: TlsSettings): PerCertificate<TlsPaths> {
  if (etcd === undefined || 'endpoints' in etcd) return { node: tls };
  return {
    node: tls,
    ...(etcd.tls === undefined ? {} : { etcd: etcd.tls }),
    ...(etcd.peerTls === undefined ? {} : { peer: etcd.peerTls }),
  };
}

function mapEach<T, U>({ node, etcd, peer }: PerCertificate<T>, change: (one: T) => U): PerCertificate<U> {
  return {
    node: change(node),
    ...(etcd === undefined ? {} : { etcd: change(etcd) }),
    ...(peer === undefined ? {} : { peer: change(peer) }),
  };
}

/** Returns the private keys in PEM. Throws errno errors. */
export const readKeys = (config: TlsSettings): PerCertificate<string> =>
  mapEach(filesOf(config), ({ key }) => (isPem(key) ? key : readPemText(key)));

/** Creates a certificate request per key. Throws ClusterError 'config' for an unusable key. */
export async function requestsFor(keys: PerCertificate<string>): Promise<PerCertificate<string>> {
  const asked = mapEach(keys, async (key) => (await createRequest(key)).csr);
  const [node, etcd, peer] = await Promise.all([asked.node, asked.etcd, asked.peer]);
  return { node, ...(etcd === undefined ? {} : { etcd }), ...(peer === undefined ? {} : { peer }) };
}

/** Returns a voter's etcd client and peer certificates in PEM. Throws errno errors. */
export function readEtcdCertificates(config: TlsSettings): string[] {
  const { node, etcd = node, peer = etcd } = filesOf(config);
  return [etcd, peer].map(({ cert }) => (isPem(cert) ? cert : readPemText(cert)));
}

/**
 * Replaces each configured certificate atomically. The node's certificate comes last: its expiry triggers the renewal
 * of all, so an interrupted renewal is repeated.
 */
export function writeCertificates(
  config: TlsSettings,
  { node, etcd, peer }: { node: string; etcd?: string | undefined; peer?: string | undefined },
): void {
  const files = filesOf(config);
  const pairs = [
    [files.peer?.cert, peer],
    [files.etcd?.cert, etcd],
    [files.node.cert, node],
  ];
  for (const [file, pem] of pairs) {
    if (file !== undefined && pem !== undefined && !isPem(file)) writeTextAtomic(file, pem, undefined, 0o644);
  }
}

/** The trusted CAs in PEM: for nodes and users, and on a voter for etcd's clients and peers. */
export type Authorities = { nodes: string; etcd?: string | undefined; peers?: string | undefined };

/** Reads the trusted CAs from disk. Throws errno errors. */
export function readAuthorities(config: TlsSettings): Authorities {
  const { node, etcd, peer } = mapEach(filesOf(config), ({ ca }) => (isPem(ca) ? ca : readPemText(ca)));
  return { nodes: node, ...(etcd === undefined ? {} : { etcd }), ...(peer === undefined ? {} : { peers: peer }) };
}

/** Atomically replaces each configured CA file that differs. Returns false if none did. */
export function writeAuthorities(config: TlsSettings, { nodes, etcd, peers }: Authorities): boolean {
  const files = filesOf(config);
  const now = readAuthorities(config);
  const pairs = [
    [files.peer?.ca, peers, now.peers],
    [files.etcd?.ca, etcd, now.etcd],
    [files.node.ca, nodes, now.nodes],
  ] as const;
  const due = pairs.filter(
    ([file, pem, known]) => file !== undefined && pem !== undefined && pem !== known && !isPem(file),
  );
  for (const [file, pem] of due) writeTextAtomic(file ?? '', pem ?? '', undefined, 0o644);
  return due.length > 0;
}
