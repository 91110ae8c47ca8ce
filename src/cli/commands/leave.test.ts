import { describe, expect, it } from 'vitest';
import type { Context } from '../../client/context.ts';
import { fakeRecord, fakeStatus } from '../../client/testing/documents.ts';
import { fakeServices, fakeServiceView } from '../../client/testing/services.ts';
import { fakeSession, fakeWorld } from '../../client/testing/world.ts';
import { leaveCluster } from '../host/leave-cluster.ts';
import {
  canStopBeforeRemoval,
  confirmLeave,
  describeRisks,
  faultToleranceWarning,
  refuseDuringUpdate,
} from './leave.ts';

it('leave is refused during an update or a trial', () => {
  const running = fakeStatus({ update: fakeRecord({ outcome: null }) });
  expect(() => refuseDuringUpdate(fakeStatus(), 'n1', false)).not.toThrow();
  expect(() => refuseDuringUpdate(running, 'n1', false)).toThrow('u-1 is running');
  expect(() => refuseDuringUpdate(fakeStatus(), 'n1', true)).toThrow('n1 is on trial');
});

it('a leaving voter stops before its removal only if the other voters keep the quorum (P1)', () => {
  const status = fakeStatus();
  expect(canStopBeforeRemoval(status, 'n1')).toBe(true);
  const [, , n3] = status.nodes;
  if (n3) n3.healthy = false;
  expect(canStopBeforeRemoval(status, 'n1')).toBe(false);
});

describe('leave with fewer than three remaining voters', () => {
  const { nodes } = fakeStatus();

  it('warns about the lost fault tolerance and explains how to avoid it', () => {
    const pair = { nodes: nodes.slice(0, 2) };
    expect(faultToleranceWarning(pair, 'n1')).toMatch(
      /^n2 will be the only voter\..*\n.*on n2:\n {2}claudecluster token create/s,
    );
    expect(faultToleranceWarning({ nodes }, 'n1')).toContain('n2 and n3 will be the only voters');
    const [n1] = nodes as [(typeof nodes)[number]];
    const more = [...nodes, { ...n1, nodeId: 'n4' }];
    expect(faultToleranceWarning({ nodes: more }, 'n1')).toBeNull();
    expect(faultToleranceWarning({ nodes: [...pair.nodes, { ...n1, nodeId: 'w1', role: 'worker' }] }, 'w1')).toBeNull();
    // The last voter is refused with a separate error.
    expect(faultToleranceWarning({ nodes: [n1] }, 'n1')).toBeNull();
  });

  it('asks for confirmation on a terminal, and only warns in a script', async () => {
    const asked = async (change: Partial<Context>, options = {}) => {
      const { ctx, err } = fakeWorld(undefined, change);
      return [await confirmLeave(ctx, 'a risk', options), err()];
    };
    const warning = 'warning: a risk\n';
    expect(await asked({})).toEqual([true, warning]);
    expect(await asked({ canAsk: true })).toEqual([false, warning]);
    expect(await asked({ canAsk: true, ask: async () => true })).toEqual([true, warning]);
    expect(await asked({ canAsk: true }, { yes: true })).toEqual([true, warning]);
  });
});

it('leave warns on a host that still forwards a moved service, or has its old data', async () => {
  const view = fakeServiceView({ urls: ['https://shop.example.com'], forwardedBy: ['w1'], oldDataOn: ['w1'] });
  const { ctx } = fakeWorld(fakeSession({}, { services: fakeServices({ list: async () => [view] }) }));
  const risksOf = (nodeId: string) => describeRisks(ctx, 'config', fakeStatus(), nodeId);
  expect(await risksOf('w1')).toMatch(
    /^w1 still forwards shop.example.com.*\nwarning: w1 still has the old data of shop/,
  );
  expect(await risksOf('w2')).toBeNull();
});

it('leave suggests a purge only to the last voter, not while other voters are offline', async () => {
  const leave = (nodes: object[]) =>
    leaveCluster({} as never, {} as never, { nodeId: 'n1' } as never, { nodes } as never);
  await expect(leave([])).rejects.toMatchObject({ detail: { next: expect.stringContaining('apt purge') } });
  await expect(leave([{ nodeId: 'n2', role: 'voter', status: 'offline' }])).rejects.toMatchObject({
    detail: { next: 'bring the other voters back first' },
  });
});
