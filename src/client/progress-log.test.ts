import { describe, expect, it } from 'vitest';
import { steppedClock } from '../../test/support/stepped-clock.ts';
import type { UpdateEvent, UpdateRecord } from '../cluster/update/record.ts';
import { createHeldLine, createProgressLog } from './progress-log.ts';
import { fakeEvent, fakeRecord, fakeTask } from './testing/documents.ts';

type Draft = Partial<UpdateEvent>;

const wait = (nodeId: string | null, what: string, waitedMs = 0): Draft => ({
  kind: 'waiting',
  nodeId,
  text: `waiting for ${what}`,
  waiting: { nodeId, what, seen: `seen after ${waitedMs}`, waitedMs, atMostMs: 60_000 },
});
const commit = (nodeId: string): Draft => ({ nodeId, phase: 'committed', text: 'committed' });
const updateOf = (nodeId: string): Draft[] => [
  { nodeId, phase: 'staged' },
  { nodeId, kind: 'step', step: { kind: 'drain', nodeId, address: '' } },
  wait(nodeId, `drain ${nodeId}`),
  wait(nodeId, 'health'),
  wait(nodeId, 'health', 500),
  { nodeId, phase: 'trial' },
  commit(nodeId),
];

function logOf(drafts: Draft[], record: UpdateRecord = fakeRecord(), after = 0): string[] {
  const lineOf = createProgressLog(record, after);
  return drafts.flatMap((draft, index) => lineOf(fakeEvent(after + index + 1, draft)) ?? []);
}

describe('the progress log of an update', () => {
  it('prints each wait once and counts finished nodes, including skipped ones', () => {
    const tasks = [fakeTask('n1', { phase: 'skipped' }), fakeTask('n2'), fakeTask('n3')];
    expect(logOf(['n2', 'n3'].flatMap(updateOf), fakeRecord({ tasks }))).toEqual([
      'n2: waiting for health',
      'n2: committed (2 of 3 done)',
      'n3: waiting for health',
      'n3: committed (3 of 3 done)',
    ]);
  });

  it('prints the latest omitted line after 20 s of silence, once, and none after a newer line', async () => {
    const clock = steppedClock();
    const printed: string[] = [];
    const omitted = createHeldLine(clock);
    for (const text of ['drain n2', 'activate n2']) {
      expect(printed).toEqual([]);
      omitted.hold(async () => void printed.push(text));
      await clock.pass(10_000);
    }
    omitted.hold(async () => void printed.push('commit n2'));
    omitted.drop();
    await clock.pass(60_000);
    expect(printed).toEqual(['activate n2']);
  });

  it('prints operator requests, and the wait of a second pause', () => {
    const paused = wait(null, 'an operator to resume');
    const request: Draft = { kind: 'step', nodeId: null, text: 'ann requested pause' };
    const once = [request.text, paused.text];
    expect(logOf([request, paused, paused, request, paused])).toEqual([...once, ...once]);
  });

  it('counts only the updated nodes in a revert', () => {
    const revert: Draft = { kind: 'step', nodeId: null, step: { kind: 'revert' } };
    const lines = logOf([commit('n2'), commit('n3'), revert, revert, commit('n3')]);
    expect(lines.at(-1)).toBe('n3: committed (1 of 2 reverted)');
  });

  it('continues the count of the record with --from', () => {
    const tasks = [fakeTask('n2'), fakeTask('n3'), fakeTask('n1', { phase: 'trial' })];
    const lines = logOf([commit('n3'), commit('n1')], fakeRecord({ tasks, lastEvent: 9 }), 8);
    expect(lines).toEqual(['n3: committed', 'n1: committed (3 of 3 done)']);
  });

  it('prints unknown kinds of events and unknown phases (P11)', () => {
    expect(logOf([{ kind: 'new' as never }, { phase: 'new' as never }])).toEqual(['n2: event 1', 'n2: event 2']);
  });

  const workers = Array.from({ length: 1000 }, (_, index) => `w${index}`);
  const large = fakeRecord({ tasks: workers.map((nodeId) => fakeTask(nodeId, { role: 'worker' })) });

  it('has ten lines for 1,000 healthy workers', () => {
    const tenths = Array.from({ length: 10 }, (_, index) => `${(index + 1) * 100} of 1000 done`);
    expect(logOf(workers.flatMap(updateOf), large)).toEqual(tenths);
  });

  it('names a canary, a slow worker and a failed worker among 1,000', () => {
    const drafts: Draft[] = [
      wait('w0', 'an operator to resume'),
      wait('w7', 'health'),
      wait('w7', 'health', 20_000),
      { kind: 'failure', nodeId: 'w7', text: 'crashed' },
      { nodeId: 'w7', phase: 'rolled-back', text: 'rolled back' },
    ];
    expect(logOf(drafts, large)).toEqual([
      'w0: waiting for an operator to resume',
      'w7: waiting for health',
      'w7: crashed',
      'w7: rolled back',
    ]);
  });
});
