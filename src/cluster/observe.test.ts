import { describe, expect, it } from 'vitest';
import type { ClientPool, NodeHealth } from '../ports/agent.ts';
import type { Clock } from '../ports/clock.ts';
import type { NodeInfo } from '../ports/membership.ts';
import { createObserver } from './observe.ts';

/** Two nodes. Each responds after the given ms, or never (null). Only their responses advance the clock. */
function observerOf(
  answers: Record<string, (ask: number, nowMs: number) => { afterMs: number; healthy: boolean | null }>,
) {
  let nowMs = 0;
  const asked: Record<string, number> = {};
  const members = {};
  const rounds: number[] = [];
  const member = (nodeId: string) => ({
    ...{ nodeId, address: nodeId, status: 'active', incarnation: 'i', heartbeatSeq: 1 },
    ...members,
  });
  const clientPool = {
    getConnection: (nodeId: string) => ({
      healthCheck: async () => {
        asked[nodeId] = (asked[nodeId] ?? 0) + 1;
        const { afterMs, healthy } = (answers[nodeId] as (typeof answers)[string])(asked[nodeId], nowMs);
        await Promise.resolve();
        nowMs += afterMs;
        if (healthy === null) throw new Error(`${nodeId} did not answer`);
        return { healthy, incarnation: 'i', trial: null as unknown } as NodeHealth;
      },
    }),
    closeConnection: () => undefined,
  } as unknown as ClientPool;
  const observer = createObserver({
    membership: { getAllNodes: async () => Object.keys(answers).map((id) => member(id) as unknown as NodeInfo) },
    raft: {
      async getPeers() {
        rounds.push(nowMs);
        return [];
      },
      leadership: async () => ({ leader: 'n1', epoch: 1 }),
      isLeader: () => true,
    } as never,
    clientPool,
    clock: { nowMs: () => nowMs } as Clock,
    selfNodeId: 'n1',
    heartbeatMs: 500,
  });
  return { observer, asked, members, rounds };
}

describe('an observation', () => {
  it('polls each node once if all respond promptly', async () => {
    const quick = () => ({ afterMs: 1, healthy: true });
    const { observer, asked } = observerOf({ n1: quick, n2: quick });
    const { nodes } = await observer.observe({});
    expect(nodes.map((one) => one.health?.healthy)).toEqual([true, true]);
    expect(asked).toEqual({ n1: 1, n2: 1 });
  });

  it('counts the heartbeats of an idle worker by elapsed time, because its voter does not store them', async () => {
    const answer = () => ({ afterMs: 400, healthy: true });
    const { observer, members } = observerOf({ w1: answer });
    const beats = async () => (await observer.observe({})).nodes[0]?.heartbeats;
    Object.assign(members, { via: 'n1', trial: null });
    expect([await beats(), await beats(), await beats(), await beats()]).toEqual([0, 0, 1, 2]);
    // On trial every heartbeat is recorded, and nothing else counts (P4).
    Object.assign(members, { trial: 'x' });
    expect(await beats()).toBe(0);
  });

  it('counts only the heartbeats after the extra one that first reports the node healthy (P4)', async () => {
    const { observer, members } = observerOf({ n1: () => ({ afterMs: 1, healthy: true }) });
    const beats = async (healthy: boolean, heartbeatSeq: number) => {
      Object.assign(members, { healthy, heartbeatSeq });
      return (await observer.observe({})).nodes[0]?.heartbeats;
    };
    expect([await beats(false, 1), await beats(true, 2), await beats(true, 3), await beats(true, 4)]).toEqual([
      0, 0, 1, 2,
    ]);
    expect([await beats(false, 5), await beats(true, 6)]).toEqual([0, 0]);
  });

  it('reuses the answers of the Raft group only if it may, for at most 5 s, and says so', async () => {
    const { observer, rounds } = observerOf({ n1: () => ({ afterMs: 400, healthy: true }) });
    const isOld = async (mayReuse: boolean) => (await observer.observe({}, undefined, () => mayReuse)).isPartlyOld;
    expect([await isOld(true), await isOld(false), await isOld(true)]).toEqual([undefined, undefined, true]);
    for (let polls = 0; polls < 12; polls += 1) await isOld(true);
    expect(rounds).toEqual([0, 400, 5_600]);
  });

  it('is fresh even if a powered-off node delays it (P4)', async () => {
    const { observer, asked } = observerOf({
      n1: () => ({ afterMs: 2_000, healthy: null }),
      n2: (ask) => ({ afterMs: 1, healthy: ask === 1 }),
    });
    const { nodes } = await observer.observe({});
    expect(nodes.map((one) => one.health?.healthy)).toEqual([undefined, false]);
    expect(asked).toEqual({ n1: 1, n2: 2 });
  });
});
