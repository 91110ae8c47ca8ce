/** A voter's right to certify, as files on its disk. */
import { createCa, crossSignCa } from '../../src/grpc/ca.ts';
import { writeIssuingKeys, writeTrust } from '../../src/grpc/trust.ts';

/** @param data data/ of that voter, whose cluster is called c from now on */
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
