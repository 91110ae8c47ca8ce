import { GRPCOutOfRangeError, GRPCUnavailableError } from 'etcd3';
import { expect, it, vi } from 'vitest';
import { systemClock } from '../system-clock.ts';
import { createEtcdMaintenance } from './maintenance.ts';

const kv = vi.hoisted(() => ({ range: async () => ({ header: { revision: '7' } }), compact: vi.fn() }));
vi.mock('./connect.ts', () => ({
  callDeadline: () => ({}),
  connectEndpoint: (address: string) => ({ address, client: { kv } }),
}));

it('compaction recognises an already compacted revision by its gRPC status, and reports other errors', async () => {
  const { compact } = createEtcdMaintenance({ endpoints: ['n1:1'], tls: undefined, clock: systemClock });
  kv.compact.mockRejectedValueOnce(new GRPCOutOfRangeError('any text'));
  await expect(compact()).resolves.toBeUndefined();
  kv.compact.mockRejectedValueOnce(new GRPCUnavailableError('any text'));
  await expect(compact()).rejects.toMatchObject({ code: 'unavailable' });
});
