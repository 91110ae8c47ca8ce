/** Issues the certificates of a node for its addresses, when it joins, moves or renews them. */
import { isIP } from 'node:net';
import { issueCert } from '../../api/ca.ts';
import { readIssuingCas } from '../../api/trust.ts';
import { hostAndPort } from '../../base/address.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Store } from '../../ports/store.ts';

export const dayMs = 86_400_000;

/** What a voter needs to issue certificates and to record them. */
export interface IssuerDeps {
  store: Store;
  clock: Clock;
  logger: Logger;
  /** data/ of this voter. */
  data: string;
}

export interface NodeCertificateRequest {
  nodeId: string;
  /** host:port each. */
  addresses: string[];
  /** Certificate requests in PEM. Only voters have those for etcd. */
  requests: { node: string; etcd?: string | undefined; peer?: string | undefined };
  /** Lifetime of the certificates. */
  lifeMs: number;
  /** Default: the machine's time. */
  now?: Date | undefined;
}

export type NodeCertificates = { node: string; etcd?: string; peer?: string };

/**
 * Returns PEM certificates, issued with the CAs in this voter's `data` directory.
 * Throws ClusterError 'usage' for an invalid request, 'config' if this node cannot issue certificates.
 */
export async function issueNodeCertificates(
  data: string,
  { nodeId, addresses, requests, lifeMs, now }: NodeCertificateRequest,
): Promise<NodeCertificates> {
  const cas = readIssuingCas(data);
  const hosts = [...new Set(addresses.map((one) => hostAndPort(one).host))];
  const ips = hosts.filter((host) => isIP(host) !== 0);
  const named = { name: nodeId, days: lifeMs / dayMs, ips, dns: hosts.filter((one) => !ips.includes(one)) };
  const issue = async (issuer: keyof typeof cas, csr: string): Promise<string> =>
    (await issueCert(cas[issuer], { ...named, role: 'node', csr, now })).certPem;
  return {
    node: await issue('nodes', requests.node),
    ...(requests.etcd === undefined ? {} : { etcd: await issue('etcd', requests.etcd) }),
    ...(requests.peer === undefined ? {} : { peer: await issue('peers', requests.peer) }),
  };
}
