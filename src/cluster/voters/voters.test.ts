import { describe, expect, it } from 'vitest';
import { jumpingClock } from '../../../test/support/jumping-clock.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { Logger } from '../../ports/logger.ts';
import type { RaftMember, RaftPeer } from '../../ports/raft.ts';
import { memoryStore } from '../testing/memory-store.ts';
import { acquireVoterHold, type HoldPurpose } from '../voter-hold.ts';
import { changeVoters, joinAsLearner, removeVoter } from './change.ts';
import { demoteVoter } from './demotion.ts';
import { finishVoterChanges } from './finish.ts';
import { cancelPromotion } from './promotion.ts';

const member = (name: string, kind: RaftMember['kind'] = 'voter'): RaftMember => ({
  memberId: `id-${name}`,
  name: kind === 'learner' ? '' : name,
  kind,
  addresses: [`${name}:1`],
  peerUrls: [`https://${name}:2`],
});

/** Three voters, healthy unless listed in `ill`. `learner` adds a fourth member that never started. */
function group({ ill = [] as string[], learner = false } = {}) {
  const members = ['n1', 'n2', 'n3'].map((name) => member(name));
  if (learner) members.push(member('n4', 'learner'));
  const names = Object.fromEntries(
    ['n1', 'n2', 'n3'].map((name) => [keys.member(name), JSON.stringify({ nodeId: name, peer: `${name}:2` })]),
  );
  const { store, held } = memoryStore(names);
  const clock = jumpingClock();
  const done: string[] = [];
  const loggedOutcomes: string[] = [];
  const logOutcome = (fields: object): void => void loggedOutcomes.push((fields as { outcome?: string }).outcome ?? '');
  const peerOf = ({ name, memberId }: RaftMember): RaftPeer =>
    ({ nodeId: name, memberId, kind: 'voter', healthy: !ill.includes(name), isRaftLeader: name === 'n3' }) as RaftPeer;
  const deps = {
    store,
    clock,
    logger: { warn: logOutcome, debug: () => undefined } as unknown as Logger,
    admin: {
      members: async () => members,
      removeMember: async (id: string) => {
        done.push(`removed ${id}`);
        members.splice(
          members.findIndex((one) => one.memberId === id),
          1,
        );
      },
    },
    raft: {
      isLeader: () => true,
      getPeers: async () => members.filter(({ kind }) => kind === 'voter').map(peerOf),
      moveRaftLeader: async (to: string) => void done.push(`Raft leader to ${to}`),
    },
  };
  const hold = (nodeId: string, purpose: HoldPurpose) => acquireVoterHold({ store, clock }, nodeId, purpose);
  const finishFor = async (ms: number): Promise<void> => {
    const stop = new AbortController();
    const until = clock.nowMs() + ms;
    const { sleep } = clock;
    const bounded = {
      ...clock,
      nowMs: clock.nowMs,
      sleep: async (forMs: number, signal?: AbortSignal) => {
        if (clock.nowMs() >= until) stop.abort();
        await sleep(forMs, signal);
      },
    };
    await finishVoterChanges({ ...deps, clock: bounded }, stop.signal);
  };
  return { deps, held, done, told: loggedOutcomes, hold, finishFor };
}

describe('a voter change', () => {
  it('moves the Raft leader away, removes the voter, and releases the voter hold', async () => {
    const { deps, held, done } = group();
    await removeVoter(deps, 'n3');
    expect(done).toEqual(['Raft leader to n1', 'removed id-n3']);
    expect([held[keys.member('n3')], held[keys.voterHold]]).toEqual([undefined, undefined]);
  });

  it('leaves neither labels nor a pinned key for a later node of the same name', async () => {
    const { deps, held } = group();
    const owned = [keys.labelsOf('n3'), keys.hostKey('n3')];
    for (const key of owned) held[key] = '{}';
    await removeVoter(deps, 'n3');
    expect(owned.filter((key) => key in held)).toEqual([]);
  });

  it("restores the hold of the voter's trial if the removal is refused, and drops it otherwise (P1)", async () => {
    const ill = ['n1'];
    const { deps, held, hold } = group({ ill });
    await hold('n3', { trial: 'manual' });
    const trialHold = held[keys.voterHold];
    await expect(removeVoter(deps, 'n3')).rejects.toMatchObject({ code: 'quorum-unsafe' });
    expect(held[keys.voterHold]).toBe(trialHold);
    ill.pop();
    await removeVoter(deps, 'n3');
    expect(held[keys.voterHold]).toBeUndefined();
  });

  it('is refused without a quorum, during an update, and while another voter has the hold', async () => {
    const few = group({ ill: ['n1'] });
    await expect(removeVoter(few.deps, 'n3')).rejects.toMatchObject({ code: 'quorum-unsafe' });
    expect([few.done, few.held[keys.voterHold]]).toEqual([[], undefined]);
    const busy = group();
    busy.held[keys.update] = '{}';
    await expect(removeVoter(busy.deps, 'n3')).rejects.toMatchObject({ code: 'update-running' });
    const other = group();
    await other.hold('n2', { trial: 'by-hand-1' });
    await expect(removeVoter(other.deps, 'n3')).rejects.toMatchObject({
      message: 'n2 is out of service for maintenance',
    });
  });

  it('removes a learner whose token expired during the join, so that it blocks no other join', async () => {
    const { deps, held, done } = group();
    const admin = {
      ...deps.admin,
      status: async () => ({}),
      addLearner: async () => void (await deps.admin.members()).push(member('n4', 'learner')),
    } as unknown as Parameters<typeof joinAsLearner>[0]['admin'];
    const joins = joinAsLearner({ ...deps, admin }, { nodeId: 'n4', peer: 'n4:2' }, async () => {
      throw new ClusterError('denied', 'this token has expired');
    });
    await expect(joins).rejects.toThrow('this token has expired');
    expect([done, held[keys.voterHold]]).toEqual([['removed id-n4'], undefined]);
  });

  it('keeps the voter hold if its result is unknown', async () => {
    const { deps, held } = group();
    const fail = (code: 'unavailable' | 'refused') => async (): Promise<never> => {
      throw new ClusterError(code, 'no');
    };
    await expect(changeVoters(deps, 'n3', 'voter-remove', fail('refused'))).rejects.toThrow('no');
    expect(held[keys.voterHold]).toBeUndefined();
    await expect(changeVoters(deps, 'n3', 'voter-remove', fail('unavailable'))).rejects.toThrow('no');
    expect(held[keys.voterHold]).toContain('voter-remove');
  });
});

it.each([
  [[], '0 of 2 other voters healthy'],
  [['n2'], '0 of 1 other voter healthy'],
  [['n1', 'n2'], 'no other voter'],
])('a refused removal counts the other voters, after %j have left', async (left, seen) => {
  const { deps } = group({ ill: ['n1', 'n2'] });
  for (const name of left) await deps.admin.removeMember(`id-${name}`);
  await expect(removeVoter(deps, 'n3')).rejects.toMatchObject({ detail: { seen } });
});

describe('a voter that never started', () => {
  const record = JSON.stringify({ nodeId: 'n4', peer: 'n4:2' });

  it('is removed by the address in its record, because its member has no name', async () => {
    const { deps, held, done } = group({ learner: true });
    held[keys.member('n4')] = record;
    await removeVoter(deps, 'n4');
    expect(done).toEqual(['removed id-n4']);
    expect([held[keys.member('n4')], held[keys.voterHold]]).toEqual([undefined, undefined]);
  });

  it('is not mistaken for the voter that has its address now', async () => {
    const { deps, held, done } = group();
    held[keys.member('n4')] = JSON.stringify({ nodeId: 'n4', peer: 'n1:2' });
    await removeVoter(deps, 'n4');
    expect(done).toEqual([]);
    expect(held[keys.member('n4')]).toBeUndefined();
  });

  it('is removed by the leader after a minute when it belongs to no node', async () => {
    const { held, done, told: loggedOutcomes, finishFor } = group({ learner: true });
    await finishFor(50_000);
    expect(done).toEqual([]);
    await finishFor(120_000);
    expect([done, held[keys.voterHold]]).toEqual([['removed id-n4'], undefined]);
    expect(loggedOutcomes).toEqual(['learner removed']);
  });

  it('stays while its node is known, while an update runs, and while a voter change is in progress', async () => {
    const known = group({ learner: true });
    known.held[keys.member('n4')] = record;
    await known.finishFor(300_000);
    const busy = group({ learner: true });
    busy.held[keys.update] = '{}';
    await busy.finishFor(300_000);
    const other = group({ learner: true });
    await other.hold('n2', { trial: 'by-hand-1' });
    await other.finishFor(300_000);
    expect([known.done, busy.done, other.done]).toEqual([[], [], []]);
  });

  it('is not removed once its node is known, even when the leader saw it without one before', async () => {
    const { deps, held, done, finishFor } = group({ learner: true });
    const { txn } = deps.store;
    // The host is registered right before the leader acquires the voter hold.
    deps.store.txn = async (compares, ops) => {
      held[keys.member('n4')] = record;
      return txn(compares, ops);
    };
    await finishFor(120_000);
    expect(done).toEqual([]);
  });

  it('is the only one that is removed: a learner that has started is left alone', async () => {
    const { deps, done, finishFor } = group({ learner: true });
    for (const one of await deps.admin.members()) if (one.kind === 'learner') one.name = 'n4';
    await finishFor(300_000);
    expect(done).toEqual([]);
  });
});

describe("a worker's promotion", () => {
  const protocol = { min: 1, max: 4 };
  /** The worker n4 has a learner. With the role 'voter', it has started as one. */
  function promoting(role = 'worker') {
    const one = group({ learner: true });
    const promotion = { token: 't', approved: true };
    const record = { nodeId: 'n4', address: 'n4:7420', role, approved: true, protocol, peer: 'n4:2', promotion };
    Object.assign(one.held, { [keys.member('n4')]: JSON.stringify(record), [keys.hostKey('n4')]: '{}' });
    const expectWorker = (): void => {
      const worker = { nodeId: 'n4', address: 'n4:7420', role: 'worker', approved: true, protocol, promotion };
      expect(JSON.parse(one.held[keys.member('n4')] ?? '')).toEqual(worker);
      expect([one.done, one.held[keys.hostKey('n4')], one.held[keys.voterHold]]).toEqual([
        ['removed id-n4'],
        '{}',
        undefined,
      ]);
    };
    return { ...one, expectWorker };
  }

  it.each(['worker', 'voter'])('that is cancelled while the node runs as a %s leaves a worker', async (role) => {
    const { deps, expectWorker } = promoting(role);
    expect([await cancelPromotion(deps, 'n4'), await cancelPromotion(deps, 'n4')]).toEqual(['worker', 'worker']);
    expectWorker();
  });

  it('is cancelled again if the daemon has registered as a voter since', async () => {
    const { deps, held, expectWorker } = promoting('voter');
    await cancelPromotion(deps, 'n4');
    held[keys.member('n4')] = held[keys.member('n4')]?.replace('"worker"', '"voter"') ?? '';
    expect(await cancelPromotion(deps, 'n4')).toBe('worker');
    expectWorker();
  });

  it('cannot be cancelled if the learner gets its vote meanwhile (P1)', async () => {
    const { deps, done } = promoting('voter');
    const lists = [await deps.admin.members(), [member('n1'), member('n4')]];
    deps.admin.members = async () => lists.shift() ?? [];
    expect([await cancelPromotion(deps, 'n4'), done]).toEqual(['voter', []]);
  });

  it('is not cancelled while the leader promotes the learner', async () => {
    const { deps, done, hold } = promoting('voter');
    await hold('n4', 'voter-promote');
    await expect(cancelPromotion(deps, 'n4')).rejects.toMatchObject({ code: 'quorum-unsafe' });
    expect(done).toEqual([]);
  });

  it.each(['', 'n4'])('whose node stays a worker loses its learner %j after five minutes', async (name) => {
    const { deps, done, finishFor, expectWorker } = promoting();
    Object.assign((await deps.admin.members())[3] ?? {}, { name });
    await finishFor(280_000);
    expect(done).toEqual([]);
    await finishFor(330_000);
    expectWorker();
  });
});

describe("a voter's demotion", () => {
  const protocol = { min: 1, max: 8 };
  const worker = { nodeId: 'n3', address: 'n3:7420', role: 'worker', approved: true, protocol };
  function demoting(ill: string[] = []) {
    const one = group({ ill });
    const record = JSON.stringify({ ...worker, role: 'voter', peer: 'n3:2' });
    Object.assign(one.held, { [keys.member('n3')]: record, [keys.hostKey('n3')]: '{}', [keys.labelsOf('n3')]: '{}' });
    return { ...one, record: () => JSON.parse(one.held[keys.member('n3')] ?? '') };
  }

  it('takes only its vote, and can be repeated', async () => {
    const { deps, held, done, record } = demoting();
    await demoteVoter(deps, 'n3');
    await demoteVoter(deps, 'n3');
    expect(done).toEqual(['Raft leader to n1', 'removed id-n3']);
    expect(record()).toEqual(worker);
    expect([held[keys.hostKey('n3')], held[keys.labelsOf('n3')], held[keys.voterHold]]).toEqual([
      '{}',
      '{}',
      undefined,
    ]);
  });

  it('is refused without a quorum of the others, and during an update (P1)', async () => {
    const few = demoting(['n1']);
    await expect(demoteVoter(few.deps, 'n3')).rejects.toMatchObject({ code: 'quorum-unsafe' });
    const busy = demoting();
    busy.held[keys.update] = '{}';
    await expect(demoteVoter(busy.deps, 'n3')).rejects.toMatchObject({ code: 'update-running' });
    for (const { done, record, held } of [few, busy])
      expect([done, record().role, held[keys.voterHold]]).toEqual([[], 'voter', undefined]);
  });

  it('is never refused once the vote is gone, because the host would then stay a voter without one', async () => {
    const { deps, held, record } = demoting();
    await deps.admin.removeMember('id-n3');
    held[keys.update] = '{}';
    await demoteVoter(deps, 'n3');
    expect(record()).toEqual(worker);
  });

  it('releases the hold of its interrupted attempt, and no other', async () => {
    for (const [purpose, isReleased] of [
      ['voter-demote', true],
      ['voter-remove', false],
    ] as const) {
      const { deps, held, hold } = demoting();
      await deps.admin.removeMember('id-n3');
      await hold('n3', purpose);
      await demoteVoter(deps, 'n3');
      expect(held[keys.voterHold] === undefined).toBe(isReleased);
    }
  });

  it.each([
    ['before', 'voter', []],
    ['after', 'worker', ['removed id-n3']],
  ])('that is interrupted %s the change of the Raft group leaves a %s', async (when, role, removed) => {
    const { deps, held, done, hold, finishFor, record } = demoting();
    await hold('n3', 'voter-demote');
    if (when === 'after') await deps.admin.removeMember('id-n3');
    await finishFor(60_000);
    expect([done, record().role, held[keys.voterHold]]).toEqual([removed, role, undefined]);
  });
});

describe('an interrupted voter change', () => {
  it('is completed by the leader, but only after the timeout', async () => {
    const { held, done, told: loggedOutcomes, hold, finishFor } = group();
    await hold('n3', 'voter-remove');
    await finishFor(30_000);
    expect(done).toEqual([]);
    await finishFor(60_000);
    expect(done).toEqual(['Raft leader to n1', 'removed id-n3']);
    expect([held[keys.voterHold], loggedOutcomes]).toEqual([undefined, ['removed']]);
  });

  it('is cancelled if it would now lose the quorum', async () => {
    const { held, done, told: loggedOutcomes, hold, finishFor } = group({ ill: ['n2'] });
    await hold('n3', 'voter-remove');
    await finishFor(60_000);
    expect([done, held[keys.voterHold]]).toEqual([[], undefined]);
    expect(loggedOutcomes).toEqual(['cancelled: without n3 the cluster would have no quorum']);
  });

  it('has its learner removed if the host was never registered', async () => {
    const { held, done, hold, finishFor } = group({ learner: true });
    await hold('n4', 'voter-join');
    await finishFor(60_000);
    expect([done, held[keys.voterHold]]).toEqual([['removed id-n4'], undefined]);
  });

  it.each(['by-hand-1', 'voter-remove'])('is not confused with a manual trial named %s', async (trial) => {
    const { held, done, hold, finishFor } = group();
    await hold('n2', { trial });
    await finishFor(120_000);
    expect(held[keys.voterHold]).toContain(trial);
    expect(done).toEqual([]);
  });
});
