import { expect, it } from 'vitest';
import { ClusterError } from '../../errors.ts';
import type { RaftPeer } from '../../ports/raft.ts';
import type { Store } from '../../ports/store.ts';
import { createOlderDataRepair, planMove } from './older-data.ts';

/** Each word is a member, from n1 on. A number is the applied index of a healthy follower. */
const group = (words: string): RaftPeer[] =>
  words.split(' ').map((word, at) => ({
    nodeId: `n${at + 1}`,
    memberId: String(at + 1),
    kind: word === 'learner' ? 'learner' : 'voter',
    healthy: word !== 'down',
    appliedIndex: word === 'down' ? null : Number(word) || 100,
    isRaftLeader: word === 'leader',
    reason: '',
  }));

it.each([
  ['down leader 90', 'n3'],
  ['down 80 leader 90 down', 'n4'],
  ['down leader learner 90', 'n4'],
])('a voter with older data moves the Raft leader to the most recent other voter: %s', (words, to) => {
  expect(planMove('n1', group(words), false)).toEqual({ kind: 'move', to });
});

it.each(['down leader', 'down leader down', 'down leader learner', 'down 90 90', 'down leader 90 down down'])(
  'a voter with older data moves nothing unless the others have a quorum and a Raft leader: %s',
  (words) => {
    expect(planMove('n1', group(words), false)).toEqual({ kind: 'wait', until: expect.stringContaining('healthy') });
  },
);

it.each([
  ['its heartbeat', 'down leader 90', true],
  ['its member', '90 leader 90', false],
])('a clone moves nothing while it sees the original by %s', (_, words, hasHeartbeat) => {
  expect(planMove('n1', group(words), hasHeartbeat)).toEqual({ kind: 'wait', until: expect.stringContaining('clone') });
});

const panic = 'exit code 2, tocommit(57) is out of range [lastIndex(31)]. Was the raft log corrupted?';

function repairWith(get: Store['get']) {
  const seen = { nowMs: 0, moves: [] as string[] };
  const raft = {
    getPeers: async () => group('down leader 90'),
    moveRaftLeader: async (to: string) => void seen.moves.push(to),
  };
  return {
    seen,
    repair: createOlderDataRepair({ nodeId: 'n1', raft, store: { get }, clock: { nowMs: () => seen.nowMs } }),
  };
}

it('only the panic about older data moves the Raft leader, at most once a minute', async () => {
  const { seen, repair } = repairWith(async () => null);
  expect(await repair('exit code 2, another panic')).toBeNull();
  expect(await repair(panic)).toEqual({ isRepaired: true, reason: expect.stringMatching(/older.*restore.*to n3/) });
  seen.nowMs = 59_000;
  expect(await repair(panic)).toMatchObject({ isRepaired: false });
  expect(seen.moves).toEqual(['n3']);
  seen.nowMs = 60_000;
  expect(await repair(panic)).toMatchObject({ isRepaired: true });
});

it('a voter with older data names the cause and moves nothing if it cannot read the store', async () => {
  const { seen, repair } = repairWith(() => Promise.reject(new ClusterError('unavailable', 'no member responds')));
  expect(await repair(panic)).toEqual({
    isRepaired: false,
    reason: expect.stringMatching(/older.*no member responds/),
  });
  expect(seen.moves).toEqual([]);
});

it("a clone moves nothing while the store has the original's heartbeat", async () => {
  const { seen, repair } = repairWith(async () => ({ value: '{}' }) as never);
  expect(await repair(panic)).toEqual({ isRepaired: false, reason: expect.stringContaining('clone') });
  expect(seen.moves).toEqual([]);
});
