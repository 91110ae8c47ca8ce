import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { decide } from './decide.ts';
import type { Decision, TrialInput } from './decision.ts';
import { type Probation, parseProbation } from './probation-file.ts';
import { planRollback } from './rollback.ts';
import { parseProgress, parseTrial, type Trial, type TrialProgress } from './trial-file.ts';

const good = 'a'.repeat(64);
const bad = 'b'.repeat(64);
const old = 'c'.repeat(64);

const trial: Trial = {
  v: 1,
  id: 't1',
  service: 'claudecluster',
  updateId: 'u1',
  release: bad,
  knownGood: good,
  epoch: 4,
  bootId: 'boot-1',
  startedAtMs: 1000,
  healthTimeoutMs: 60_000,
  trialMs: 120_000,
  bootsMax: 3,
  armedAt: '2026-01-01T00:00:00.000Z',
};
const progress: TrialProgress = {
  v: 1,
  trial: 't1',
  bootsUsed: 1,
  bootId: 'boot-1',
  startedAtMs: 1000,
  healthyFromMs: 1000,
  ending: null,
};
const probation: Probation = {
  v: 1,
  id: 't1',
  service: 'claudecluster',
  updateId: 'u1',
  release: bad,
  previous: good,
  epoch: 4,
  bootsMax: 3,
  committedAt: '2026-01-01T00:00:00.000Z',
};
const marker = { incarnation: 'i1', release: bad, bootId: 'boot-1', atMs: 5000 };

/** A node in the middle of its trial, with the given overrides. */
function onTrial(changes: Partial<TrialInput> = {}, counted: Partial<TrialProgress> = {}): TrialInput {
  return {
    reason: 'start',
    trialText: JSON.stringify(trial),
    endingText: null,
    progressText: JSON.stringify({ ...progress, ...counted }),
    probationText: null,
    probationEndingText: null,
    probationCountText: null,
    startsText: null,
    dist: { kind: 'link', hash: bad, foreign: false },
    distBak: { hash: good },
    complete: [bad, good, old],
    committed: [],
    verified: { [good]: '', [old]: '' },
    convertingTo: null,
    convertingDir: false,
    avoid: [],
    bootId: 'boot-1',
    nowMs: 2000,
    marker: null,
    commandRunning: false,
    ...changes,
  };
}

function withoutTrial(changes: Partial<TrialInput> = {}): TrialInput {
  const dist = { kind: 'link', hash: good, foreign: false } as const;
  return onTrial({ trialText: null, progressText: null, distBak: null, dist, ...changes });
}

const written = (decision: Decision): unknown => decision.effects.find((effect) => effect.do === 'write')?.value;
const link = (decision: Decision): unknown => decision.effects.find((effect) => effect.do === 'link');

describe('a start on trial', () => {
  it('is counted and removes the old healthy marker', () => {
    const decision = decide(onTrial());
    expect(decision).toMatchObject({ kind: 'count', run: bad, fallback: good, again: false });
    expect(written(decision)).toMatchObject({ bootsUsed: 2 });
    expect(decision.effects.at(-1)).toEqual({ do: 'remove', name: 'run/healthy.json' });
  });

  it('counts as the first if the progress file is missing or belongs to another trial', () => {
    expect(written(decide(onTrial({ progressText: null })))).toMatchObject({ bootsUsed: 1, trial: 't1' });
    expect(written(decide(onTrial({}, { trial: 't0', bootsUsed: 3 })))).toMatchObject({ bootsUsed: 1 });
  });

  it('with no start left rolls back', () => {
    expect(decide(onTrial({}, { bootsUsed: 3 }))).toMatchObject({
      kind: 'roll-back',
      run: good,
      rollback: { cause: 'boots' },
    });
  });

  it('after a reboot restarts the deadlines and still counts', () => {
    const decision = decide(onTrial({ bootId: 'boot-2', nowMs: 50 }));
    expect(decision.kind).toBe('count');
    expect(written(decision)).toMatchObject({ bootsUsed: 2, bootId: 'boot-2', startedAtMs: 50, healthyFromMs: 50 });
  });

  it('after the third reboot rolls back at once without blaming the release (P10)', () => {
    expect(decide(onTrial({ bootId: 'boot-9', nowMs: 1 }, { bootsUsed: 3 })).rollback?.cause).toBe('operator');
  });

  it('restarts the deadlines if the clock went backwards', () => {
    expect(written(decide(onTrial({ nowMs: 10 })))).toMatchObject({ startedAtMs: 10 });
  });

  it('past the commit deadline rolls back, healthy or not', () => {
    expect(decide(onTrial({ nowMs: 121_000, marker })).rollback?.cause).toBe('commit-deadline');
  });

  it('after a healthy process gets the full health timeout again', () => {
    expect(written(decide(onTrial({ nowMs: 70_000, marker })))).toMatchObject({
      healthyFromMs: 70_000,
      startedAtMs: 1000,
    });
  });

  it('of a release that is not complete on disk rolls back', () => {
    expect(decide(onTrial({ complete: [good] })).kind).toBe('roll-back');
  });
});

describe('a tick on trial', () => {
  it('within both deadlines changes nothing', () => {
    expect(decide(onTrial({ reason: 'tick', nowMs: 60_999 }))).toMatchObject({ kind: 'watch', effects: [], run: bad });
  });

  it('rolls back at the health deadline, to the millisecond', () => {
    expect(decide(onTrial({ reason: 'tick', nowMs: 61_000 })).rollback?.cause).toBe('healthy-deadline');
  });

  it('continues past the health deadline if the marker matches this release and this boot', () => {
    expect(decide(onTrial({ reason: 'tick', nowMs: 61_000, marker })).kind).toBe('watch');
    const others = [
      { ...marker, release: good },
      { ...marker, bootId: 'boot-0' },
    ];
    for (const other of others) {
      expect(decide(onTrial({ reason: 'tick', nowMs: 61_000, marker: other })).kind).toBe('roll-back');
    }
  });

  it('does not use up starts', () => {
    expect(decide(onTrial({ reason: 'tick' }, { bootsUsed: 3 })).kind).toBe('watch');
  });
});

describe('a rollback', () => {
  it('records its reason, then claims the trial, then switches dist', () => {
    const { effects } = decide(onTrial({}, { bootsUsed: 3 }));
    expect(effects.map((effect) => effect.do)).toEqual(['write', 'claim']);
  });

  it('that claimed the trial is finished by renaming dist.bak, which needs no disk space', () => {
    const counted = { ending: { cause: 'leader', why: 'no heartbeat' } } as const;
    const decision = decide(onTrial({ trialText: null, endingText: JSON.stringify(trial) }, counted));
    expect(decision).toMatchObject({ kind: 'finish', run: good, rollback: { cause: 'leader', why: 'no heartbeat' } });
    expect(decision.effects).toContainEqual({ do: 'rename', from: 'dist.bak', to: 'dist' });
    expect(decision.effects.at(-1)).toEqual({ do: 'remove', name: 'trial.ending.json' });
  });

  it('that has already switched only cleans up', () => {
    const dist = { kind: 'link', hash: good, foreign: false } as const;
    const decision = decide(onTrial({ trialText: null, endingText: JSON.stringify(trial), dist, distBak: null }));
    expect(decision.effects.map((effect) => effect.do)).toEqual(['evidence', 'remove', 'rename', 'remove']);
  });

  it.each([
    ['dist.bak is gone', { distBak: null }, good],
    ['dist.bak does not point to a release', { distBak: { hash: null } }, good],
    ['dist.bak and the known-good release are gone', { distBak: { hash: good }, complete: [bad, old] }, old],
    ['dist.bak points to the release on trial', { distBak: { hash: bad } }, good],
  ])('where %s makes a new link', (_, changes, wanted) => {
    const decision = decide(onTrial({ trialText: null, endingText: JSON.stringify(trial), ...changes }));
    expect(link(decision)).toEqual({ do: 'link', name: 'dist', hash: wanted });
  });

  it('without a rollback target keeps the running release and reports it', () => {
    const decision = decide(onTrial({ complete: [bad] }, { bootsUsed: 3 }));
    expect(decision).toMatchObject({ kind: 'keep', run: bad, effects: [] });
    expect(decision.why).toContain('no other complete release');
  });

  it('requested by an operator does not require an exceeded limit', () => {
    expect(planRollback(onTrial(), trial, 'operator', 'x')).toMatchObject({ kind: 'roll-back', run: good });
  });

  it('prefers a release that has not failed here', () => {
    const newest = 'd'.repeat(64);
    const changes = { distBak: null, complete: [bad, newest, old], avoid: [newest] };
    expect(decide(onTrial(changes, { bootsUsed: 3 })).run).toBe(old);
  });
});

describe('a trial file that cannot be read', () => {
  const texts = [
    '',
    '{',
    '{}',
    'null',
    '[]',
    JSON.stringify({ ...trial, bootsMax: 0 }),
    JSON.stringify(trial).slice(0, -9),
  ];
  it.each(texts)('%s rolls back to the target of dist.bak', (trialText) => {
    expect(decide(onTrial({ trialText }))).toMatchObject({
      kind: 'roll-back',
      run: good,
      rollback: { cause: 'trial-unreadable' },
    });
    const claimed = decide(onTrial({ trialText: null, endingText: trialText }));
    expect(claimed.effects).toContainEqual({ do: 'rename', from: 'dist.bak', to: 'dist' });
    expect(claimed.effects).toContainEqual(expect.objectContaining({ to: 'data/trial-unreadable.json' }));
  });

  it('leaves dist unchanged without dist.bak, as before the switch and after the commit', () => {
    expect(
      decide(onTrial({ trialText: '{', distBak: null, dist: { kind: 'link', hash: good, foreign: false } })).run,
    ).toBe(good);
  });

  it('rolls back to another complete release if dist.bak dangles', () => {
    expect(decide(onTrial({ trialText: '{', complete: [bad, old] })).run).toBe(old);
  });

  it('also rolls back if only the progress file is unreadable', () => {
    expect(decide(onTrial({ progressText: '{' })).rollback?.cause).toBe('trial-unreadable');
  });
});

describe('a trial that never switched', () => {
  const dist = { kind: 'link', hash: good, foreign: false } as const;
  it('is cleared under the command lock', () => {
    const decision = decide(onTrial({ dist }));
    expect(decision).toMatchObject({ kind: 'clear', needsLock: true, again: true, run: good });
    expect(decision.effects[0]).toEqual({ do: 'remove', name: 'trial.json' });
  });

  it('is kept while the node command that arms it is running', () => {
    expect(decide(onTrial({ dist, commandRunning: true, reason: 'tick' }))).toMatchObject({
      kind: 'watch',
      run: good,
      effects: [],
    });
    expect(decide(onTrial({ dist, commandRunning: true }))).toMatchObject({ kind: 'start', run: good });
  });
});

describe('a node without a trial', () => {
  it('starts its installed release', () => {
    expect(decide(withoutTrial())).toMatchObject({ kind: 'start', run: good });
    expect(decide(withoutTrial({ dist: { kind: 'directory' } })).run).toBe('dist');
    expect(decide(withoutTrial({ dist: { kind: 'link', hash: null, foreign: true } })).run).toBe('dist');
  });

  it('clears the leftovers of an interrupted commit', () => {
    const decision = decide(withoutTrial({ distBak: { hash: old } }));
    expect(decision).toMatchObject({ kind: 'clear', run: good, needsLock: true });
  });

  it.each([
    ['the target of dist.bak', { distBak: { hash: old } }, old],
    ['the target of an interrupted conversion', { convertingTo: old }, old],
    ['the newest complete release', {}, good],
    ['a release that did not fail here', { avoid: [good] }, old],
  ])('repairs a broken dist with %s', (_, changes, wanted) => {
    for (const dist of [{ kind: 'missing' }, { kind: 'link', hash: 'e'.repeat(64), foreign: false }] as const) {
      const decision = decide(withoutTrial({ dist, complete: [good, old], ...changes }));
      expect(decision).toMatchObject({ kind: 'repair', run: wanted, again: true });
    }
  });

  it('restores the plain directory after an interrupted conversion', () => {
    const decision = decide(withoutTrial({ dist: { kind: 'missing' }, complete: [], convertingDir: true }));
    expect(decision.effects).toEqual([{ do: 'rename', from: 'dist.converting', to: 'dist' }]);
  });

  it('reports that it is stuck if no release is on disk', () => {
    expect(decide(withoutTrial({ dist: { kind: 'missing' }, complete: [] }))).toMatchObject({
      kind: 'stuck',
      run: null,
    });
  });
});

describe('a release on probation', () => {
  const counts = (starts: number, id = 't1'): string => JSON.stringify({ v: 1, probation: id, starts });
  const intact = { [bad]: '', [good]: '', [old]: '' };
  const committed = (changes: Partial<TrialInput> = {}): TrialInput =>
    onTrial({
      trialText: null,
      progressText: null,
      distBak: null,
      probationText: JSON.stringify(probation),
      probationCountText: counts(1),
      ...changes,
    });

  it('counts each start that follows a run that never became healthy', () => {
    const decision = decide(committed());
    expect(decision).toMatchObject({ kind: 'probation', run: bad, fallback: bad, again: false, needsLock: false });
    expect(written(decision)).toEqual({ v: 1, probation: 't1', starts: 2, runs: 2 });
    expect(decision.effects.at(-1)).toEqual({ do: 'remove', name: 'run/healthy.json' });
  });

  it.each([
    ['after a healthy run, in this boot of the host', { marker, probationCountText: counts(3) }],
    ['after a healthy run before a reboot', { marker, bootId: 'boot-2', probationCountText: counts(3) }],
    ['where nothing was counted yet', { probationCountText: null }],
    ['where the count is of another probation', { probationCountText: counts(3, 't0') }],
    ['where the count is unreadable, which must not cause a rollback', { probationCountText: '{' }],
  ])('begins to count %s', (_, changes) => {
    expect(written(decide(committed(changes)))).toMatchObject({ starts: 1 });
  });

  it('has no start counted by a tick', () => {
    expect(decide(committed({ reason: 'tick', probationCountText: counts(3) }))).toMatchObject({
      kind: 'watch',
      run: bad,
    });
    expect(decide(committed({ reason: 'verb', probationCountText: counts(3) }))).toMatchObject({
      kind: 'watch',
      run: bad,
    });
  });

  it('rolls back after three unhealthy starts, claiming the probation under the command lock', () => {
    const decision = decide(committed({ probationCountText: counts(3), verified: intact }));
    expect(decision).toMatchObject({ kind: 'roll-back', run: good, needsLock: true, again: true });
    expect(decision.effects).toEqual([{ do: 'claim', from: 'probation.json', to: 'probation.ending.json' }]);
    expect(decision.rollback).toMatchObject({ cause: 'probation', trial: { updateId: 'u1', knownGood: good } });
  });

  it('rolls back if it becomes healthy at each start but never stays up', () => {
    const flaps = (runs: number) => JSON.stringify({ v: 1, probation: 't1', starts: 1, runs });
    expect(written(decide(committed({ marker, probationCountText: flaps(9) })))).toMatchObject({ starts: 1, runs: 10 });
    const decision = decide(committed({ marker, probationCountText: flaps(10), verified: intact }));
    expect(decision).toMatchObject({ kind: 'roll-back', run: good, rollback: { cause: 'probation' } });
    expect(decision.why).toContain('started 10 times and never stayed up');
  });

  it('is verified before it is blamed, and its damage is recorded for the guard that finishes the rollback', () => {
    expect(decide(committed({ probationCountText: counts(3) }))).toMatchObject({ kind: 'verify', verify: bad });
    const damage = 'index.js is cut short';
    const decision = decide(committed({ probationCountText: counts(3), verified: { ...intact, [bad]: damage } }));
    expect(decision).toMatchObject({ kind: 'roll-back', run: good, rollback: { cause: 'damaged' } });
    const noted = { v: 1, probation: 't1', starts: 3, runs: 3, damage };
    expect(decision.effects).toEqual([
      { do: 'write', name: 'probation.progress.json', value: noted, bestEffort: true },
      { do: 'claim', from: 'probation.json', to: 'probation.ending.json' },
    ]);
    // Even if the release was repaired meanwhile, the damage found at the claim counts.
    const claimed = { probationText: null, probationEndingText: JSON.stringify(probation), verified: intact };
    const finish = decide(committed({ ...claimed, probationCountText: JSON.stringify(noted) }));
    expect(finish).toMatchObject({ kind: 'finish', run: good, rollback: { cause: 'damaged' } });
    expect(finish.why).toContain(damage);
    expect(finish.effects.map((effect) => effect.do)).toEqual(['evidence', 'mark', 'link', 'remove', 'remove']);
    expect(finish.effects.at(-1)).toMatchObject({ do: 'remove', name: 'probation.progress.json' });
  });

  it('that has used up its starts waits for a running node command', () => {
    const decision = decide(committed({ probationCountText: counts(3), verified: intact, commandRunning: true }));
    expect(decision).toMatchObject({ kind: 'start', run: bad, effects: [] });
  });

  it('that has used up its starts keeps running if the previous release is missing, and reports it', () => {
    const decision = decide(committed({ probationCountText: counts(3), verified: intact, complete: [bad, old] }));
    expect(decision).toMatchObject({ kind: 'keep', run: bad, effects: [] });
    expect(decision.why).toContain('not complete any more');
  });

  it('has its rollback finished by any guard: evidence first, then the switch, then the claim', () => {
    for (const reason of ['start', 'tick', 'verb'] as const) {
      const claimed = { reason, probationText: null, probationEndingText: JSON.stringify(probation) };
      const decision = decide(committed(claimed));
      expect(decision).toMatchObject({ kind: 'finish', run: good, again: true, rollback: { cause: 'probation' } });
      expect(decision.effects.map((effect) => effect.do)).toEqual([
        'evidence',
        'forget',
        'link',
        'rename',
        'remove',
        'remove',
      ]);
      const switched = decide(committed({ ...claimed, dist: { kind: 'link', hash: good, foreign: false } }));
      expect(switched.effects.map((effect) => effect.do)).toEqual(['evidence', 'forget', 'rename', 'remove', 'remove']);
    }
  });

  it('yields to a trial, which has its own count and rollback target', () => {
    const decision = decide(onTrial({ probationText: JSON.stringify(probation), probationCountText: counts(3) }));
    expect(decision).toMatchObject({ kind: 'count', run: bad });
    expect(written(decision)).toMatchObject({ trial: 't1' });
  });

  it.each([
    ['of a release that does not run', JSON.stringify({ ...probation, release: old }), 1],
    ['of a trial that was rolled back', JSON.stringify({ ...probation, release: good, previous: old }), 1],
    ['that is corrupt, which is kept as evidence', '{"v":1', 2],
  ])('has a file %s removed without blocking the start', (_, probationText, effects) => {
    const decision = decide(committed({ probationText, probationCountText: null }));
    expect(decision).toMatchObject({ run: bad, again: false, needsLock: false });
    const about = decision.effects.filter((effect) => JSON.stringify(effect).includes('probation'));
    expect(about).toHaveLength(effects);
    expect(about.every((effect) => 'bestEffort' in effect)).toBe(true);
  });

  it('whose release is damaged on disk is repaired with the one before it', () => {
    expect(decide(committed({ complete: [old, good] }))).toMatchObject({ kind: 'repair', run: good });
  });

  it('is parsed only from a valid probation file', () => {
    expect(parseProbation(JSON.stringify(probation))).toEqual(probation);
    for (const key of Object.keys(probation)) {
      expect(parseProbation(JSON.stringify({ ...probation, [key]: undefined })), key).toBeNull();
      expect(parseProbation(JSON.stringify({ ...probation, [key]: [1] })), key).toBeNull();
    }
  });
});

describe('for any state of the disk', () => {
  const anyHash = fc.constantFrom(good, bad, old, null);
  const anyInput: fc.Arbitrary<TrialInput> = fc.record({
    reason: fc.constantFrom('start', 'tick', 'verb'),
    trialText: fc.constantFrom(null, '', JSON.stringify(trial)),
    endingText: fc.constantFrom(null, '', JSON.stringify(trial)),
    progressText: fc.constantFrom(null, '{', JSON.stringify(progress), JSON.stringify({ ...progress, bootsUsed: 3 })),
    startsText: fc.constantFrom(null, '', JSON.stringify({ v: 1, release: good, starts: 2 })),
    probationText: fc.constantFrom(
      null,
      '{',
      JSON.stringify(probation),
      JSON.stringify({ ...probation, release: good, previous: bad }),
    ),
    probationEndingText: fc.constantFrom(null, '{', JSON.stringify(probation)),
    probationCountText: fc.constantFrom(null, '{', JSON.stringify({ v: 1, probation: 't1', starts: 3 })),
    dist: fc.oneof(
      fc.record({ kind: fc.constant('link' as const), hash: anyHash, foreign: fc.constant(false) }),
      fc.constant({ kind: 'missing' as const }),
    ),
    distBak: fc.option(fc.record({ hash: anyHash })),
    complete: fc.subarray([good, bad, old], { minLength: 1 }),
    committed: fc.subarray([good, bad, old]),
    verified: fc.record({
      [good]: fc.constantFrom('', 'rot'),
      [bad]: fc.constantFrom('', 'rot'),
      [old]: fc.constantFrom('', 'rot'),
    }),
    convertingTo: anyHash,
    convertingDir: fc.boolean(),
    avoid: fc.subarray([good, bad, old]),
    bootId: fc.constantFrom('boot-1', 'boot-2'),
    nowMs: fc.nat(200_000),
    marker: fc.constantFrom(null, marker),
    commandRunning: fc.boolean(),
  });

  it('the guard chooses a complete release if one exists (P2)', async () => {
    await fc.assert(
      fc.property(anyInput, (input) => {
        const { run } = decide(input);
        // Or the plain directory that a conversion had put aside, which ran before.
        expect([...input.complete, ...(input.convertingDir ? ['dist'] : [])]).toContain(run);
      }),
      { numRuns: 3000 },
    );
  });

  it('a release without starts left does not run if another release exists (P3)', async () => {
    const over = anyInput.filter((input) => input.complete.length > 1);
    await fc.assert(
      fc.property(over, (input) => {
        const counted = JSON.stringify({ ...progress, bootsUsed: 3 });
        const dist = { kind: 'link', hash: bad, foreign: false } as const;
        const decision = decide({
          ...input,
          reason: 'start',
          trialText: JSON.stringify(trial),
          endingText: null,
          progressText: counted,
          dist,
        });
        expect(decision.run).not.toBe(bad);
      }),
      { numRuns: 1000 },
    );
  });
});

describe('the trial file parsers', () => {
  it('accept only valid files and never throw', async () => {
    expect(parseTrial(JSON.stringify(trial))).toEqual(trial);
    expect(parseProgress(JSON.stringify(progress))).toEqual(progress);
    await fc.assert(
      fc.property(fc.oneof(fc.string(), fc.json()), (text) => {
        expect(parseTrial(text)).toBeNull();
        expect(parseProgress(text)).toBeNull();
      }),
    );
  });

  it('reject a trial with a missing or mistyped field', () => {
    for (const key of Object.keys(trial)) {
      expect(parseTrial(JSON.stringify({ ...trial, [key]: undefined })), key).toBeNull();
      expect(parseTrial(JSON.stringify({ ...trial, [key]: [1] })), key).toBeNull();
    }
  });
});
