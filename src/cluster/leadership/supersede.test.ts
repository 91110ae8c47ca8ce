import { expect, it } from 'vitest';
import { jumpingClock } from '../../../test/support/jumping-clock.ts';
import { keys } from '../../base/store-keys.ts';
import type { Logger } from '../../ports/logger.ts';
import { memoryStore } from '../testing/memory-store.ts';
import { supersedeOlderLeader } from './supersede.ts';

const record = (max: number): string =>
  JSON.stringify({
    nodeId: 'n1',
    address: 'n1:1',
    role: 'voter',
    status: 'active',
    incarnation: 'i',
    seq: 1,
    release: null,
    protocol: { min: 1, max },
    leaseId: 'a',
    heartbeatMs: 500,
  });

const agreed = { [keys.protocol]: JSON.stringify({ protocol: 2 }) };

/** Counts the takeovers by n2, which speaks protocol 2. `records` has the leader's record at each poll; null: none. */
async function countTakeovers(records: (string | null)[], start = agreed): Promise<number> {
  const stop = new AbortController();
  const { store, held } = memoryStore(start);
  const clock = jumpingClock();
  let taken = 0;
  const sleep = async (ms: number): Promise<void> => {
    const next = records.shift();
    if (next === undefined) stop.abort();
    else if (next === null) delete held[keys.node('n1')];
    else held[keys.node('n1')] = next;
    await clock.sleep(ms);
  };
  const takeFrom = async (): Promise<boolean> => {
    taken += 1;
    return true;
  };
  const leadership = { view: () => ({ leader: 'n1', epoch: 5, isLeader: false }), takeFrom } as never;
  const logger = { warn: () => undefined, debug: () => undefined } as unknown as Logger;
  await supersedeOlderLeader(
    { leadership, store, clock: { sleep }, logger, nodeId: 'n2', protocol: 2, heartbeatMs: 500 },
    stop.signal,
  );
  return taken;
}

it('a leader that lacks the agreed protocol is replaced, even if its record appears late', async () => {
  expect(await countTakeovers([record(1)])).toBe(1);
  expect(await countTakeovers([null, null, record(1)])).toBe(1);
});

it('a leader that lacks the protocol of the running update is replaced', async () => {
  expect(await countTakeovers([record(1)], { [keys.update]: JSON.stringify({ v: 2, protocol: 2 }) })).toBe(1);
  expect(await countTakeovers([record(1)], { [keys.update]: JSON.stringify({ v: 1 }) })).toBe(0);
});

it('a leader that speaks the agreed protocol stays, and is checked only once', async () => {
  expect(await countTakeovers([record(2), record(1)])).toBe(0);
});
