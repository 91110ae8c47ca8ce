import { beforeAll, describe, expect, it } from 'vitest';
import { type Ca, createCa, createRequest, crossSignCa, issueCert } from './ca.ts';
import { checkTrust, findIssuingCa, fingerprint, type Trust } from './trust.ts';

let root: Ca;
let trust: Trust;
beforeAll(async () => {
  root = await createCa('c1');
  const [nodes, etcd, peers] = await Promise.all([createCa('c1'), createCa('c1'), createCa('c1')]);
  const [forNodes, forEtcd, forPeers] = await Promise.all([nodes, etcd, peers].map((ca) => crossSignCa(root, ca)));
  trust = {
    clusterId: 'c1',
    root: root.certPem,
    authorities: { nodes: nodes.certPem, etcd: etcd.certPem, peers: peers.certPem },
    certified: { nodes: forNodes ?? '', etcd: forEtcd ?? '', peers: forPeers ?? '' },
  };
});

describe("a cluster's chain of trust", () => {
  it("is accepted with the root's fingerprint", () => {
    expect(() => checkTrust(trust, fingerprint(root.certPem))).not.toThrow();
  });

  it('is refused with another root, or with a CA that the root did not sign', async () => {
    const other = await createCa('c1');
    expect(() => checkTrust(trust, fingerprint(other.certPem))).toThrow('the token does not match this cluster');
    const authorities = { ...trust.authorities, nodes: other.certPem };
    expect(() => checkTrust({ ...trust, authorities }, fingerprint(root.certPem))).toThrow('the CA for nodes');
    const certified = { ...trust.certified, nodes: await crossSignCa(other, other) };
    expect(() => checkTrust({ ...trust, authorities, certified }, fingerprint(root.certPem))).toThrow(
      'the CA for nodes',
    );
  });

  it('is refused if it is malformed', () => {
    expect(() => checkTrust({ ...trust, root: 'no certificate' }, 'a')).toThrow('cannot be parsed');
  });
});

it("a certificate is issued for the request's key, which stays with its owner", async () => {
  const { csr, keyPem } = await createRequest();
  const issued = await issueCert(root, { role: 'node', name: 'n1', days: 1, csr });
  expect(issued.keyPem).toBe('');
  const { X509Certificate, createPrivateKey } = await import('node:crypto');
  expect(new X509Certificate(issued.certPem).checkPrivateKey(createPrivateKey(keyPem))).toBe(true);
  await expect(issueCert(root, { role: 'node', name: 'n1', days: 1, csr: 'none' })).rejects.toMatchObject({
    code: 'usage',
  });
});

it('the issuing CA is found among old and new CAs, so voters can decrypt data encrypted for it', async () => {
  const [old, fresh, other] = await Promise.all([createCa('c1'), createCa('c1'), createCa('c1')]);
  const { certPem } = await issueCert(fresh, { role: 'operator', name: 'ada', days: 1 });
  expect(findIssuingCa(certPem, old.certPem + fresh.certPem).trim()).toBe(fresh.certPem.trim());
  expect(() => findIssuingCa(certPem, old.certPem + other.certPem)).toThrow('none of the trusted CAs');
});
