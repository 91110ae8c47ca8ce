import { expect, it } from 'vitest';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { trackEndedUpdates } from './metrics.ts';

it('metrics count an update once, on its last leader, and skip updates from before the start', async () => {
  const records: UpdateRecord[] = [];
  const end = (id: string, leader: string, endedAt: string): void =>
    void records.unshift({ id, leader, endedAt } as UpdateRecord);
  const journal = {
    list: async () => records as never,
    get: async (id: string) => records.find((one) => one.id === id) ?? null,
  };
  end('u-1', 'n1', '2026-02-17T14:00:00Z');
  const on = (nodeId: string) => {
    const ask = trackEndedUpdates({ journal, nodeId, clock: { wallIso: () => '2026-02-17T15:00:00Z' } });
    return async () => (await ask()).map(({ id }) => id);
  };
  const [n1, n2] = [on('n1'), on('n2')];
  expect([await n1(), await n2()]).toEqual([[], []]);
  end('u-2', 'n2', '2026-02-17T15:10:00Z');
  end('u-3', 'n1', '2026-02-17T15:20:00Z');
  end('u-4', 'n1', '');
  expect([await n1(), await n2(), await n1(), await n2()]).toEqual([['u-3'], ['u-2'], [], []]);
});
