/** Tests reads and writes of a record that is stored as a head and one key per node. */

import { describe, expect, it } from 'vitest';
import { record as aRecord } from '../../../test/scenarios/sample-record.ts';
import { jumpingClock } from '../../../test/support/jumping-clock.ts';
import { keys } from '../../base/store-keys.ts';
import { agreedProtocol } from '../../cluster/journal/agreed-protocol.ts';
import { createJournal } from '../../cluster/journal/journal.ts';
import { memoryStore } from '../../cluster/testing/memory-store.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import type { Logger } from '../../ports/logger.ts';
import { withPhase } from '../change.ts';
import type { Change } from '../strategy.ts';

const logger = { warn: () => undefined } as unknown as Logger;

/** An update of three voters and the given number of workers. */
function wide(workers: number, protocol = 9): UpdateRecord {
  const record = aRecord({}, { protocol });
  const [first] = record.tasks as [UpdateRecord['tasks'][number]];
  const more = Array.from({ length: workers }, (_, at) => ({ ...first, nodeId: `w${at}`, role: 'worker' as const }));
  return { ...record, tasks: [...record.tasks, ...more] };
}

function cluster() {
  const calls: string[] = [];
  const memory = memoryStore({}, (call, key) => void calls.push(`${call} ${key}`));
  memory.put(keys.epoch, '1');
  const journalOf = (nodeId: string) => createJournal(memory.store, jumpingClock(), nodeId, logger);
  return { memory, calls, journalOf };
}

const staged =
  (nodeId: string) =>
  (now: UpdateRecord): Change<UpdateRecord> => ({
    record: withPhase(now, nodeId, 'staged'),
    events: [{ kind: 'phase', nodeId, text: 'staged' }],
    quarantine: null,
  });

describe('a record in parts', () => {
  it('writes only the head and one node per step, with 3 nodes and with 1,000 (P12)', async () => {
    const bytes = [];
    for (const workers of [0, 1_000]) {
      const { memory, calls, journalOf } = cluster();
      const journal = journalOf('n1');
      const { id } = await journal.create(wide(workers), 'an update');
      const before = { ...memory.held };
      calls.length = 0;
      await journal.change(id, 1, staged('n2'));
      expect(calls).toHaveLength(1);
      const written = Object.entries(memory.held).filter(([key, value]) => before[key] !== value);
      expect(written.map(([key]) => key.split('/')[2]).sort()).toEqual(['events', 'tasks', 'update']);
      bytes.push(written.reduce((sum, [, value]) => sum + value.length, 0));
    }
    expect((bytes[1] ?? 0) / (bytes[0] ?? 1)).toBeLessThan(1.05);
  });

  it('is read as one record in update order, including later changes', async () => {
    const { journalOf } = cluster();
    const [leader, other] = [journalOf('n1'), journalOf('n2')];
    const begun = await leader.create(wide(300), 'an update');
    expect(await other.current()).toEqual(begun);
    for (const nodeId of ['w7', 'n3']) await leader.change(begun.id, 1, staged(nodeId));
    expect(await other.current()).toEqual(await leader.current());
    expect((await other.current())?.tasks.filter(({ phase }) => phase === 'staged')).toHaveLength(2);
  });

  it('is read again if its tasks change between reading the head and the tasks', async () => {
    const { memory, journalOf } = cluster();
    const [leader, other] = [journalOf('n1'), journalOf('n2')];
    const { id } = await leader.create(wide(2), 'an update');
    const { changes } = memory.store;
    let overtaken = 0;
    memory.store.changes = async (prefix, since) => {
      overtaken += 1;
      if (overtaken === 1) await leader.change(id, 1, staged('w0'));
      return changes(prefix, since);
    };
    const seen = await other.current();
    expect(overtaken).toBe(2);
    expect(seen?.lastEvent).toBe(2);
    expect(seen?.tasks.find(({ nodeId }) => nodeId === 'w0')?.phase).toBe('staged');
  });

  it('writes a change of all nodes as a new set, which is unused until the head refers to it (P5)', async () => {
    const { memory, journalOf } = cluster();
    const journal = journalOf('n1');
    const { id } = await journal.create(wide(300), 'an update');
    const all = (now: UpdateRecord): Change<UpdateRecord> => ({
      record: { ...now, tasks: now.tasks.map((task) => ({ ...task, phase: 'staged' as const })) },
      events: [],
      quarantine: null,
    });
    const { txn } = memory.store;
    let left = 2;
    memory.store.txn = async (...given) => {
      left -= 1;
      if (left < 0) throw new Error('the leader dies');
      return txn(...given);
    };
    await expect(journal.change(id, 1, all)).rejects.toThrow('the leader dies');
    expect((await journalOf('n2').current())?.tasks.every(({ phase }) => phase === 'pending')).toBe(true);
    memory.store.txn = txn;
    await journal.change(id, 1, all);
    expect((await journalOf('n2').current())?.tasks.every(({ phase }) => phase === 'staged')).toBe(true);
  });

  it('is stored as a single value when the update ends, and leaves no task keys', async () => {
    const { memory, journalOf } = cluster();
    const journal = journalOf('n1');
    const { id } = await journal.create(wide(5), 'an update');
    const end = (now: UpdateRecord): Change<UpdateRecord> => ({
      record: { ...now, state: 'aborted', outcome: 'failed' },
      events: [],
      quarantine: null,
    });
    await journal.change(id, 1, end);
    expect(JSON.parse(memory.held[keys.updateRecord(id)] ?? '')).toMatchObject({ v: 1, outcome: 'failed' });
    expect(Object.keys(memory.held).filter((key) => key.startsWith(keys.tasks(id)))).toEqual([]);
  });

  it('replaces the single value of an update that 0.1.0 began, at the next write', async () => {
    const { memory, journalOf } = cluster();
    const { protocol: _, ...stored } = wide(1);
    memory.put(keys.update, JSON.stringify(stored));
    const changed = await journalOf('n1').change(stored.id, 1, staged('w0'));
    expect(JSON.parse(memory.held[keys.update] ?? '')).toMatchObject({ v: 2, nodes: 4 });
    expect(await journalOf('n2').current()).toEqual(changed);
    expect(changed.tasks.map(({ phase }) => phase)).toEqual(['pending', 'pending', 'pending', 'staged']);
  });

  it('lowers the agreed protocol if a node or the target does not speak it (P11)', async () => {
    const { memory, journalOf } = cluster();
    const journal = journalOf('n1');
    expect(await journal.agree(9, 1)).toBe(true);
    expect(await journal.agree(9, 1)).toBe(false);
    const agreed = () => agreedProtocol({ value: memory.held[keys.protocol] ?? '' });
    expect(agreed()).toBe(9);
    await journal.create(wide(1, 8), 'an update');
    expect(agreed()).toBe(8);
    expect(await journal.agree(9, 1)).toBe(false); // An update runs.
  });

  it('batches concurrent changes of several nodes into few transactions', async () => {
    const { calls, journalOf } = cluster();
    const journal = journalOf('n1');
    const { id } = await journal.create(wide(100), 'an update');
    calls.length = 0;
    await Promise.all(Array.from({ length: 100 }, (_, at) => journal.change(id, 1, staged(`w${at}`))));
    expect(calls.length).toBeLessThan(10);
    expect((await journalOf('n2').current())?.tasks.filter(({ phase }) => phase === 'staged')).toHaveLength(100);
  });
});
