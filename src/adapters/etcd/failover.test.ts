import { GRPCResourceExhastedError, GRPCUnknownError } from 'etcd3';
import { describe, expect, it } from 'vitest';
import { isUnanswered, storeError } from './failover.ts';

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
