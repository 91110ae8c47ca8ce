import { X509Certificate } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { letIssue } from '../../../test/support/issuing.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { createRequest } from '../../api/ca.ts';
import { keys } from '../../base/store-keys.ts';
import { memoryStore } from '../../cluster/testing/memory-store.ts';
import type { NodeInfo, NodeRole } from '../../ports/membership.ts';
import type { RaftMember, RaftPeer } from '../../ports/raft.ts';
import type { ChangeMembersDeps } from './change-members.ts';
import { moveOnlyMember, readvertise } from './readvertise.ts';

const data = tempDir('readvertise');
let csr = '';
beforeAll(async () => {
  await letIssue(data);
  const fresh = await createRequest();
  // A host that changes its address keeps its key.
  csr = (await createRequest(fresh.keyPem)).csr;
}, 60_000); // Loading the X.509 library is slow on a busy machine.
afterAll(() => removeDir(data));

const node = (nodeId: string, role: NodeRole) => ({ nodeId, role, address: `${nodeId}:7420` }) as NodeInfo;

/**
 * n1 to n3 are voters, and w1 is a worker. Nodes in `ill` do not respond. `done` lists the changes to the Raft group.
 */
function cluster({
  ill = [] as string[],
  learner = '',
  update = false,
  worker = 'w1',
  voters = ['n1', 'n2', 'n3'],
} = {}) {
  const members = voters.map(
    (name): RaftMember => ({
      memberId: `id-${name}`,
      name,
      kind: name === learner ? 'learner' : 'voter',
      addresses: [`${name}:2379`],
      peerUrls: [`https://${name}:2380`],
    }),
  );
  const peers = members.map(
    ({ name, kind, memberId }) =>
      ({
        nodeId: name,
        version: '3.5.16',
        memberId,
        kind,
        healthy: !ill.includes(name),
        isRaftLeader: name === 'n2',
      }) as RaftPeer,
  );
  const done: string[] = [];
  const record = (nodeId: string) => JSON.stringify({ nodeId, address: `${nodeId}:7420`, approved: true });
  const { store, held } = memoryStore({
    [keys.member('n2')]: record('n2'),
    [keys.member('w1')]: record('w1'),
    ...(update ? { [keys.update]: '{}' } : {}),
  });
  const deps = {
    store,
    data,
    certificateLifeMs: 86_400_000,
    clock: { wallIso: () => 'now' },
    logger: { info: () => undefined },
    membership: {
      getAllNodes: async () => [...voters, 'w1'].map((one) => node(one, one === worker ? 'worker' : 'voter')),
    },
    raft: { getPeers: async () => peers, moveRaftLeader: async (to: string) => void done.push(`leader to ${to}`) },
    admin: {
      members: async () => members,
      updateMember: async (id: string, url: string) => void done.push(`${id} at ${url}`),
    },
  } as unknown as ChangeMembersDeps;
  const move = (nodeId: string, more = {}) =>
    readvertise(deps, nodeId, {
      ask: 'readvertise',
      address: 'new.example:7420',
      etcd: { client: '10.0.0.9:2379', peer: '10.0.0.9:2380' },
      requests: { node: csr, etcd: csr, peer: csr },
      ...more,
    });
  return { move, done, held, deps };
}

describe('a node that changes its address', () => {
  it('as a voter takes the voter hold, moves the Raft leader away, and gets new node and etcd certificates', async () => {
    const { move, done, held } = cluster();
    const { certificates } = await move('n2');
    for (const pem of [certificates.node, certificates.etcd, certificates.peer]) {
      const names = new X509Certificate(pem ?? '').subjectAltName;
      expect(names).toContain('claudecluster://c/node/n2');
      expect(names).toContain('DNS:new.example');
      expect(names).toContain('IP Address:10.0.0.9');
    }
    expect(done).toEqual(['leader to n1', 'id-n2 at https://10.0.0.9:2380']);
    expect(JSON.parse(held[keys.voterHold] ?? '')).toMatchObject({ nodeId: 'n2', updateId: 'readvertise' });
    expect(JSON.parse(held[keys.member('n2')] ?? '')).toMatchObject({ address: 'new.example:7420', approved: true });
    // The request can be repeated if the node died before the response.
    await move('n2');
  });

  it.each([
    [{ version: '3.6.4' }, 'its next start would use etcd 3.6.4'],
    [{ version: null, problem: 'not installed' }, 'not installed'],
  ])('as a voter is refused, and nothing changes, if its etcd would not start again: %j', async (nextEtcd, seen) => {
    const { move, done, held } = cluster();
    await expect(move('n2', { nextEtcd })).rejects.toMatchObject({
      code: 'quorum-unsafe',
      message: expect.stringContaining(seen),
    });
    expect([done, held[keys.voterHold]]).toEqual([[], undefined]);
    await move('n2', { nextEtcd: { version: '3.5.26' } });
  });

  it('as the only voter needs no quorum without it, and takes the voter hold', async () => {
    const { move, done, held } = cluster({ voters: ['n2'] });
    await move('n2');
    expect(done).toEqual(['id-n2 at https://10.0.0.9:2380']);
    expect(JSON.parse(held[keys.voterHold] ?? '')).toMatchObject({ nodeId: 'n2', kind: 'readvertise' });
  });

  it('cannot take a loopback address while other hosts need it', async () => {
    const { move, done, held } = cluster({ voters: ['n2'] });
    await expect(move('n2', { address: '127.0.0.1:7420' })).rejects.toThrow('w1 could not reach n2 at 127.0.0.1:7420');
    expect([done, held[keys.voterHold]]).toEqual([[], undefined]);
  });

  it.each([
    [['n2'], '10.0.0.9:2380', ['id-n2 at https://10.0.0.9:2380']],
    [['n2'], 'n2:2380', []],
    [['n1', 'n2'], '10.0.0.9:2380', []],
  ])('in the group %j, a start at %s changes %j', async (voters, peer, changes) => {
    const { deps, done } = cluster({ voters });
    await moveOnlyMember(deps.admin, peer);
    expect(done).toEqual(changes);
  });

  it('as a worker gets no certificate for etcd, even on request (P9)', async () => {
    const { move, done, held } = cluster();
    expect(Object.keys((await move('w1')).certificates)).toEqual(['node']);
    // A worker with a voter's name is still a worker.
    const named = cluster({ worker: 'n2' });
    expect(Object.keys((await named.move('n2')).certificates)).toEqual(['node']);
    expect([done, held[keys.voterHold], named.done]).toEqual([[], undefined, []]);
  });

  it.each([
    ['while an update runs', { update: true }, 'update-running'],
    ['as one of two voters', { voters: ['n1', 'n2'] }, 'quorum-unsafe'],
    ['while it is a learner', { learner: 'n2' }, 'refused'],
    ['when the others have no quorum (P1)', { ill: ['n3'] }, 'quorum-unsafe'],
  ])('is refused %s, and nothing has changed', async (_, how, code) => {
    const { move, done, held } = cluster(how);
    const before = { ...held };
    await expect(move('n2')).rejects.toMatchObject({ code });
    expect([done, held]).toEqual([[], before]);
  });
});
