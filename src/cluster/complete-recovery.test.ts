import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { record as aRecord } from '../../test/scenarios/sample-record.ts';
import { jumpingClock } from '../../test/support/jumping-clock.ts';
import { keys } from '../base/store-keys.ts';
import type { Logger } from '../ports/logger.ts';
import { completeRecovery } from './complete-recovery.ts';
import { createJournal } from './journal/journal.ts';
import { readGeneration, saveGeneration } from './members/generation.ts';
import { memoryStore } from './testing/memory-store.ts';

let data: string;
beforeEach(() => {
  data = mkdtempSync(join(tmpdir(), 'refounded-'));
});
afterEach(() => rmSync(data, { recursive: true, force: true }));

const logger = { warn: () => undefined } as unknown as Logger;
const cluster = { clusterId: 'c1', createdAt: '2026-02-17T15:00:00Z' };

function former(more: Record<string, string> = {}) {
  const memory = memoryStore({
    [keys.cluster]: JSON.stringify(cluster),
    [keys.epoch]: '7',
    [keys.leader]: '{"node":"n2","epoch":8}',
    [keys.node('n2')]: '{}',
    [keys.member('n2')]: '{}',
    [keys.token('t')]: '{}',
    ...more,
  });
  const journal = createJournal(memory.store, jumpingClock(), 'n1', logger);
  return {
    ...memory,
    journal,
    complete: () => completeRecovery({ store: memory.store, journal, data, nodeId: 'n1', logger }),
  };
}

it('a node copies the cluster generation from the store without changing the store', async () => {
  const { held, complete } = former();
  const before = { ...held };
  await complete();
  expect([readGeneration(data), held]).toEqual(['1', before]);
});

it('a recovered store keeps its members, drops leader, heartbeats and tokens, and starts at a much higher epoch (P6)', async () => {
  saveGeneration(data, '2-aaaaaaaa');
  const gone = { [keys.voterHold]: '{}', [keys.cas]: '{"step":"done"}', [keys.audit('n1')]: '[]' };
  const { held, complete } = former({ ...gone, [keys.audit('w1')]: '[]' });
  await complete();
  expect(held).toEqual({
    [keys.cluster]: JSON.stringify({ ...cluster, founding: '2-aaaaaaaa' }),
    [keys.epoch]: '2000000',
    [keys.audit('w1')]: '[]',
    [keys.member('n2')]: '{}',
  });
  const settled = { ...held };
  await complete();
  expect([readGeneration(data), held]).toEqual(['2-aaaaaaaa', settled]);
});

it('recovery ends the running update, which could not continue and would block joins', async () => {
  const { held, journal, complete } = former({ [keys.epoch]: '1', [keys.leader]: '{"node":"n1","epoch":1}' });
  const { id } = await journal.create(aRecord({ n2: 'trial' }), 'an update');
  saveGeneration(data, '2-aaaaaaaa');
  await complete();
  expect(held[keys.update]).toBeUndefined();
  expect(await journal.get(id)).toMatchObject({ state: 'aborted', outcome: 'failed', reservation: null });
});
