import { expect, it } from 'vitest';
import { memoryStore } from '../testing/memory-store.ts';
import { auditHeads } from './audit-heads.ts';

const head = (seq: number, letter = 'a') => ({ seq, hash: letter.repeat(64) });

it('stored audit heads are append-only: a restarted or conflicting chain changes nothing', async () => {
  const { store } = memoryStore();
  for (const seq of [3, 7]) await auditHeads(store, 'w1', head(seq));
  for (const other of [null, head(1, 'b'), head(7, 'b')]) {
    expect(await auditHeads(store, 'w1', other)).toEqual([head(3), head(7)]);
  }
  expect(await auditHeads(store, 'w2', null)).toEqual([]);
  for (let seq = 8; seq < 50; seq += 1) await auditHeads(store, 'w1', head(seq));
  const last = await auditHeads(store, 'w1', null);
  expect([last.length, last[0], last.at(-1)]).toEqual([32, head(18), head(49)]);
});
