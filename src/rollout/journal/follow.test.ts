import { expect, it, onTestFinished } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { keys } from '../../base/store-keys.ts';
import type { UpdateEvent } from '../../cluster/update/record.ts';
import type { ChangedKey, Store } from '../../ports/store.ts';
import type { Rollout } from '../record.ts';
import { followEvents } from './follow.ts';

async function watching() {
  const clock = steppedClock();
  const stored: UpdateEvent[] = [];
  const seen = { numbers: [] as number[], reads: 0 };
  let onChange: (changed?: ChangedKey[]) => void = () => undefined;
  const watch: Store['watch'] = async (_, listener) => {
    onChange = listener;
    return { close: async () => undefined };
  };
  const get = async () => ({ id: 'u-1', state: 'running', outcome: null }) as Rollout;
  const list = async (_: string, { after = '' }) => {
    seen.reads += 1;
    return stored
      .filter(({ number }) => keys.event('u-1', number) > after)
      .map((event) => ({ value: JSON.stringify(event) }));
  };
  const store = { watch, list } as unknown as Store;
  const ending = new AbortController();
  onTestFinished(() => ending.abort());
  void (async () => {
    for await (const { number } of followEvents({ store, keys, get, clock }, 'u-1', 0, ending.signal))
      seen.numbers.push(number);
  })();
  await clock.pass(1);
  return {
    seen,
    clock,
    /** Stores the next event, and returns the change. */
    write(): ChangedKey {
      const number = stored.length + 1;
      const event = { number, updateId: 'u-1', kind: 'step', at: '', by: 'n1', epoch: 1, nodeId: null, text: '' };
      stored.push(event as UpdateEvent);
      return { key: keys.event('u-1', number), value: JSON.stringify(event), modRevision: number };
    },
    report(changed?: ChangedKey[]) {
      onChange(changed);
      return clock.pass(1);
    },
  };
}

it('passes reported events on without a read, and each only once', async () => {
  const { seen, write, report } = await watching();
  const [first, second] = [write(), write()];
  await report([first, second]);
  await report([second, write()]);
  expect(seen).toEqual({ numbers: [1, 2, 3], reads: 1 });
});

it('reads the events after a gap, after a report without keys, and if no report comes', async () => {
  const { seen, clock, write, report } = await watching();
  write();
  await report([write()]);
  expect(seen.numbers).toEqual([1, 2]);
  write();
  await report();
  expect(seen.numbers).toEqual([1, 2, 3]);
  write();
  await clock.pass(3_000);
  expect(seen.numbers).toEqual([1, 2, 3, 4]);
});

it('keeps no more than a hundred reported events in memory, and reads them instead', async () => {
  const { seen, write, report } = await watching();
  await Promise.all(Array.from({ length: 150 }, () => report([write()])));
  expect(seen).toEqual({ numbers: Array.from({ length: 150 }, (_, at) => at + 1), reads: 2 });
});
