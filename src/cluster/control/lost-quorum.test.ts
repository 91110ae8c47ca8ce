import { expect, it } from 'vitest';
import { ClusterError } from '../../errors.ts';
import type { ClientPool } from '../../ports/agent.ts';
import { explainStoreOutage } from './lost-quorum.ts';

const asked = new ClusterError('unavailable', 'the store does not answer', {
  seen: '4 DEADLINE_EXCEEDED: Deadline exceeded after 0.005s, Waiting for LB pick',
});

/** The error of n1, whose store does not respond, given these responses of the other voters. */
function explained(answers: Record<string, ClusterError | string>): Promise<ClusterError> {
  const clientPool = {
    getConnection: (_: string, nodeId: string) => ({
      healthCheck: async () => {
        const answer = answers[nodeId];
        if (answer instanceof ClusterError) throw answer;
        return { healthy: false, reasons: [answer] };
      },
    }),
  } as unknown as ClientPool;
  const otherVoters = () => Object.keys(answers).map((nodeId) => ({ nodeId, address: `${nodeId}:7420` }));
  return explainStoreOutage({ selfNodeId: 'n1', clientPool, otherVoters }, asked);
}

const refusing = new ClusterError('unavailable', 'refuses connections');

it('a voter without a quorum names the voters that do not respond, and says how the cluster continues', async () => {
  const { code, message, detail } = await explained({ n2: refusing, n3: refusing });
  expect([code, message]).toEqual(['unavailable', 'quorum lost: 1 of 3 voters responds']);
  expect(detail).toMatchObject({
    seen: 'n2 does not respond: refuses connections\nn3 does not respond: refuses connections',
    next: expect.stringMatching(/^start claudecluster on 1 of n2, n3: .*\n.* on n1: claudecluster recover/),
    silentVoters: ['n2', 'n3'],
  });
});

it('no lost quorum is reported while enough voters respond, and their own reasons are shown', async () => {
  const { message, detail } = await explained({ n2: refusing, n3: 'etcd does not run: exit code 1' });
  expect([message, detail.silentVoters]).toEqual(['the store does not answer', undefined]);
  expect(detail.seen).toBe('n2: refuses connections\nn3: etcd does not run: exit code 1');
  const denied = new ClusterError('denied', 'a certificate of another cluster');
  expect((await explained({ n2: denied, n3: denied })).detail.silentVoters).toBeUndefined();
});
