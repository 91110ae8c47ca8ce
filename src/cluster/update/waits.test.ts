import { describe, expect, it } from 'vitest';
import type { Failure, StepOutcome } from '../../rollout/record.ts';
import { noteAwait, waitsAt } from '../../rollout/timers.ts';
import type { WaitReason } from '../../rollout/waits.ts';
import type { UpdateStep } from './record.ts';
import { describeWait, noteUpdateStep, updateStepWaitReason, waitCode, waitReason } from './waits.ts';

const ok: StepOutcome = { kind: 'ok', ms: 1 };
const drain: UpdateStep = { kind: 'drain', nodeId: 'n2', address: 'n2:1' };
const commit: UpdateStep = { kind: 'commit', nodeId: 'n2', address: 'n2:1' };
const move: UpdateStep = { kind: 'moveRaftLeader', from: 'n3', to: 'n2' };

describe('a wait timer', () => {
  it('starts once and keeps running', () => {
    const since = new Map<string, number>();
    noteAwait(since, 'gate:n2', 100);
    noteAwait(since, 'gate:n2', 500);
    expect(waitsAt(since, 700)).toEqual({ 'gate:n2': 600 });
  });

  it('is at least 1 once started, because 0 means not started', () => {
    const since = new Map<string, number>();
    noteUpdateStep(since, drain, ok, 100);
    expect(waitsAt(since, 100)).toEqual({ 'first:drain:n2': 1, 'last:drain:n2': 1 });
  });

  it('records when a step ran first and last', () => {
    const since = new Map<string, number>();
    noteUpdateStep(since, drain, { kind: 'retry', ms: 1, seen: 'no answer' }, 100);
    noteUpdateStep(since, drain, ok, 300);
    expect(waitsAt(since, 400)).toEqual({ 'first:drain:n2': 300, 'last:drain:n2': 100 });
  });

  it("is cleared when its node's task ends, and not for other nodes", () => {
    const since = new Map<string, number>();
    noteAwait(since, 'stable:n2', 100);
    noteAwait(since, 'gate:n3', 100);
    noteUpdateStep(since, commit, ok, 300);
    expect(waitsAt(since, 400)).toEqual({ 'gate:n3': 300 });
  });

  it('for a response restarts with every completed command', () => {
    const since = new Map<string, number>();
    noteAwait(since, 'answer', 100);
    noteUpdateStep(since, drain, ok, 300);
    noteAwait(since, 'answer', 90_000);
    expect(waitsAt(since, 90_100).answer).toBe(100);
  });

  it('is kept if the step that would end the task must be retried', () => {
    const since = new Map<string, number>();
    noteAwait(since, 'stable:n2', 100);
    noteUpdateStep(since, commit, { kind: 'retry', ms: 1, seen: 'no answer' }, 300);
    expect(waitsAt(since, 400)['stable:n2']).toBe(300);
  });

  it('gives a later leader move its full timeout', () => {
    const since = new Map<string, number>();
    noteUpdateStep(since, move, ok, 100);
    expect(waitsAt(since, 200)['first:moveRaftLeader:n2']).toBe(100);
    noteUpdateStep(since, drain, ok, 300);
    expect(waitsAt(since, 400)['first:moveRaftLeader:n2']).toBeUndefined();
  });
});

describe('the reason for a wait', () => {
  const n2 = { nodeId: 'n2', address: 'n2:1' };
  const release = '0123456789abcdef';
  const failure: Failure = {
    nodeId: 'n2',
    kind: 'start',
    phase: 'trial',
    seen: 'no answer: $1\nn3 to answer',
    wanted: '',
    next: '',
    evidence: [],
  };
  type Later = 'host-hold' | 'work' | 'spare-instance' | 'service-leader' | 'requests' | 'boot' | 'return';
  /** The texts in records of 0.1.0 and 0.4.0. Never change them. */
  const released: Record<Exclude<ReturnType<typeof waitCode>, 'unknown' | Later>, [WaitReason, string]> = {
    'step-rollback': [
      updateStepWaitReason({ kind: 'rollback', ...n2, failure }),
      'roll back n2: no answer: $1\nn3 to answer',
    ],
    'step-stage': [
      updateStepWaitReason({ kind: 'stage', nodes: [n2], release, from: 'n1', attempt: 1, patient: true }),
      'stage 0123456789ab on n2 from n1',
    ],
    'step-rehearse': [
      updateStepWaitReason({ kind: 'rehearse', nodes: [n2, { ...n2, nodeId: 'n3' }], release }),
      'rehearse the way back on n2, n3',
    ],
    'step-move-raft-leader': [
      updateStepWaitReason({ kind: 'moveRaftLeader', from: 'n1', to: 'n2' }),
      'move the Raft leader from n1 to n2',
    ],
    'step-drain': [updateStepWaitReason({ kind: 'drain', ...n2 }), 'drain n2'],
    'step-activate': [updateStepWaitReason({ kind: 'activate', ...n2, release }), 'activate 0123456789ab on n2'],
    'step-trial': [updateStepWaitReason({ kind: 'trial', nodeId: 'n2', incarnation: 'i' }), 'n2 is on trial'],
    'step-commit': [updateStepWaitReason({ kind: 'commit', ...n2 }), 'commit n2'],
    'step-record-revert': [updateStepWaitReason({ kind: 'commit', ...n2, done: true }), 'n2 went there by itself'],
    'step-hand-over': [updateStepWaitReason({ kind: 'handOver', to: 'n2' }), 'hand the leadership over to n2'],
    response: [waitReason('response'), 'an answer'],
    operator: [waitReason('operator'), 'an operator to resume'],
    staging: [waitReason('staging', 'B'), 'B to be staged'],
    source: [waitReason('source', 'B'), 'a node that has B'],
    reachable: [waitReason('reachable', 'n2'), 'n2 to answer'],
    'other-trial': [waitReason('other-trial', 'n2'), 'n2 to end its other trial'],
    'next-node-health': [waitReason('next-node-health', 'n2'), 'n2 to be healthy before its turn'],
    'updated-node-health': [waitReason('updated-node-health', 'n2'), 'n2, updated before, to be healthy again'],
    'raft-member': [waitReason('raft-member', 'n2'), 'the Raft member of n2'],
    'raft-leader': [waitReason('raft-leader'), 'a Raft leader'],
    quorum: [waitReason('quorum', 'n2'), 'the quorum to be safe without n2'],
    'catch-up': [waitReason('catch-up', 'n2'), 'n2 to catch up'],
    'next-leader': [waitReason('next-leader', 'n2'), 'a voter that can take over from n2'],
    drain: [waitReason('drain', 'n2'), 'n2 to finish its tasks'],
    health: [waitReason('health', 'n2', 'B'), 'n2 to be healthy on B'],
    stability: [waitReason('stability', 'n2', 'B'), 'n2 to be stable on B'],
    rollback: [waitReason('rollback', 'n2'), 'n2 to run its known-good release again'],
  };

  it.each(Object.entries(released))(
    '%s keeps its released text, and is recognised without a code (P11)',
    (code, [reason, what]) => {
      expect(reason).toEqual({ code, what, values: expect.any(Array) });
      expect(describeWait({ code, what })).toBe(describeWait(reason));
      expect(describeWait({ ...reason, what: 'never read' })).toBe(describeWait(reason));
      expect(waitCode({ what })).toBe(code);
      expect(describeWait({ what })).toBe(describeWait(reason));
    },
  );

  it('is decided by its code if it has one', () => {
    expect(waitCode({ code: 'operator', what: 'a Raft leader' })).toBe('operator');
  });

  it('is unknown and shown unchanged if a newer build introduced it', () => {
    const newer = { code: 'window', values: ['n2'], what: 'the maintenance window' };
    expect(waitCode(newer)).toBe('unknown');
    expect(describeWait(newer)).toBe('the maintenance window');
  });

  it('is not mistaken for a step because of the name of a node', () => {
    expect(waitCode({ what: 'drain to answer' })).toBe('reachable');
  });

  it('is described in words that fit after "waiting for"', () => {
    expect(describeWait(released['step-rehearse'][0])).toBe('the rollback rehearsal on n2, n3');
    expect(describeWait(released['step-stage'][0])).toBe('n2 to fetch 0123456789ab from n1');
    expect(describeWait(released['step-rollback'][0])).toBe(`n2 to start its rollback (${failure.seen})`);
  });
});
