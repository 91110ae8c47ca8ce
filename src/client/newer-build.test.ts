import { describe, expect, it } from 'vitest';
import { record } from '../../test/scenarios/sample-record.ts';
import type { UpdateRecord } from '../cluster/update/record.ts';
import type { TaskPhase } from '../rollout/record.ts';
import { exitOfRecord } from './exit-codes.ts';
import { applyRecord, startView, viewLines } from './live-view.ts';
import { reportLines, updatesTable } from './render/report.ts';
import { paintAll } from './render/text.ts';
import { reportOf } from './report.ts';

/** A record from a future build, with an unknown value in every enumerated field. */
const newer = {
  ...record({ n2: 'warming-up' as TaskPhase }),
  state: 'resting',
  outcome: 'half-way',
  requested: 'hold',
} as unknown as UpdateRecord;

describe('a record written by a newer build (P11)', () => {
  it('shows an unknown phase unchanged in the live view', () => {
    const view = applyRecord(startView('', null, 0), newer, 0);
    expect(paintAll(viewLines(view, 1_000), false)).toMatch(/n2 +warming-up/);
  });

  it('shows an unknown outcome unchanged, and does not treat it as success', () => {
    expect(paintAll(reportLines(reportOf(newer, 0, 0)), false)).toContain('half-way');
    const row = { ...newer, target: newer.target, nodes: 3 };
    expect(paintAll(updatesTable([row]), false)).toContain('half-way');
    expect(exitOfRecord(newer)).toBe(1);
  });
});
