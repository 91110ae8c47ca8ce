import { describe, expect, it } from 'vitest';
import { record as aRecord } from '../../../test/scenarios/sample-record.ts';
import { jumpingClock } from '../../../test/support/jumping-clock.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Failure } from '../../rollout/record.ts';
import type { Change } from '../../rollout/strategy.ts';
import { memoryStore } from '../testing/memory-store.ts';
import { recordOutcome } from '../update/change.ts';
import type { UpdateRecord } from '../update/record.ts';
import { createJournal } from './journal.ts';

function journalOn() {
  const fault: { of: string; answer: ClusterError | null } = { of: '', answer: null };
  const memory = memoryStore({}, (_call, key) => {
    if (key === fault.of && fault.answer !== null) throw fault.answer;
  });
  memory.put(keys.epoch, '1');
  const warned: string[] = [];
  const logger = { warn: (_fields: object, text: string) => void warned.push(text) } as unknown as Logger;
  return { ...memory, memory, fault, warned, journal: createJournal(memory.store, jumpingClock(), 'n1', logger) };
}

const failure = (nodeId: string): Failure => ({
  nodeId,
  kind: 'stability',
  phase: 'trial',
  seen: 'it died',
  wanted: 'it to live',
  next: 'fix it',
  evidence: [],
});

describe('the journal', () => {
  it("tells the leader's own write from an operator's request, also one that arrives on this node", async () => {
    const { journal, store } = journalOn();
    const { id } = await journal.create(aRecord(), 'an update');
    const same = (record: UpdateRecord): Change<UpdateRecord> => ({ record, events: [], quarantine: null });
    const isOwn = async () => journal.wrote((await store.get(keys.update))?.modRevision ?? 0);
    await journal.change(id, 1, same);
    expect(await isOwn()).toBe(true);
    await journal.request(id, same);
    expect(await isOwn()).toBe(false);
  });

  it('creates an update even if old updates cannot be pruned', async () => {
    const { journal, fault, warned } = journalOn();
    Object.assign(fault, { of: keys.updates, answer: new ClusterError('unavailable', 'the store does not answer') });
    const record = aRecord();
    await expect(journal.create(record, 'an update')).resolves.toMatchObject({ id: record.id });
    expect(await journal.current()).toMatchObject({ id: record.id });
    expect(warned).toHaveLength(1);
  });

  it('refuses an update to a release that was quarantined after preflight (P10)', async () => {
    const { journal, memory } = journalOn();
    const record = aRecord();
    const { buildHash } = record.target;
    await journal.setQuarantine({ buildHash, why: 'it is bad', at: '', by: 'ann', evidence: null });
    await expect(journal.create(record, 'an update')).rejects.toMatchObject({ code: 'quarantined' });
    expect(await memory.store.get(keys.update)).toBe(null);
    await journal.setQuarantine({ buildHash, lift: true });
    await expect(journal.create(record, 'an update')).resolves.toMatchObject({ id: record.id });
  });

  it('quarantines a failed release together with the record, and keeps an existing entry (P10)', async () => {
    for (const by of ['ann', null]) {
      const { journal, memory } = journalOn();
      const record = await journal.create(aRecord({ n2: 'rolling-back' }), 'an update');
      const { buildHash } = record.target;
      if (by !== null) await journal.setQuarantine({ buildHash, why: 'leaks', at: '', by, evidence: null });
      const step = { kind: 'rolledBack', nodeId: 'n2', failure: failure('n2') } as const;
      await journal.change(record.id, 1, (now) => recordOutcome(now, step, { kind: 'ok', ms: 0 }));
      expect(await journal.quarantine(buildHash)).toMatchObject({ by: by ?? record.id });
      expect(Object.values(memory.held).join()).toContain('"phase":"rolled-back"');
    }
  });

  it('keeps the existing entry when an operator quarantines a release again', async () => {
    const { journal } = journalOn();
    const entry = { buildHash: 'b'.repeat(64), why: 'first', at: '', by: 'u-1', evidence: null };
    await journal.setQuarantine(entry);
    await journal.setQuarantine({ ...entry, why: 'second', by: 'ann' });
    expect(await journal.quarantine(entry.buildHash)).toEqual(entry);
  });

  it('reports a stale epoch, not an internal error, when the next leader has advanced the record (P6)', async () => {
    const { journal, put } = journalOn();
    const record = await journal.create(aRecord({ n2: 'rolling-back' }), 'an update');
    const overtaken = journal.change(record.id, 1, () => {
      put(keys.epoch, '2');
      throw new ClusterError('internal', 'illegal transition of n2');
    });
    await expect(overtaken).rejects.toMatchObject({ code: 'stale-epoch' });
    const ours = journal.change(record.id, 2, () => {
      throw new ClusterError('internal', 'illegal transition of n2');
    });
    await expect(ours).rejects.toMatchObject({ code: 'internal' });
  });

  it('does not fail a write for the next update because of a late write for an ended one', async () => {
    const { journal } = journalOn();
    const { id } = await journal.create(aRecord(), 'an update');
    const keep = (now: UpdateRecord): Change<UpdateRecord> => ({ record: now, events: [], quarantine: null });
    const asked = [journal.change(id, 1, keep), journal.change('u-before', 1, keep), journal.change(id, 1, keep)];
    const answers = await Promise.allSettled(asked);
    expect(answers.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled']);
  });

  it('reports an unreadable running record with exit code 5 and instructions', async () => {
    const { journal, put } = journalOn();
    const record = aRecord();
    for (const text of ['{', JSON.stringify({ ...record, v: 2 })]) {
      put(keys.update, text);
      await expect(journal.current()).rejects.toMatchObject({ code: 'operator-needed', detail: { nodeId: 'n1' } });
      await expect(journal.get(record.id)).rejects.toMatchObject({ code: 'operator-needed' });
      await expect(journal.create(record, 'another')).rejects.toMatchObject({ code: 'operator-needed' });
    }
  });

  it('reads ended updates while the running one is unreadable, and lists unreadable records', async () => {
    const { journal, put } = journalOn();
    put(keys.update, 'no record at all');
    put(keys.updateRecord('u-1'), JSON.stringify(aRecord({}, { id: 'u-1', state: 'done', outcome: 'committed' })));
    put(keys.updateRecord('u-0'), JSON.stringify({ ...aRecord(), id: 'u-0', v: 2, state: 'resting', outcome: null }));
    expect(await journal.get('u-1')).toMatchObject({ id: 'u-1', outcome: 'committed' });
    const list = await journal.list(0);
    expect(list.map((one) => [one.id, one.state])).toEqual([
      ['?', 'unreadable'],
      ['u-1', 'done'],
      ['u-0', 'resting'],
    ]);
  });
});
