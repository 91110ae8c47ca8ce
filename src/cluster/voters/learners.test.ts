import { describe, expect, it } from 'vitest';
import { jumpingClock } from '../../../test/support/jumping-clock.ts';
import { keys } from '../../base/store-keys.ts';
import type { Logger } from '../../ports/logger.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { RaftAdmin, RaftMember, RaftMemberStatus } from '../../ports/raft.ts';
import { memoryStore } from '../testing/memory-store.ts';
import { watchLearners } from './learners.ts';

/** A group of n1 and the learner n2. `behind` returns the learner's lag at each poll, or null for no response. */
async function learn(
  behind: (poll: number) => number | null,
  learner = 'n2',
  record: object = {},
): Promise<{ done: string[]; seconds: number; known: boolean }> {
  const clock = jumpingClock();
  const stop = new AbortController();
  const done: string[] = [];
  const member = (name: string, kind: RaftMember['kind']): RaftMember => ({
    memberId: `id-${name}`,
    name,
    kind,
    addresses: [`${name}:1`],
    peerUrls: [`https://${name}:2`],
  });
  const end = (what: string) => async (): Promise<void> => {
    done.push(held[keys.voterHold] === undefined ? `${what} without the lock` : what);
    stop.abort();
  };
  let polls = 0;
  const admin = {
    members: async () => [member('n1', 'voter'), { ...member('n2', 'learner'), name: learner }],
    status: async (address: string) => {
      if (address === 'n1:1') return { appliedIndex: 100_000 } as RaftMemberStatus;
      const now = behind(polls);
      polls += 1;
      if (now === null) throw new Error('silent');
      return { appliedIndex: 100_000 - now } as RaftMemberStatus;
    },
    promote: end('promoted'),
    removeMember: end('removed'),
  } as unknown as RaftAdmin;
  const { store, held } = memoryStore({
    [keys.member('n2')]: JSON.stringify({ nodeId: 'n2', peer: 'n2:2', ...record }),
  });
  const logger = { info: () => undefined, error: () => undefined, debug: () => undefined } as unknown as Logger;
  const beganMs = clock.nowMs();
  const nodes = [{ role: 'voter', status: 'offline' }] as NodeInfo[];
  const raft = { isLeader: () => true, getPeers: async () => [], moveRaftLeader: async () => undefined };
  const membership = { lastView: () => ({ nodes, ageMs: 0 }) };
  await watchLearners({ admin, raft, membership, store, clock, logger }, stop.signal);
  return { done, seconds: (clock.nowMs() - beganMs) / 1_000, known: held[keys.member('n2')] !== undefined };
}

describe('a learner', () => {
  it('is promoted when it has nearly caught up', async () => {
    const { done, known } = await learn((poll) => Math.max(500, 50_000 - poll * 10_000));
    expect({ done, known }).toEqual({ done: ['promoted'], known: true });
  });

  it('has unlimited time while it keeps catching up', async () => {
    const { done, seconds } = await learn((poll) => Math.max(0, 90_000 - poll * 100));
    expect(done).toEqual(['promoted']);
    expect(seconds).toBeGreaterThan(600);
  });

  it.each([
    ['makes no progress', () => 50_000],
    ['never answers', () => null],
  ])('that %s is removed after five minutes, with its member record', async (_, behind) => {
    const { done, seconds, known } = await learn(behind);
    expect({ done, known }).toEqual({ done: ['removed'], known: false });
    expect(seconds).toBeGreaterThanOrEqual(300);
    expect(seconds).toBeLessThan(330);
  });

  it('of a former worker is removed without its node', async () => {
    const promotion = { token: 't', approved: true };
    const record = { address: 'n2:7420', role: 'voter', approved: true, protocol: { min: 1, max: 4 }, promotion };
    const { done, known } = await learn(() => null, 'n2', record);
    expect({ done, known }).toEqual({ done: ['removed'], known: true });
  });

  it('that never started is removed with the node that has its address', async () => {
    const { done, known } = await learn(() => null, '');
    expect({ done, known }).toEqual({ done: ['removed'], known: false });
  });
});
