import { GRPCResourceExhastedError, GRPCUnavailableError, GRPCUnknownError } from 'etcd3';
import { describe, expect, it, vi } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import type { Endpoint } from './connect.ts';
import { createEtcdFailover, isUnanswered, storeError } from './failover.ts';

describe('an error from an etcd member', () => {
  it.each(['2 UNKNOWN: context deadline exceeded', '2 UNKNOWN: context canceled'])(
    "counts as no response if the member's own deadline expired: %s",
    (words) => {
      const error = new GRPCUnknownError(words);
      expect(isUnanswered(error)).toBe(true);
      expect(storeError(error, [])).toMatchObject({ code: 'unavailable' });
    },
  );

  it('is a refusal otherwise', () => {
    const error = new GRPCUnknownError('2 UNKNOWN: duplicate key given in txn request');
    expect(isUnanswered(error)).toBe(false);
    expect(storeError(error, [])).toMatchObject({ code: 'internal' });
  });

  it('means a full store only if it says so, and a rate limit is retried', () => {
    const classify = (words: string): [boolean, string] => {
      const error = new GRPCResourceExhastedError(`8 RESOURCE_EXHAUSTED: ${words}`);
      return [isUnanswered(error), storeError(error, []).code];
    };
    expect(classify('etcdserver: mvcc: database space exceeded')).toEqual([false, 'disk']);
    expect(classify('etcdserver: too many requests')).toEqual([true, 'unavailable']);
    expect(classify('Bandwidth exhausted or memory limit exceeded')).toEqual([true, 'unavailable']);
    expect(classify('Received message larger than max (9 vs. 8)')).toEqual([false, 'internal']);
  });
});

it.each([
  ['Channel closed before call started', 'written'],
  ['Connection dropped', 'unavailable'],
])('a write is repeated only if it never left this process: %s', async (words, expected) => {
  const clock = steppedClock();
  const failover = createEtcdFailover([{ address: '127.0.0.1:2379' } as Endpoint], clock, 1_000);
  const write = vi
    .fn()
    .mockRejectedValueOnce(new GRPCUnavailableError(`14 UNAVAILABLE: ${words}`))
    .mockResolvedValue('written');
  const result = failover.request('write', write).catch(({ code }) => code);
  await clock.pass(500);
  expect(await result).toBe(expected);
});
