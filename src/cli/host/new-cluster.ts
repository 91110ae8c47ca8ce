/**
 * Creates a single-voter cluster with its certificates and an offline root CA, for `claudecluster init` and `recover`.
 */
import { createPrivateKey, randomInt } from 'node:crypto';
import { isIP } from 'node:net';
import { type Ca, createCa, crossSignCa, issueCert } from '../../api/ca.ts';
import { type Issuer, type IssuingKeys, issuers, type Trust } from '../../api/trust.ts';
import { hostAndPort } from '../../base/address.ts';
import { rootAt } from '../../cluster/members/revocations.ts';
import type { NodeAddresses } from './host-check.ts';
import type { KeyPair, NodeFiles } from './node-files.ts';

export interface NewCluster {
  files: NodeFiles;
  /** The root CA's private key as PEM, encrypted with the recovery key. */
  sealedRoot: string;
  /** Must be stored safely, outside the cluster's hosts. */
  recoveryKey: string;
}

const dayMs = 86_400_000;
/** Default lifetime of node certificates. Nodes renew them automatically. */
const nodeLifeMs = 30 * dayMs;
/** Lifetime of root's operator certificate, which is not renewed automatically. */
const operatorDays = 3_650;

export interface NewClusterOptions {
  /** Lifetime of the node's certificates. Default: 30 days. */
  lifeMs?: number | undefined;
  /** An existing CA for nodes and users, whose certificates must stay valid. Default: a new CA. */
  known?: Ca;
}

/** The CAs of a cluster, and the secrets to store outside its hosts. */
export interface Authorities extends Pick<NewCluster, 'sealedRoot' | 'recoveryKey'> {
  trust: Trust;
  cas: Record<Issuer, Ca>;
}

/** Creates a root CA and an issuing CA for each purpose. Writes nothing. @param known as in `NewClusterOptions` */
export async function createAuthorities(clusterId: string, known?: Ca): Promise<Authorities> {
  const root = await createCa(clusterId);
  const made = await Promise.all(
    issuers.map(async (issuer) => [issuer, (issuer === 'nodes' && known) || (await createCa(clusterId))] as const),
  );
  const cas = Object.fromEntries(made) as Record<Issuer, Ca>;
  const certified = await Promise.all(
    issuers.map(async (issuer) => [issuer, await crossSignCa(root, cas[issuer])] as const),
  );
  const recoveryKey = newRecoveryKey();
  const sealedRoot = createPrivateKey(root.keyPem).export({
    type: 'pkcs8',
    format: 'pem',
    cipher: 'aes-256-cbc',
    passphrase: recoveryKey,
  });
  const trust: Trust = {
    clusterId,
    root: root.certPem,
    authorities: { nodes: cas.nodes.certPem, etcd: cas.etcd.certPem, peers: cas.peers.certPem },
    certified: Object.fromEntries(certified) as Trust['certified'],
  };
  return { trust, cas, sealedRoot: String(sealedRoot), recoveryKey };
}

/** Returns the keys with which voters issue certificates. */
export const issuingKeysOf = ({ cas }: Authorities): IssuingKeys => ({
  nodes: cas.nodes.keyPem,
  etcd: cas.etcd.keyPem,
  peers: cas.peers.keyPem,
});

/** Creates all keys and certificates in memory. Writes nothing. */
export async function createClusterFiles(
  clusterId: string,
  addresses: NodeAddresses,
  { lifeMs = nodeLifeMs, known }: NewClusterOptions = {},
): Promise<NewCluster> {
  const authorities = await createAuthorities(clusterId, known);
  const { trust, cas, sealedRoot, recoveryKey } = authorities;
  const { nodeId, node, etcdPeer } = addresses;
  const { host } = hostAndPort(node);
  const named = { name: nodeId, days: lifeMs / dayMs, ...(isIP(host) === 0 ? { dns: [host] } : { ips: [host] }) };
  const forNode = (ca: Ca): Promise<KeyPair> => issueCert(ca, { ...named, role: 'node' });
  const [own, etcd, peer] = await Promise.all([forNode(cas.nodes), forNode(cas.etcd), forNode(cas.peers)]);
  const operator = await issueCert(cas.nodes, { role: 'operator', name: rootAt(nodeId), days: operatorDays });
  const files: NodeFiles = {
    role: 'voter',
    addresses,
    trust,
    node: own,
    operator,
    voters: [node],
    voterIds: [nodeId],
    voter: {
      etcd,
      peer,
      others: [],
      issuing: issuingKeysOf(authorities),
      bootstrap: { clusterId, kind: 'new', initialCluster: [{ name: nodeId, peer: etcdPeer }], nodes: [nodeId] },
    },
  };
  return { files, sealedRoot, recoveryKey };
}

/** Returns 160 random bits in groups that are easy to read aloud, without 0, O, 1 and I. */
function newRecoveryKey(): string {
  const letters = 'ABCDEFGHJKLMNPQRSTUVWXYZ23456789';
  const group = (): string => Array.from({ length: 4 }, () => letters[randomInt(letters.length)]).join('');
  return Array.from({ length: 8 }, group).join('-');
}
