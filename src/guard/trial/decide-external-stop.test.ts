import { expect, it } from 'vitest';
import { decide } from './decide.ts';
import { type Decision, maxSparedStarts, type TrialInput } from './decision.ts';
import { type LastExit, parseProgress, type TrialProgress } from './trial-file.ts';

const good = 'a'.repeat(64);
const bad = 'b'.repeat(64);
const limits = { healthTimeoutMs: 60_000, trialMs: 120_000, bootsMax: 3 };
const of = { id: 't1', service: 's', updateId: 'u1', release: bad, epoch: 4 };
const trial = { v: 1, ...of, knownGood: good, bootId: 'boot-1', startedAtMs: 1_000, ...limits, armedAt: 'x' };
const probation = { v: 1, ...of, previous: good, bootsMax: 3, committedAt: 'x' };
const marker = { incarnation: 'i1', release: bad, bootId: 'boot-1', atMs: 5_000 };
const restarted: LastExit = { release: bad, exitCode: 0, signal: null, at: 'exit-1', outside: true };

/** A release on trial that has no starts left and whose last process was stopped externally. */
function input(changes: Partial<TrialInput>, counted: Partial<TrialProgress> = {}): TrialInput {
  const since = { bootId: 'boot-1', startedAtMs: 1_000, healthyFromMs: 1_000 };
  return {
    reason: 'start',
    trialText: JSON.stringify(trial),
    endingText: null,
    progressText: JSON.stringify({ v: 1, trial: 't1', bootsUsed: 3, ...since, ending: null, ...counted }),
    probationText: null,
    probationEndingText: null,
    probationCountText: null,
    startsText: null,
    dist: { kind: 'link', hash: bad, foreign: false },
    distBak: { hash: good },
    complete: [bad, good],
    committed: [],
    verified: { [good]: '', [bad]: '' },
    convertingTo: null,
    convertingDir: false,
    avoid: [],
    bootId: 'boot-1',
    nowMs: 119_000,
    marker,
    lastExit: restarted,
    commandRunning: false,
    ...changes,
  };
}
const written = ({ effects }: Decision): unknown => effects.find((one) => one.do === 'write')?.value;

it('an external restart on trial does not count as a start and resets the deadlines', () => {
  const decision = decide(input({}));
  expect(decision).toMatchObject({ kind: 'count', run: bad });
  const progress = parseProgress(JSON.stringify(written(decision)));
  expect(progress).toMatchObject({ bootsUsed: 3, startedAtMs: 119_000, healthyFromMs: 119_000, replaced: ['i1'] });
  // The same recorded exit does not excuse a second start.
  const again = decide(input({ progressText: JSON.stringify(progress) }));
  expect(again.rollback).toMatchObject({ cause: 'boots' });
});

it('a process on trial that exits on its own clears the list of replaced incarnations', () => {
  const crashed = { ...restarted, outside: undefined, exitCode: 1 } as unknown as LastExit;
  const decision = decide(input({ lastExit: crashed }, { bootsUsed: 1, replaced: ['i0'] }));
  expect(written(decision)).toMatchObject({ bootsUsed: 2, replaced: [] });
});

it('a reboot on trial counts as a start and marks the incarnation as replaced', () => {
  const decision = decide(input({ lastExit: null, bootId: 'boot-2', nowMs: 50 }, { bootsUsed: 1 }));
  expect(written(decision)).toMatchObject({ bootsUsed: 2, replaced: ['i1'] });
});

it('endless external restarts end the trial without blaming the release', () => {
  const decision = decide(input({}, { spared: maxSparedStarts }));
  expect(decision.rollback).toMatchObject({ cause: 'operator', why: expect.stringContaining('from outside') });
});

it('a release that is stopped externally until its deadline rolls back without blame', () => {
  const late = { reason: 'tick', nowMs: 122_000 } as const;
  expect(decide(input(late)).rollback).toMatchObject({ cause: 'operator' });
  expect(decide(input({ ...late, lastExit: null })).rollback).toMatchObject({ cause: 'commit-deadline' });
});

it('an external restart on probation does not count as a start', () => {
  const withoutTrial = { trialText: null, progressText: null, distBak: null, marker: null };
  const count = { v: 1, probation: 't1', starts: 3, runs: 3 };
  const on = { ...withoutTrial, probationText: JSON.stringify(probation), probationCountText: JSON.stringify(count) };
  const decision = decide(input(on));
  expect(written(decision)).toMatchObject({ starts: 3, runs: 3, exitSeen: 'exit-1' });
  const seen = JSON.stringify({ ...count, exitSeen: 'exit-1' });
  expect(decide(input({ ...on, probationCountText: seen })).rollback).toMatchObject({ cause: 'probation' });
});
