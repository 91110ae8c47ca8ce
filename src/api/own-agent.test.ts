import { expect, it, vi } from 'vitest';
import { steppedClock } from '../../test/support/stepped-clock.ts';
import { withOwnAgent } from './own-agent.ts';

function voter() {
  const clock = steppedClock();
  const own = vi.fn().mockResolvedValue(null);
  const remote = vi.fn().mockResolvedValue(null);
  const agents = withOwnAgent(() => ({ call: remote }), { nodeId: 'host1', clock, ownAgent: () => ({ call: own }) });
  return { clock, own, remote, agentOf: (nodeId: string) => agents({ nodeId, address: `${nodeId}:7420` }) };
}

it('a voter queries itself directly, but sends its changes through the audited server', async () => {
  const { own, remote, agentOf } = voter();
  await agentOf('host1').call('shop', 'wake', { receivers: 1, senders: 0 });
  await agentOf('host1').call('shop', 'rollback', { updateId: 'one', epoch: 1 });
  await agentOf('host2').call('shop', 'report', {});
  expect(own.mock.calls.map(([, command]) => command)).toEqual(['wake']);
  expect(remote.mock.calls.map(([, command]) => command)).toEqual(['rollback', 'report']);
});

it("a query of the voter's own services ends at its deadline", async () => {
  const { clock, own, agentOf } = voter();
  own.mockReturnValue(new Promise(() => {}));
  const failure = agentOf('host1')
    .call('shop', 'report', {}, { timeoutMs: 2_000 })
    .catch((error) => error.code);
  await clock.pass(2_000);
  expect(await failure).toBe('unavailable');
});
