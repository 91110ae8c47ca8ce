import { expect, it } from 'vitest';
import { askMember, toPeers } from '../../cluster/raft.ts';
import { ClusterError } from '../../errors.ts';
import type { RaftAdmin } from '../../ports/raft.ts';
import { externalEtcdAdmin } from './external.ts';

it('members of an external etcd never count as nodes and cannot be changed', async () => {
  const members = [
    { memberId: 'a1', name: 'n1' },
    { memberId: 'a2', name: '' },
  ];
  const never = async () => Promise.reject(new Error('it was asked'));
  const admin = externalEtcdAdmin(
    {
      members: async () => members,
      removeMember: never,
      moveLeader: never,
    } as unknown as RaftAdmin,
    [],
  );
  expect((await admin.members()).map(({ name }) => name)).toEqual(['n1@etcd', 'a2@etcd']);
  for (const change of [admin.removeMember('a1'), admin.moveLeader('h:1', 'a2'), admin.addLearner('h:1')]) {
    await expect(change).rejects.toMatchObject({
      code: 'refused',
      message: expect.stringContaining('uses an external etcd'),
    });
  }
});

it('an external etcd member counts as healthy if it denies a status request, but not if it does not respond', async () => {
  const endpoints = ['h1:1', 'h2:1', 'h3:1'];
  const named = endpoints.map((address, at) => ({
    memberId: `a${at}`,
    name: `e${at}`,
    kind: 'voter',
    addresses: [address],
  }));
  const denied = async () => Promise.reject(new ClusterError('denied', 'the store refuses this certificate'));
  const status = async (address: string) =>
    address === 'h1:1' ? Promise.reject(new ClusterError('unavailable', 'no answer')) : denied();
  for (const members of [denied, async () => named]) {
    const admin = externalEtcdAdmin({ members, status } as unknown as RaftAdmin, endpoints);
    const peers = toPeers(await Promise.all((await admin.members()).map((one) => askMember(admin, one, 1))));
    expect(peers.map(({ healthy, isRaftLeader }) => [healthy, isRaftLeader])).toEqual([
      [false, false],
      [true, true],
      [true, false],
    ]);
  }
});
