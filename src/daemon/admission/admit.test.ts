import { X509Certificate } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { letIssue } from '../../../test/support/issuing.ts';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { createRequest } from '../../api/ca.ts';
import { lifetimeOf } from '../../api/validity.ts';
import { keys } from '../../base/store-keys.ts';
import type { JoinRequest } from '../../cluster/members/node-requests.ts';
import { createToken } from '../../cluster/members/tokens.ts';
import { memoryStore } from '../../cluster/testing/memory-store.ts';
import { ClusterError } from '../../errors.ts';
import type { NodeInfo, NodeRole, NodeStatus } from '../../ports/membership.ts';
import { revoke } from '../certificates/revoke.ts';
import { type AdmitDeps, admit } from './admit.ts';

const data = tempDir('admit');
let csr = '';
beforeAll(async () => {
  await letIssue(data);
  ({ csr } = await createRequest());
}, 60_000);
afterAll(() => removeDir(data));

const node = (nodeId: string, role: NodeRole, status: NodeStatus) =>
  ({ nodeId, role, status, address: `${nodeId}:7420` }) as NodeInfo;

/** n1 and n2 are voters. n2 and the worker w1 are offline. n3 is in the Raft group but has no record. */
function cluster() {
  const { store, held } = memoryStore({ [keys.member('n2')]: '{"nodeId":"n2","role":"voter"}' });
  const clock = steppedClock();
  const nodes = [node('n1', 'voter', 'active'), node('n2', 'voter', 'offline'), node('w1', 'worker', 'offline')];
  const deps = {
    store,
    data,
    clock,
    certificateLifeMs: 86_400_000,
    needsApproval: false,
    trustedKeys: () => null,
    audit: { write: async () => undefined, note: () => undefined },
    logger: { info: () => undefined },
    membership: { getAllNodes: async () => nodes },
    admin: { members: async () => ['n1', 'n2', 'n3'].map((name) => ({ name, kind: 'voter' })) },
  } as unknown as AdmitDeps;
  const join = async (nodeId: string, etcd?: JoinRequest['etcd'], protocol = { min: 1, max: 8 }) => {
    const role = etcd === undefined ? 'worker' : 'voter';
    const token = await createToken({ store, clock }, { role, uses: 1, ttlMs: 60_000, by: 'ann' });
    const requests = { node: csr, operator: csr, etcd: csr, peer: csr };
    return admit(deps, { ...token, nodeId, address: `${nodeId}:7420`, protocol, requests, etcd }, '10.0.0.9');
  };
  /** Revokes on a voter whose clock is `aheadMs` ahead. */
  const revoked = (who: string, aheadMs: number) => {
    const ahead = { ...clock, wallIso: () => new Date(Date.parse(clock.wallIso()) + aheadMs).toISOString() };
    return revoke({ store, clock: ahead }, { who, why: '', by: 'ann', nodeLifeMs: 86_400_000 });
  };
  return { join, held, revoked, deps };
}

it('a host with a release before 0.9.0 cannot join, and is not registered', async () => {
  const { join, held } = cluster();
  const refusal = { code: 'refused', detail: { wanted: '0.9.0 or newer', next: expect.stringContaining('setup') } };
  await expect(join('w7', undefined, { min: 1, max: 7 })).rejects.toMatchObject(refusal);
  expect(held[keys.member('w7')]).toBeUndefined();
});

describe('a token for workers', () => {
  it.each(['w1', 'w2'])('admits %s without certificates for etcd', async (nodeId) => {
    const { join, held } = cluster();
    const answer = await join(nodeId);
    if ('pending' in answer) expect.unreachable();
    else {
      expect(Object.keys(answer.certificates).sort()).toEqual(['node', 'operator']);
      expect(new X509Certificate(answer.certificates.node).subjectAltName).toContain(`/node/${nodeId}`);
      // A leaked worker token does not grant the operator role.
      expect(new X509Certificate(answer.certificates.operator).subjectAltName).toContain(`/viewer/root@${nodeId}`);
    }
    expect(JSON.parse(held[keys.member(nodeId)] ?? '')).toMatchObject({ role: 'worker', approved: true });
  });

  it.each(['n2', 'n3'])('cannot claim the name of the voter %s, even if it is offline (P9)', async (nodeId) => {
    const { join, held } = cluster();
    const before = held[keys.member(nodeId)];
    await expect(join(nodeId)).rejects.toMatchObject({
      code: 'refused',
      message: `${nodeId} is a voter of this cluster`,
    });
    expect(held[keys.member(nodeId)]).toBe(before);
  });

  it('gives the host the trusted release signing keys', async () => {
    const { join, deps } = cluster();
    expect(await join('w1')).not.toHaveProperty('trustedKeys');
    deps.trustedKeys = () => ({ text: 'keys' });
    expect(await join('w2')).toMatchObject({ trustedKeys: { text: 'keys' } });
  });

  it('admits a host under a revoked name, with certificates issued after the revocation', async () => {
    const { join, revoked } = cluster();
    const { revocation } = await revoked('w1', 90_000);
    const answer = await join('w1');
    if ('pending' in answer) expect.unreachable();
    else expect(lifetimeOf(answer.certificates.node).issuedMs).toBeGreaterThan(Date.parse(revocation.at));
  });

  it('cannot claim the name of an online node', async () => {
    await expect(cluster().join('n1')).rejects.toThrow('node n1 already exists');
  });
});

describe('a host that joins as a voter', () => {
  /** Voters that run etcd 3.5.16. Adding a learner throws 'far enough'. */
  function voters() {
    const one = cluster();
    const added: string[] = [];
    const members = ['n1', 'n3'].map((name) => ({
      ...{ name, memberId: name, kind: 'voter', addresses: [`${name}:2379`], peerUrls: [`https://${name}:2380`] },
    }));
    one.deps.admin = {
      members: async () => members,
      status: async () => ({ version: '3.5.16' }),
      addLearner: async (peer: string) => {
        added.push(peer);
        throw new ClusterError('refused', 'far enough');
      },
    } as unknown as AdmitDeps['admin'];
    const etcd = (version?: string) => ({ client: 'n9:2379', peer: 'n9:2380', ...(version && { version }) });
    return { ...one, added, etcd };
  }

  it('and has an older etcd than the cluster is refused at once, with both versions and what to do', async () => {
    const { join, added, etcd, held, deps } = voters();
    deps.needsApproval = true;
    await expect(join('n9', etcd('3.4.23'))).rejects.toMatchObject({
      code: 'refused',
      message: 'n9 cannot become a voter with its etcd',
      detail: {
        seen: 'n9 has etcd 3.4.23, and n1 runs 3.5.16',
        wanted: 'etcd 3.5 or newer, to match the cluster',
        next: expect.stringMatching(/install that version on n9.*join as a worker/),
      },
    });
    expect([added, held[keys.member('n9')], held[keys.voterHold]]).toEqual([[], undefined, undefined]);
  });

  it.each([
    ['has the same etcd', '3.5.16'],
    ['does not report its version', undefined],
  ])('and %s becomes a learner', async (_, version) => {
    const { join, added, etcd } = voters();
    await expect(join('n9', etcd(version))).rejects.toThrow('far enough');
    expect(added).toEqual(['https://n9:2380']);
  });
});
