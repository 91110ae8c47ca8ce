/** Writes the files that a voter needs to issue certificates. */
import { createCa, crossSignCa } from '../../src/api/ca.ts';
import { writeIssuingKeys, writeTrust } from '../../src/api/trust.ts';

/** @param data the voter's data directory; the cluster id is `c` */
export async function letIssue(data: string): Promise<void> {
  const [root, nodes, etcd, peers] = await Promise.all([createCa('c'), createCa('c'), createCa('c'), createCa('c')]);
  const certified = await Promise.all([nodes, etcd, peers].map((ca) => crossSignCa(root, ca)));
  const [forNodes = '', forEtcd = '', forPeers = ''] = certified;
  writeTrust(data, {
    clusterId: 'c',
    root: root.certPem,
    authorities: { nodes: nodes.certPem, etcd: etcd.certPem, peers: peers.certPem },
    certified: { nodes: forNodes, etcd: forEtcd, peers: forPeers },
  });
  writeIssuingKeys(data, { nodes: nodes.keyPem, etcd: etcd.keyPem, peers: peers.keyPem });
}
