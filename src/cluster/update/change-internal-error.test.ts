import { describe, expect, it } from 'vitest';
import { record as aRecord } from '../../../test/scenarios/sample-record.ts';
import type { Failure } from '../../rollout/record.ts';
import { recordInternalError } from './change.ts';

const failure: Failure = {
  nodeId: 'n2',
  kind: 'start',
  phase: 'trial',
  seen: 'started 3 times of 3',
  wanted: 'a daemon that stays up',
  next: 'fix the build',
  evidence: [],
};

function recordWith(phase: 'rolling-back' | 'trial', task: { failure?: Failure; direction?: 'forward' | 'back' }) {
  const record = aRecord({ n2: phase });
  return { ...record, tasks: record.tasks.map((one) => (one.nodeId === 'n2' ? { ...one, ...task } : one)) };
}

describe('an update that ends with an internal error', () => {
  it('does not quarantine the release for that error', () => {
    expect(recordInternalError(recordWith('trial', {}), 'a line threw', [])).toMatchObject({ quarantine: null });
  });

  it('quarantines a release that a node was already rolling back from (P10)', () => {
    const change = recordInternalError(recordWith('rolling-back', { failure }), 'a line threw', []);
    expect(change).toMatchObject({ quarantine: failure, record: { outcome: 'failed', failure: { kind: 'internal' } } });
  });

  it('quarantines nothing if the node failed for another reason or during a revert', () => {
    const asked: Failure = { ...failure, kind: 'operator' };
    for (const task of [{ failure: asked }, { failure, direction: 'back' as const }]) {
      expect(recordInternalError(recordWith('rolling-back', task), 'a line threw', []).quarantine).toBeNull();
    }
  });
});
