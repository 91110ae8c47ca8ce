import { describe, expect, it } from 'vitest';
import { endedStates, inFlightPhases, stateTransitions, taskTransitions } from '../../rollout/record.ts';

const reachable = <S extends string>(table: Record<S, readonly S[]>, from: S, without: readonly S[] = []): Set<S> => {
  const seen = new Set<S>([from]);
  for (const state of seen) for (const next of table[state]) if (!without.includes(next)) seen.add(next);
  return seen;
};

describe('the phases of a node in an update', () => {
  it('can all be reached, and each leads to an end', () => {
    const all = Object.keys(taskTransitions) as (keyof typeof taskTransitions)[];
    expect([...reachable(taskTransitions, 'pending')].sort()).toEqual(all.sort());
    for (const phase of all) {
      const ends = [...reachable(taskTransitions, phase)].filter((one) => taskTransitions[one].length === 0);
      expect(ends, phase).not.toEqual([]);
    }
  });

  it('allow a commit only from a trial, or from a rollback if the response to the commit was lost', () => {
    expect(reachable(taskTransitions, 'pending', ['trial', 'rolling-back']).has('committed')).toBe(false);
  });

  it('end a trial only with a commit or a rollback', () => {
    expect([...taskTransitions.trial].sort()).toEqual(['committed', 'rolled-back', 'rolling-back']);
  });

  it('are never both final and in flight', () => {
    for (const phase of inFlightPhases) expect(taskTransitions[phase], phase).not.toEqual([]);
  });
});

describe('the states of an update', () => {
  it('have no transition out of a final state', () => {
    for (const state of endedStates) expect(stateTransitions[state]).toEqual([]);
  });

  it('allow only one revert', () => {
    expect(reachable(stateTransitions, 'reverting').has('running')).toBe(false);
    expect(stateTransitions.reverting).not.toContain('reverting');
    expect([...stateTransitions.reverting].sort()).toEqual(['aborted', 'reverted']);
  });
});
