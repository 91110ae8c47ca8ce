import { expect, it } from 'vitest';
import { ClusterError, type ErrorCode } from '../../errors.ts';
import type { Endpoint } from './connect.ts';
import { createReads } from './reads.ts';

type Range = { key: Buffer };

/** A store in which each key has itself as its value. */
function setup(txnFails?: ErrorCode) {
  const requests: string[] = [];
  const answer = ({ key }: Range) => ({ kvs: [{ value: key }], count: '1', header: { revision: '7' } });
  const kv = {
    async range(range: Range) {
      requests.push(`range ${range.key}`);
      return answer(range);
    },
    async txn({ success }: { success: { request_range: Range }[] }) {
      requests.push(`txn of ${success.length}`);
      if (txnFails !== undefined) throw new ClusterError(txnFails, 'no');
      const responses = success.map((one) => ({ response_range: answer(one.request_range) }));
      return { responses, header: { revision: '7' } };
    },
  };
  const reads = createReads({ request: (_, call) => call({ client: { kv } } as unknown as Endpoint, 1_000) });
  const read = async (...keys: string[]) => {
    const { answers, revision } = await reads(keys.map((key) => ({ key: Buffer.from(key) })));
    return `${answers.map(({ kvs }) => kvs[0]?.value).join('+')}@${revision}`;
  };
  return { requests, read };
}

it('reads of one turn share a request, and each gets its own answers', async () => {
  const { requests, read } = setup();
  expect(await Promise.all([read('a'), read('b', 'c'), read('d')])).toEqual(['a@7', 'b+c@7', 'd@7']);
  expect(requests).toEqual(['txn of 4']);
});

it('a read never joins a request that was sent before it', async () => {
  const { requests, read } = setup();
  const first = read('a');
  await new Promise((resume) => setImmediate(resume));
  await Promise.all([first, read('b')]);
  expect(requests).toEqual(['range a', 'range b']);
});

it("a batch of reads stays below etcd's limit of operations", async () => {
  const { requests, read } = setup();
  const keys = Array.from({ length: 70 }, (_, at) => `k${at}`);
  expect(await Promise.all(keys.map((key) => read(key)))).toEqual(keys.map((key) => `${key}@7`));
  expect(requests).toEqual(['txn of 32', 'txn of 32', 'txn of 6']);
});

it('a full store that refuses the transaction still answers each read', async () => {
  const { read } = setup('disk');
  expect(await Promise.all([read('a'), read('b')])).toEqual(['a@7', 'b@7']);
});

it('reads that get no response are not sent again, so they keep their deadline', async () => {
  const { requests, read } = setup('unavailable');
  const results = await Promise.allSettled([read('a'), read('b')]);
  expect([results.map(({ status }) => status), requests]).toEqual([['rejected', 'rejected'], ['txn of 2']]);
});
