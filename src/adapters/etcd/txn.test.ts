import { GRPCResourceExhastedError } from 'etcd3';
import { expect, it } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import type { KeyValue } from '../../ports/store.ts';
import type { Endpoint } from './connect.ts';
import { createEtcdFailover } from './failover.ts';
import { runTxn } from './txn.ts';

it('a transaction that fills the store succeeds if it was applied and fails otherwise', async () => {
  const full = new GRPCResourceExhastedError('8 RESOURCE_EXHAUSTED: etcdserver: mvcc: database space exceeded');
  const endpoint = { address: 'n1:1', client: { kv: { txn: () => Promise.reject(full) } } } as unknown as Endpoint;
  const clock = steppedClock();
  const write = (value: string): Promise<number> => {
    const read = async (key: string): Promise<KeyValue> => ({ key, value, modRevision: 7, leaseId: '' });
    const options = {
      failover: createEtcdFailover([endpoint], clock, 1_000),
      clock,
      requestTimeoutMs: 1_000,
      hedgeMs: 250,
      read,
    };
    return runTxn(options, [{ key: '/k', modRevision: 3 }], [{ put: '/k', value: 'ours' }]);
  };
  expect(await write('ours')).toBe(7);
  await expect(write('of before')).rejects.toMatchObject({ code: 'disk' });
});
