import { describe, expect, it } from 'vitest';
import type { UpdateEvent } from '../../cluster/update/record.ts';
import type { Step } from '../../rollout/record.ts';
import { renderMarkup } from '../render/html.ts';
import { reportOf } from '../report.ts';
import { fakeEvent, fakeRecord, fakeTask } from '../testing/documents.ts';
import { timelineChart } from './chart.ts';
import { reportPage } from './report-page.ts';
import { timelineOf } from './timeline.ts';

const began = Date.parse('2026-02-17T15:00:00.000Z');
let number = 0;
/** @param seconds since the start of the update, by the clock of the leader that wrote the event */
function event(seconds: number, nodeId: string | null, change: Partial<UpdateEvent>): UpdateEvent {
  number += 1;
  return fakeEvent(number, { at: new Date(began + seconds * 1_000).toISOString(), kind: 'step', nodeId, ...change });
}
const step = (kind: string): Partial<UpdateEvent> => ({ step: { kind } as Step });
const waits = (what: string, seen: string): Partial<UpdateEvent> => ({
  kind: 'waiting',
  waiting: { nodeId: 'n2', what, seen, waitedMs: 0, atMostMs: 0 },
});

const record = fakeRecord({
  startedAt: new Date(began).toISOString(),
  endedAt: new Date(began + 30_000).toISOString(),
  tasks: [fakeTask('n2'), fakeTask('n1', { phase: 'rolled-back' })],
});
const events = [
  event(0, null, { kind: 'started' }),
  event(1, 'n2', step('stage')),
  event(4, 'n2', { kind: 'phase', phase: 'staged' }),
  event(5, 'n2', step('drain')),
  event(6, 'n2', step('activate')),
  event(7, 'n2', waits('n2 to be healthy', 'no answer')),
  event(8, 'n2', waits('n2 to be healthy', 'no quorum')),
  event(9, 'n2', step('trial')),
  event(12, 'n2', step('commit')),
  event(13, 'n2', { kind: 'phase', phase: 'committed' }),
  event(14, 'n1', { kind: 'leader', text: 'n2 leads now' }),
  // The new leader's clock is behind.
  event(2, 'n1', step('activate')),
  event(20, 'n1', { kind: 'failure', text: 'crashed' }),
  event(21, 'n1', step('rollback')),
];

describe('the timeline of an update', () => {
  it('has the steps of each node with their times and last waits', () => {
    const { lanes, marks, totalMs } = timelineOf(record, events);
    const entries = lanes.map(({ stretches }) =>
      stretches.map(({ part, fromMs, toMs }) => `${part} ${fromMs}-${toMs}`),
    );
    expect(entries).toEqual([
      [
        ...['stage 1000-4000', 'drain 5000-6000', 'activate 6000-7000', 'health 7000-9000'],
        ...['stability 9000-12000', 'commit 12000-13000'],
      ],
      ['activate 14000-21000', 'rollback 21000-30000'],
    ]);
    expect(lanes[0]?.stretches[3]?.waitedFor).toEqual(['n2 to be healthy: no quorum']);
    expect(marks.map(({ atMs, text }) => [atMs, text])).toEqual([
      [14_000, 'n2 leads now'],
      [20_000, 'n1: crashed'],
    ]);
    expect(totalMs).toBe(30_000);
  });

  it('has a lane for waits during which no node is active, such as a pause', () => {
    const canary = [
      event(1, 'n2', step('commit')),
      event(2, 'n2', { kind: 'phase', phase: 'committed' }),
      event(3, null, waits('an operator to resume', 'paused')),
      event(9, null, waits('an operator to resume', 'paused, 1 to go')),
      event(12, 'n1', step('drain')),
      event(13, null, waits('n1 to drain', '1 task')),
    ];
    const { lanes } = timelineOf(record, canary);
    expect(lanes.at(-1)).toMatchObject({
      nodeId: '',
      stretches: [{ part: 'wait', fromMs: 3_000, toMs: 12_000, waitedFor: ['an operator to resume: paused, 1 to go'] }],
    });
  });

  it('can be drawn for an update without events', () => {
    const fresh = timelineOf({ ...record, endedAt: '' }, []);
    expect(fresh).toMatchObject({ totalMs: 1, marks: [] });
    expect(renderMarkup(timelineChart(fresh, 'x'))).not.toContain('NaN');
  });
});

it('the HTML report escapes text from releases and operators', () => {
  const evil = `</title><script>alert(1)</script>" onload='x' \u202e`;
  const hostile = fakeRecord({
    ...record,
    startedBy: evil,
    operatorMust: evil,
    tasks: [fakeTask(evil)],
    failure: {
      nodeId: evil,
      kind: 'start',
      phase: 'trial',
      seen: evil,
      wanted: evil,
      next: evil,
      evidence: [evil, 'b'],
    },
  });
  const entries = [event(1, evil, { ...step('activate'), text: evil }), event(2, evil, { ...waits(evil, evil) })];
  const timeline = timelineOf(hostile, entries);
  const page = reportPage({ record: hostile, events: entries, timeline, report: reportOf(hostile, 0, 1) });
  expect(page).toContain("&lt;script>alert(1)&lt;/script>&quot; onload='x'");
  for (const bad of ['<script', `" onload`, '\u202e']) expect(page).not.toContain(bad);
  expect(page).toContain(`content="default-src 'none'; style-src 'unsafe-inline'"`);
});
