import { describe, expect, it } from 'vitest';
import { observation, record } from '../../../test/scenarios/sample-record.ts';
import { releaseRef } from '../../../test/scenarios/world.ts';
import {
  currentTask,
  type Failure,
  type FailureKind,
  isEnded,
  nodeOf,
  type StepOutcome,
  type TaskPhase,
} from '../../rollout/record.ts';
import { finish, recordIntent, recordInternalError, recordOutcome } from './change.ts';
import type { UpdateRecord } from './record.ts';
import { describeUpdateStep, type UpdateStep } from './record.ts';

const ok: StepOutcome = { kind: 'ok', ms: 7 };

const failure = (kind: FailureKind, nodeId = 'n2'): Failure => {
  return { nodeId, kind, phase: 'trial', seen: 'seen', wanted: 'wanted', next: 'next', evidence: ['log'] };
};
const at = (nodeId: string) => ({ nodeId, address: `${nodeId}:7070` });
const phaseOf = (one: UpdateRecord, nodeId: string): TaskPhase => currentTask(one, nodeId).phase;

describe('the intent of a step', () => {
  it('reserves a voter before it is drained (P1)', () => {
    const { record: next } = recordIntent(record({ n2: 'staged' }), { kind: 'drain', ...at('n2') }, observation());
    expect(next).toMatchObject({ reservation: 'n2', intent: { kind: 'drain' } });
    expect(phaseOf(next, 'n2')).toBe('draining');
  });

  it('records the running process and release before an activation', () => {
    const { record: next } = recordIntent(
      record({ n2: 'draining' }),
      { kind: 'activate', ...at('n2'), release: 'B' },
      observation(),
    );
    expect(currentTask(next, 'n2')).toMatchObject({
      phase: 'activating',
      incarnationBefore: 'n2#1',
      from: releaseRef('A'),
    });
  });

  it('does not change the phase when the step is repeated', () => {
    const again = recordIntent(
      record({ n2: 'activating' }),
      { kind: 'activate', ...at('n2'), release: 'B' },
      observation(),
    );
    expect(phaseOf(again.record, 'n2')).toBe('activating');
  });

  it('stops the update together with the rollback, and keeps the first failure', () => {
    const before = record({ n2: 'trial' }, { failure: failure('fetch', 'n3') });
    const { record: next } = recordIntent(
      before,
      { kind: 'rollback', ...at('n2'), failure: failure('health') },
      observation(),
    );
    expect(next).toMatchObject({ state: 'stopping', failure: { kind: 'fetch', nodeId: 'n3' } });
    expect(currentTask(next, 'n2')).toMatchObject({ phase: 'rolling-back', failure: { kind: 'health' } });
  });

  it('adds an event that describes the step', () => {
    const step: UpdateStep = {
      kind: 'stage',
      nodes: [at('n2'), at('n3')],
      release: 'B',
      from: 'n1',
      attempt: 1,
      patient: true,
    };
    const { events } = recordIntent(record(), step, observation());
    expect(events).toEqual([{ kind: 'step', nodeId: null, text: 'stage B on n2, n3 from n1', step }]);
  });
});

describe('the outcome of a step', () => {
  it('throws on an illegal transition, so that it is never stored', () => {
    const commit: UpdateStep = { kind: 'commit', ...at('n2') };
    expect(() => recordOutcome(record({ n2: 'staged' }), commit, ok)).toThrow(
      /illegal transition of n2 .*: staged -> committed/,
    );
    const finish: UpdateStep = { kind: 'finish', outcome: 'committed', operatorMust: null };
    expect(() => recordOutcome(record({}, { state: 'done' }), finish, ok)).toThrow(/illegal transition of update/);
    expect(() => recordOutcome(record(), { kind: 'commit', ...at('n9') }, ok)).toThrow(/no task for n9/);
  });

  it('changes nothing if a write whose response was lost has already recorded it (P5)', () => {
    const steps: [TaskPhase, UpdateStep][] = [
      ['trial', { kind: 'trial', ...at('n2'), incarnation: 'i2' }],
      ['committed', { kind: 'commit', ...at('n2') }],
      ['rolled-back', { kind: 'rolledBack', ...at('n2'), failure: failure('start') }],
      ['failed', { kind: 'failed', ...at('n2'), failure: failure('health') }],
    ];
    for (const [phase, step] of steps) {
      const plain = record({ n2: phase });
      const tasks = plain.tasks.map((task) => (step.kind === 'trial' ? { ...task, incarnationTrial: 'i2' } : task));
      const before = { ...plain, tasks };
      expect(recordOutcome(before, step, ok), step.kind).toEqual({ record: before, events: [], quarantine: null });
    }
  });

  it('decides nothing when there was no answer, and shows what was seen', () => {
    const before = record({ n2: 'trial' }, { reservation: 'n2' });
    const { record: next, quarantine } = recordOutcome(
      before,
      { kind: 'commit', ...at('n2') },
      { kind: 'retry', ms: 1, seen: 'timeout' },
    );
    expect(next).toMatchObject({ reservation: 'n2', waiting: { nodeId: 'n2', what: 'commit n2', seen: 'timeout' } });
    expect(phaseOf(next, 'n2')).toBe('trial');
    expect(quarantine).toBeNull();
  });

  it('decides nothing when a commit was refused, because the state of the node decides', () => {
    const refused: StepOutcome = { kind: 'refused', ms: 1, failure: failure('unknown') };
    const { record: next } = recordOutcome(
      record({ n2: 'trial' }, { reservation: 'n2' }),
      { kind: 'commit', ...at('n2') },
      refused,
    );
    expect(phaseOf(next, 'n2')).toBe('trial');
    expect(next.state).toBe('running');
  });

  it('keeps the reservation after a refused activation until the node is known to be rolled back (P1)', () => {
    const refused: StepOutcome = { kind: 'refused', ms: 1, failure: failure('activate') };
    const step: UpdateStep = { kind: 'activate', ...at('n2'), release: 'B' };
    const { record: next } = recordOutcome(record({ n2: 'activating' }, { reservation: 'n2' }), step, refused);
    expect(next).toMatchObject({ reservation: 'n2', state: 'stopping' });
    expect(phaseOf(next, 'n2')).toBe('rolling-back');
  });

  it('releases the reservation on commit and sums the durations', () => {
    const trial = record({ n2: 'trial' }, { reservation: 'n2' });
    const { record: next } = recordOutcome(trial, { kind: 'commit', ...at('n2') }, ok, { stability: 3_000 });
    expect(next.reservation).toBeNull();
    expect(currentTask(next, 'n2')).toMatchObject({ phase: 'committed', durations: { commit: 7, stability: 3_000 } });
  });

  it('records staging per node, so one failure does not undo the others', () => {
    const step: UpdateStep = {
      kind: 'stage',
      nodes: [at('n2'), at('n3'), at('n1')],
      release: 'B',
      from: 'n1',
      attempt: 1,
      patient: true,
    };
    const good = { ms: 5, bytesTransferred: 9, failure: null };
    const results = [
      { ...good, nodeId: 'n2' },
      { ...good, nodeId: 'n3', failure: failure('self-test', 'n3') },
      { ...good, nodeId: 'n1' },
    ];
    const { record: next, quarantine, events } = recordOutcome(record(), step, { kind: 'staged', ms: 5, results });
    expect(next.tasks.map((task) => task.phase)).toEqual(['staged', 'failed', 'staged']);
    expect(currentTask(next, 'n2')).toMatchObject({ bytesTransferred: 9, durations: { stage: 5 } });
    expect(next.state).toBe('stopping');
    expect(quarantine).toMatchObject({ nodeId: 'n3' });
    expect(events.map((event) => event.kind)).toEqual(['phase', 'failure', 'phase', 'phase']);
  });

  it.each<[FailureKind, boolean]>([
    ['fetch', false],
    ['verify', false],
    ['self-test', true],
    ['activate', false],
    ['start', true],
    ['health', true],
    ['join', true],
    ['stability', true],
    ['quorum', false],
    ['operator', false],
    ['unknown', false],
  ])('quarantines the release for %s: %s (P10)', (kind, quarantined) => {
    const step: UpdateStep = { kind: 'rolledBack', nodeId: 'n2', failure: failure(kind) };
    const { quarantine } = recordOutcome(record({ n2: 'rolling-back' }, { state: 'stopping' }), step, ok);
    expect(quarantine !== null).toBe(quarantined);
  });

  it('quarantines nothing when a revert fails', () => {
    const before = record({ n2: 'committed' }, { state: 'stopping' });
    const reverting = recordOutcome(before, { kind: 'revert' }, ok).record;
    const flying = {
      ...reverting,
      tasks: reverting.tasks.map((task) => (task.direction === 'back' ? { ...task, phase: 'trial' as const } : task)),
    };
    const step: UpdateStep = { kind: 'rolledBack', nodeId: 'n2', failure: failure('health') };
    expect(recordOutcome(flying, step, ok).quarantine).toBeNull();
  });
});

describe('a revert', () => {
  it('returns nodes to their previous releases in reverse order, and drops tasks that have not begun', () => {
    const before = record({ n2: 'committed', n3: 'committed', n1: 'staged' }, { requested: 'revert' });
    const { record: next, events } = recordOutcome(before, { kind: 'revert' }, ok);
    expect(next.tasks.map((task) => [task.nodeId, task.direction, task.to, task.phase])).toEqual([
      ['n2', 'forward', 'B', 'committed'],
      ['n3', 'forward', 'B', 'committed'],
      ['n3', 'back', 'A', 'pending'],
      ['n2', 'back', 'A', 'pending'],
    ]);
    expect(next).toMatchObject({ state: 'reverting', revertBegun: true, requested: null });
    expect(events[0]?.text).toBe('reverting n3, n2');
  });
});

describe('the end of an update', () => {
  it.each([
    ['committed', 'running', 'done'],
    ['rolled-back', 'stopping', 'aborted'],
    ['failed', 'stopping', 'aborted'],
    ['failed', 'reverting', 'aborted'],
    ['reverted', 'reverting', 'reverted'],
  ] as const)('with %s leads from %s to %s, and leaves nothing held or asked for', (outcome, state, ended) => {
    const before = record({}, { state, requested: 'pause', reservation: 'n2' });
    const { record: next, events } = recordOutcome(before, { kind: 'finish', outcome, operatorMust: null }, ok);
    expect(next).toMatchObject({ state: ended, outcome, reservation: null, requested: null, waiting: null });
    expect(isEnded(next)).toBe(true);
    expect(events).toEqual([{ kind: 'ended', nodeId: null, text: `ended: ${outcome}`, outcome }]);
  });

  it('reports the action required from an operator', () => {
    const step: UpdateStep = { kind: 'finish', outcome: 'failed', operatorMust: 'log in on n2' };
    const { record: next, events } = recordOutcome(record({}, { state: 'stopping' }), step, ok);
    expect(next.operatorMust).toBe('log in on n2');
    expect(events[0]?.text).toContain('log in on n2');
  });
});

describe('identifying steps and updates', () => {
  it('names the node that a step is about', () => {
    expect(nodeOf({ kind: 'commit', ...at('n2') })).toBe('n2');
    expect(nodeOf({ kind: 'revert' })).toBeNull();
    const waiting = { nodeId: 'n3', what: 'n3 to be stable', seen: 'x', waitedMs: 0, atMostMs: 1 };
    const wait: UpdateStep = { kind: 'await', key: 'k', waiting };
    expect(nodeOf(wait)).toBe('n3');
    expect(describeUpdateStep({ kind: 'await', key: 'k', waiting })).toBe('n3 to be stable');
    expect(describeUpdateStep({ kind: 'handOver', to: 'n2' })).toContain('n2');
    expect(describeUpdateStep({ kind: 'activate', ...at('n2'), release: 'f'.repeat(64) })).toBe(
      `activate ${'f'.repeat(12)} on n2`,
    );
  });

  it('gives an update an id that sorts by time', () => {
    expect(record().id).toBe('u-20260217143000-abc');
  });
});

it('a rollback that is cut short blames the target after an internal error, but not after a recovery', () => {
  const step: UpdateStep = { kind: 'rollback', ...at('n2'), failure: failure('start') };
  const { record: rollingBack } = recordIntent(record({ n2: 'trial' }), step, observation());
  expect(finish(rollingBack, 'failed', 'update again').quarantine).toBeNull();
  expect(recordInternalError(rollingBack, 'broken', []).quarantine).toEqual(step.failure);
});
