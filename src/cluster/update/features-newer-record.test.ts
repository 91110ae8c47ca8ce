import { describe, expect, it } from 'vitest';
import { record } from '../../../test/scenarios/sample-record.ts';
import { parseEvent, parseRecord } from '../../rollout/journal/stored-record.ts';
import { type RolloutState, stateTransitions, type TaskPhase, taskTransitions } from '../../rollout/record.ts';
import { refuseNewerRecord } from './features.ts';
import type { UpdateRecord } from './record.ts';

const withTask = (change: object): UpdateRecord => {
  const made = record();
  return { ...made, tasks: made.tasks.map((task) => (task.nodeId === 'n2' ? { ...task, ...change } : task)) };
};
const newer: [what: string, record: UpdateRecord][] = [
  ['state', { ...record(), state: 'resting' as RolloutState }],
  ['requested', { ...record(), requested: 'hold' as 'pause' }],
  ['options.onFailure', record({}, { options: { ...record().options, onFailure: 'ask' as 'abort' } })],
  ['phase of n2', withTask({ phase: 'warming-up' })],
  ['direction of n2', withTask({ direction: 'sideways' })],
  ['role of n2', withTask({ role: 'witness' })],
];

describe('the record of a newer build (P11)', () => {
  it.each(newer)('with an unknown %s can be read unchanged for display', (_, written) => {
    expect(parseRecord(JSON.stringify(written))).toEqual(written);
  });

  it.each(newer)('with an unknown %s is not acted on, and the error names the value', (what, written) => {
    expect(() => refuseNewerRecord(written, 'n1')).toThrow(
      expect.objectContaining({
        code: 'operator-needed',
        message: expect.stringContaining('newer build'),
        detail: expect.objectContaining({ nodeId: 'n1', seen: expect.stringContaining(`${what}: `) }),
      }),
    );
  });

  it('is acted on despite unknown fields, steps and failures, which decide nothing', () => {
    const written = {
      ...withTask({ failure: { nodeId: 'n2', kind: 'weather', seen: 'rain', wanted: 'none' }, mood: 'good' }),
      intent: { kind: 'dance', nodeId: 'n2' },
      pace: 7,
    };
    const parsed = parseRecord(JSON.stringify(written));
    expect(parsed).toEqual(written);
    expect(() => refuseNewerRecord(parsed, 'n1')).not.toThrow();
  });

  it('is accepted in every state and phase that this build knows', () => {
    for (const phase of Object.keys(taskTransitions) as TaskPhase[]) refuseNewerRecord(withTask({ phase }), 'n1');
    for (const state of Object.keys(stateTransitions) as RolloutState[]) {
      refuseNewerRecord({ ...record(), state }, 'n1');
    }
  });

  it('has readable events even if their kind is unknown', () => {
    const event = { number: 3, updateId: 'u-1', kind: 'song', text: 'la', at: '', by: 'n1', epoch: 1, nodeId: null };
    expect(parseEvent(JSON.stringify(event))).toEqual(event);
  });
});
