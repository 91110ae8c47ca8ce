import { expect, it, vi } from 'vitest';
import { ClusterError } from '../../errors.ts';
import type { ClientPool } from '../../ports/agent.ts';
import { explainOutages } from './lost-quorum.ts';

const unanswered = new ClusterError('unavailable', 'the store does not answer', {
  seen: '4 DEADLINE_EXCEEDED: Deadline exceeded after 0.005s, Waiting for LB pick',
});
const refusing = new ClusterError('unavailable', 'refuses connections');

/** Calls n1, whose API fails, given these responses of the other voters. */
async function callN1(
  answers: Record<string, ClusterError | string>,
  { isSuspect = false, hasStore = false, space = { freeBytes: 1e9, freeInodes: 1e3 } } = {},
) {
  const clientPool = {
    getConnection: (_: string, nodeId: string) => ({
      healthCheck: async () => {
        const answer = answers[nodeId];
        if (answer instanceof ClusterError) throw answer;
        return { healthy: false, reasons: [answer], diskFreeBytes: answer === 'no space' ? 0 : 1e9 };
      },
    }),
  } as unknown as ClientPool;
  const start = vi.fn((): Promise<never> => Promise.reject(unanswered));
  const deps = {
    selfNodeId: 'n1',
    clientPool,
    otherVoters: () => Object.keys(answers).map((nodeId) => ({ nodeId, address: `${nodeId}:7420` })),
    store: { get: () => (hasStore ? Promise.resolve(null) : new Promise<never>(() => {})) },
    clock: { sleep: () => new Promise<void>((done) => setImmediate(done)) },
    isStoreSuspect: () => isSuspect,
    readSpace: async () => space,
  };
  const error = await explainOutages(deps, { start })
    .start()
    .catch((thrown: ClusterError) => thrown);
  return { error, wasStarted: start.mock.calls.length > 0 };
}

it('a voter without a quorum names the voters that do not respond, how the cluster continues, and what works', async () => {
  const { code, message, detail } = (await callN1({ n2: refusing, n3: refusing })).error;
  expect([code, message]).toEqual(['unavailable', 'quorum lost: 1 of 3 voters responds']);
  expect(detail).toMatchObject({
    seen: 'n2 does not respond: refuses connections\nn3 does not respond: refuses connections',
    next: expect.stringMatching(/^start claudecluster on 1 of n2, n3: .*recover.*claudecluster logs.*NAME --local$/s),
    silentVoters: ['n2', 'n3'],
  });
});

it('no lost quorum is reported while enough voters respond, and their own reasons are shown', async () => {
  const { message, detail } = (await callN1({ n2: refusing, n3: 'etcd does not run: exit code 1' })).error;
  expect([message, detail.silentVoters]).toEqual(['the store is not responding', []]);
  expect(detail.seen).toBe('n2: refuses connections\nn3: etcd does not run: exit code 1');
  const denied = new ClusterError('denied', 'a certificate of another cluster');
  expect((await callN1({ n2: denied, n3: denied })).error.detail.silentVoters).toEqual([]);
});

it.each([
  [{}, { freeBytes: 4_096, freeInodes: 1e3 }, 'the disk of n1 is full', 'n1'],
  [{}, { freeBytes: 1e9, freeInodes: 0 }, 'the disk of n1 is full', 'n1'],
  [{ n2: 'no space', n3: 'no space' }, { freeBytes: 1e9, freeInodes: 1e3 }, 'the disks of n2, n3 are full', 'n2'],
])('a full disk is named as the reason why the store does not respond (%#)', async (answers, space, cause, host) => {
  const { message, detail } = (await callN1(answers, { space })).error;
  expect([message, detail.silentVoters]).toEqual([`${cause}, so the store is not responding`, []]);
  expect(detail.next).toContain(`claudecluster run NAME --host ${host} -- rm`);
});

it('a call is not started while the quorum is known to be lost, but is while the store is only slow', async () => {
  expect((await callN1({ n2: refusing, n3: refusing }, { isSuspect: true })).wasStarted).toBe(false);
  expect((await callN1({ n2: refusing, n3: 'slow' }, { isSuspect: true })).wasStarted).toBe(true);
});

it('an error keeps its text while the store responds, even if no other daemon does', async () => {
  const { error } = await callN1({ n2: refusing, n3: refusing }, { isSuspect: true, hasStore: true });
  expect(error).toBe(unanswered);
});
