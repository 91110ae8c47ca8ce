/** A client and a server that stalls, with real TLS. */
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { createFixture } from '../../test/support/grpc-fixture.ts';
import { jumpingClock } from '../../test/support/jumping-clock.ts';
import { loadProto } from '../api/proto.ts';
import type { ClientConfig } from '../config/client.ts';
import { ClusterError } from '../errors.ts';
import { pushToLeader } from './push.ts';
import { createRouting } from './routing.ts';
import type { Session } from './session.ts';

const storeIsDown = (...silentVoters: string[]) => new ClusterError('unavailable', 'no store', { silentVoters });
const voter = (nodeId: string) => ({ nodeId, address: '127.0.0.1:1', role: 'voter', status: 'active' }) as const;

async function stalled({ forMs = 35_000, error = storeIsDown(), servers = 1, isOnlyVoter = (): boolean => true } = {}) {
  const fixture = await createFixture();
  onTestFinished(fixture.close);
  const [clock, warn, start] = [jumpingClock(), vi.fn(), vi.fn().mockRejectedValue(error)];
  const isOver = (): boolean => clock.nowMs() > forMs;
  const control = {
    targets: async () => (isOver() ? [] : Promise.reject(error)),
    endpoints: async () => ({ leader: isOver() ? 'n1' : null, nodes: [voter('n1')] }),
  };
  const serve = () => fixture.serve({ control, services: { start }, isOnlyVoter });
  const all = await Promise.all(Array.from({ length: servers }, serve));
  const config = { addresses: all.map(({ address }) => address) } as ClientConfig;
  const routing = await createRouting({ config, tls: fixture.operator, proto: loadProto(), clock, env: {}, warn });
  onTestFinished(routing.close);
  return { client: routing.control, warn, start, server: all[0] };
}

describe('the client of a deployment', () => {
  it('waits for a single server that stalls, and says so once', async () => {
    const { client, warn } = await stalled();
    expect(await client.targets()).toEqual([]);
    expect(warn.mock.calls).toEqual([['no store; waiting up to 60s for the server']]);
  });

  it.each([
    ['after a minute', { forMs: 65_000 }],
    ['at once with several addresses', { servers: 2 }],
    ['at once without a quorum', { error: storeIsDown('n2', 'n3') }],
  ])('gives up %s', async (_, options) => {
    await expect((await stalled(options)).client.targets()).rejects.toThrow('no store');
  });

  it('does not wait for a daemon that is stopped', async () => {
    const { client, warn, server } = await stalled();
    await server?.stop();
    await expect(client.targets()).rejects.toThrow('refuses connections');
    expect(warn).not.toHaveBeenCalled();
  });

  it('never repeats the start', async () => {
    const { client, start } = await stalled();
    await expect(client.services.start({ service: 'shop', action: 'rollback', by: 'ann' })).rejects.toThrow();
    expect(start).toHaveBeenCalledOnce();
  });

  it('waits for the election, and repeats an upload that the stall has ended', async () => {
    const { client } = await stalled();
    const send = vi.fn().mockRejectedValueOnce(new ClusterError('transfer-failed', 'no store')).mockResolvedValue(7);
    const session = { endpoints: client.endpoints } as Session;
    expect(await pushToLeader({ clock: jumpingClock() }, session, async () => {}, { name: 'shop', send })).toBe(7);
  });
});

it.each([
  ['the only voter', true],
  ['a voter whose cluster has grown', false],
])('%s keeps a connection if it stalls during a ping: %s', async (_, staysAlone) => {
  const isOnlyVoter = vi.fn(() => true);
  const { client } = await stalled({ forMs: 0, isOnlyVoter });
  const timers = vi.spyOn(globalThis, 'setTimeout');
  onTestFinished(() => timers.mockRestore());
  await client.targets();
  isOnlyVoter.mockReturnValue(staysAlone);
  const [sendPing] = timers.mock.calls.find(([run, ms]) => ms === 10_000 && String(run).includes('sendPing')) ?? [];
  sendPing?.();
  expect(timers.mock.lastCall?.[1]).toBe(staysAlone ? 60_000 : 5_000);
});
