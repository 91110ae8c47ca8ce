import { describe, expect, it } from 'vitest';
import {
  applyDisconnect,
  applyEvent,
  applyRecord,
  applyStatus,
  eventText,
  startView,
  type View,
  viewLines,
  waitingLeftMs,
} from './live-view.ts';
import { fit, paintAll } from './render/text.ts';
import { fakeEvent, fakeRecord, fakeStatus, fakeTask } from './testing/documents.ts';

const waiting = {
  nodeId: 'n2',
  code: 'stability' as const,
  what: 'n2 to be stable',
  seen: '2 of 3 heartbeats',
  waitedMs: 4000,
  atMostMs: 45_000,
};
const running = fakeRecord({
  state: 'running',
  outcome: null,
  lastEvent: 5,
  tasks: [
    fakeTask('n2', { phase: 'trial', durations: { stage: 350 } }),
    fakeTask('n3', { phase: 'staged', durations: { stage: 1200 } }),
    fakeTask('n1', { phase: 'pending', durations: {} }),
  ],
});
const draw = (view: View, nowMs: number, rows?: number): string => paintAll(viewLines(view, nowMs, rows), false);

describe('the live view of an update', () => {
  it('shows progress, quorum, and one line per node with phase, seconds and current wait', () => {
    let view = startView('u-1', running, 0);
    view = applyStatus(view, fakeStatus(), 1000);
    view = applyEvent(view, fakeEvent(6, { kind: 'waiting', waiting, text: 'waiting' }), 2000);
    expect(draw(view, 12_000)).toBe(
      `0 of 3 done, 12s elapsed   update u-1 to 0.2.0 1f3c1f3c1f
quorum 3 of 3 voters healthy, 2 needed   leader n1 (epoch 3)   raft leader n1 (term 4)
  ▸ n2  on trial      14s  2 of 3 heartbeats (31s left)
  · n3  staged
  · n1  pending
`,
    );
  });

  it('shows no timeout while the update waits for an operator', () => {
    const paused = {
      nodeId: null,
      what: 'an operator to resume',
      seen: 'paused, 2 nodes to go',
      waitedMs: 0,
      atMostMs: 0,
    };
    const view = applyEvent(
      startView('u-1', running, 0),
      fakeEvent(6, { kind: 'waiting', nodeId: null, waiting: paused }),
      1,
    );
    expect(draw(view, 9000)).toContain('  waiting for an operator to resume: paused, 2 nodes to go\n');
    expect(waitingLeftMs(view, 9000)).toBeNull();
  });

  it('hides a short disconnect, and warns of a long one until the cluster responds', () => {
    let view = applyDisconnect(startView('u-1', running, 0), 'connection refused', 1000);
    view = applyDisconnect(view, 'still refused', 3000);
    expect(draw(view, 4000)).not.toContain('refused');
    expect(draw(view, 13_000)).toContain('no response from the cluster for 12s: still refused\n');
    expect(draw(applyEvent(view, fakeEvent(6), 14_000), 14_000)).not.toContain('refused');
    expect(draw(applyStatus(view, fakeStatus(), 14_000), 14_000)).not.toContain('refused');
  });

  it('derives the phase of a node from steps and waits, whatever their texts', () => {
    let view = startView('u-1', running, 0);
    const after = (change: Parameters<typeof fakeEvent>[1]): string => {
      view = applyEvent(view, fakeEvent(view.lastEvent + 6, { nodeId: 'n1', ...change }), 1000);
      return draw(view, 3000);
    };
    const step = (kind: string) => after({ kind: 'step', step: { kind } as never });
    expect(step('stage')).toContain('▸ n1  staging        2s\n');
    expect(step('drain')).toContain('▸ n1  draining       2s\n');
    expect(step('activate')).toContain('▸ n1  activating     2s\n');
    expect(after({ kind: 'waiting', waiting: { ...waiting, code: 'health', nodeId: 'n1' } })).toContain(
      '▸ n1  health check   6s',
    );
    expect(step('rollback')).toContain('↺ n1  rolling back   2s\n');
    after({ kind: 'failure', failure: { seen: 'exit code 42' } as never });
    expect(after({ phase: 'rolled-back' })).toMatch(/^0 of 3 done, 1 failed.*↺ n1 {2}rolled back +exit code 42\n/s);
  });

  it('keeps progress, node, phase and seconds on a terminal of 40 columns', () => {
    const checked = fakeTask('production-database-host3', { phase: 'activating', durations: { activate: 80 } });
    const view = startView('u-1', { ...running, tasks: [fakeTask('host1'), fakeTask('host2'), checked] }, 0);
    const rows = viewLines(view, 12_000, 24, 40).map((row) => fit(row, 39));
    expect(paintAll(rows, false)).toBe(
      `2 of 3 done, 12s elapsed   update u-1 …
  ✓ host1        committed      1s
  ✓ host2        committed      1s
  ▸ produ…host3  health check  12s
`,
    );
  });

  it('keeps counting down when it polls the same wait again', () => {
    const record = { ...running, waiting };
    expect(waitingLeftMs(applyRecord(startView('u-1', record, 0), record, 5000), 5000)).toBe(36_000);
  });

  it('does not move a node back for a replayed event', () => {
    const view = applyEvent(startView('u-1', running, 0), fakeEvent(2, { phase: 'staged' }), 1);
    expect(draw(view, 1)).toContain('▸ n2  on trial');
  });

  it('does not count a new leader that is not part of the update', () => {
    const view = applyEvent(startView('u-1', running, 0), fakeEvent(6, { kind: 'leader', nodeId: 'n9' }), 1);
    expect(draw(view, 1)).toMatch(/^0 of 3 done/);
  });

  it('counts only the updated nodes in a revert', () => {
    let view = applyEvent(startView('u-1', running, 0), fakeEvent(6, { phase: 'committed' }), 1);
    view = applyEvent(view, fakeEvent(7, { kind: 'step', nodeId: null, step: { kind: 'revert' } }), 1);
    expect(draw(view, 1)).toMatch(/^0 of 1 reverted/);
    view = applyEvent(view, fakeEvent(8, { phase: 'committed' }), 1);
    expect(draw(view, 1)).toMatch(/^1 of 1 reverted.*✓ n2 {2}reverted/s);
  });

  it('ignores the phases of a record that is older than the events', () => {
    let view = startView('u-1', running, 0);
    view = applyEvent(view, fakeEvent(9, { phase: 'committed' }), 1);
    view = applyRecord(view, { ...running, lastEvent: 7 }, 2);
    expect(draw(view, 2)).toContain('✓ n2  committed');
    view = applyRecord(view, { ...running, lastEvent: 9 }, 3);
    expect(draw(view, 3)).toContain('▸ n2  on trial');
  });

  it('ignores the record of another update', () => {
    const view = startView('u-1', running, 0);
    expect(applyRecord(view, fakeRecord({ id: 'u-2' }), 1)).toBe(view);
  });

  it('shows a step of the whole update below the nodes', () => {
    const view = applyEvent(
      startView('u-1', running, 0),
      fakeEvent(6, { kind: 'step', nodeId: null, text: 'hand over to n2' }),
      1,
    );
    expect(draw(view, 1)).toMatch(/pending\n {2}hand over to n2\n$/);
  });

  it('shows the next nodes if not all fit, and counts the rest', () => {
    const tasks = Array.from({ length: 30 }, (_, index) =>
      fakeTask(`n${index}`, { phase: index < 20 ? 'committed' : 'pending', durations: {} }),
    );
    const shown = draw(startView('u-1', { ...running, tasks }, 0), 0, 7);
    expect(shown.trimEnd().split('\n')).toHaveLength(7);
    expect(shown).toContain('n20');
    expect(shown).toContain('… 25 more nodes');
  });

  it('shows the failed and the active nodes among 1,000, and never exceeds the height', () => {
    const phases = { 3: 'failed', 900: 'trial' } as Record<number, 'failed' | 'trial'>;
    const tasks = Array.from({ length: 1000 }, (_, index) =>
      fakeTask(`w${index}`, { phase: phases[index] ?? (index < 500 ? 'committed' : 'staged') }),
    );
    const view = startView('u-1', { ...running, tasks }, 0);
    expect(draw(view, 0, 5)).toMatch(
      /^499 of 1000 done, 1 failed.*\n.*w3 .*\n.*w500 .*\n.*w900 .*\n.*997 more nodes\n$/,
    );
    for (const rows of [1, 2, 3, 24]) expect(viewLines(view, 0, rows)).toHaveLength(rows);
  });

  it('names the node of an event once', () => {
    expect(eventText(fakeEvent(1, { text: 'committed' }))).toBe('n2: committed');
    expect(eventText(fakeEvent(1, { text: 'n2 is committed' }))).toBe('n2 is committed');
  });
});
