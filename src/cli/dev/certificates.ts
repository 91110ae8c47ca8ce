/** The disposable certificate authority of a local cluster, so that P9 also holds in development. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { nodePaths } from '../../base/paths.ts';
import { type Ca, certifyCa, createCa, issueCert } from '../../grpc/ca.ts';
import { hasTrust, writeIssuingKeys, writeTrust } from '../../grpc/issuing.ts';
import { loadCa, writeCa, writeIdentity } from '../../grpc/pem-files.ts';
import { type DevCluster, devPaths } from './layout.ts';

/** Longer than any development cluster lives. */
const longDays = 3_650;
const dayMs = 86_400_000;

/**
 * Writes the CA to DIR/ca, etcd's CA to DIR/ca/etcd, the operator's certificate to DIR/tls, and each node's certificate
 * to its data/tls. Only voters get an etcd certificate and the issuing keys. Keys have mode 0600.
 */
export async function issueCertificates(cluster: DevCluster, dir: string): Promise<void> {
  const paths = devPaths(dir);
  const ca = await createCa(cluster.clusterId);
  await writeCa(paths.ca, ca);
  const etcdCa = await createCa(cluster.clusterId);
  await writeCa(join(paths.ca, 'etcd'), etcdCa);
  const operator = await issueCert(ca, { role: 'operator', name: 'operator', days: longDays });
  await writeIdentity(paths.tls, ca.certPem, operator);
  const letIssue = await issuingOf(ca, etcdCa);
  const days = cluster.certificateLifeMs === undefined ? longDays : cluster.certificateLifeMs / dayMs;
  for (const { nodeId, base, etcd } of cluster.nodes) {
    const { data } = nodePaths(base);
    const issued = await issueCert(ca, { role: 'node', name: nodeId, days });
    await writeIdentity(join(data, 'tls'), ca.certPem, issued);
    if (etcd === null) continue;
    const forEtcd = await issueCert(etcdCa, { role: 'node', name: nodeId, days });
    await writeIdentity(join(data, 'tls', 'etcd'), etcdCa.certPem, forEtcd);
    letIssue(data);
  }
}

/**
 * Adds the issuing keys to a cluster that 0.1.0 created. Voters need them to admit nodes, renew certificates and rotate
 * CAs.
 */
export async function completeCertificates(cluster: DevCluster, dir: string): Promise<void> {
  const voters = cluster.nodes.filter(({ etcd }) => etcd !== null).map(({ base }) => nodePaths(base).data);
  const { ca } = devPaths(dir);
  if (voters.some(hasTrust) || !existsSync(join(ca, 'etcd'))) return;
  const letIssue = await issuingOf(await loadCa(ca), await loadCa(join(ca, 'etcd')));
  for (const data of voters) letIssue(data);
}

/** As on installed hosts, except that etcd uses one CA for peers and clients, and the root key is discarded. */
async function issuingOf(ca: Ca, etcdCa: Ca): Promise<(data: string) => void> {
  const root = await createCa(ca.clusterId);
  const [nodes, etcd] = await Promise.all([certifyCa(root, ca), certifyCa(root, etcdCa)]);
  const authorities = { nodes: ca.certPem, etcd: etcdCa.certPem, peers: etcdCa.certPem };
  const trust = { clusterId: ca.clusterId, root: root.certPem, authorities, certified: { nodes, etcd, peers: etcd } };
  return (data) => {
    writeTrust(data, trust);
    writeIssuingKeys(data, { nodes: ca.keyPem, etcd: etcdCa.keyPem, peers: etcdCa.keyPem });
  };
}
