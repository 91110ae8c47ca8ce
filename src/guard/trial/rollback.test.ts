/** Tests the choice of the rollback target when releases may be damaged. */
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { decide } from './decide.ts';
import type { Decision, TrialInput } from './decision.ts';
import { planRollback } from './rollback.ts';
import type { Trial } from './trial-file.ts';

const [good, bad, old, older, staged] = ['a', 'b', 'c', 'd', 'e'].map((one) => one.repeat(64)) as [
  string,
  string,
  string,
  string,
  string,
];
const names: Record<string, string> = {
  [good]: 'good',
  [old]: 'old',
  [older]: 'older',
  [staged]: 'staged',
  [bad]: 'bad',
};

const trial: Trial = {
  v: 1,
  id: 't1',
  service: 's',
  updateId: 'u1',
  release: bad,
  knownGood: good,
  epoch: 1,
  bootId: 'b1',
  startedAtMs: 0,
  healthTimeoutMs: 60_000,
  trialMs: 120_000,
  bootsMax: 3,
  armedAt: 'x',
};

/** A trial out of starts. */
function spent(changes: Partial<TrialInput> = {}): TrialInput {
  const counted = { v: 1, trial: 't1', bootsUsed: 3, bootId: 'b1', startedAtMs: 0, healthyFromMs: 0, ending: null };
  return {
    reason: 'start',
    trialText: JSON.stringify(trial),
    endingText: null,
    progressText: JSON.stringify(counted),
    probationText: null,
    probationEndingText: null,
    probationCountText: null,
    startsText: null,
    dist: { kind: 'link', hash: bad, foreign: false },
    distBak: { hash: good },
    complete: [bad, staged, older, good, old],
    committed: [good, old, older],
    verified: {},
    convertingTo: null,
    convertingDir: false,
    avoid: [],
    bootId: 'b1',
    nowMs: 1_000,
    marker: null,
    commandRunning: false,
    ...changes,
  };
}

/** Verifies on demand, like the guard. Returns the decision and the verified releases in order. */
function decideVerified(input: TrialInput, damaged: string[]): { decision: Decision; hashed: string[] } {
  const hashed: string[] = [];
  const verified: Record<string, string> = {};
  for (;;) {
    const decision = decide({ ...input, verified });
    if (decision.verify === undefined) return { decision, hashed: hashed.map((hash) => names[hash] ?? hash) };
    hashed.push(decision.verify);
    verified[decision.verify] = damaged.includes(decision.verify) ? 'rot' : '';
  }
}

const claimed = (changes: Partial<TrialInput> = {}): TrialInput =>
  spent({ trialText: null, endingText: JSON.stringify(trial), ...changes });

const marks = (decision: Decision): string[] =>
  decision.effects.flatMap((effect) => (effect.do === 'mark' ? [names[effect.release] ?? ''] : []));
const leadsTo = (decision: Decision): string => {
  const link = decision.effects.find((effect) => effect.do === 'link' || effect.do === 'rename');
  return link?.do === 'link' ? (names[link.hash] ?? '') : link?.do === 'rename' ? 'dist.bak' : '';
};

describe('the rollback target', () => {
  it('is the known-good release if it is intact, and no other release is verified', () => {
    const { decision, hashed } = decideVerified(claimed(), []);
    expect([decision.run, leadsTo(decision), hashed, marks(decision)]).toEqual([good, 'dist.bak', ['good'], []]);
  });

  it('is the previously committed release if the known-good release is damaged (P7)', () => {
    const { decision, hashed } = decideVerified(claimed(), [good]);
    expect([decision.run, leadsTo(decision), hashed, marks(decision)]).toEqual([old, 'old', ['good', 'old'], ['good']]);
    expect(decision.rollback?.why).toContain(`releases/${good} is damaged (rot); releases/${old} takes its place`);
    expect(decision.effects.find((effect) => effect.do === 'evidence')).toMatchObject({
      to: old,
      why: decision.rollback?.why,
    });
  });

  it('is an older committed release if the newer ones are damaged', () => {
    expect(decideVerified(claimed(), [good, old]).decision.run).toBe(older);
  });

  it('is the damaged known-good release, not a staged one, if no committed release is intact', () => {
    const { decision } = decideVerified(claimed(), [good, old, older]);
    expect([decision.run, leadsTo(decision), marks(decision)]).toEqual([good, 'dist.bak', ['good']]);
    expect(decision.rollback?.why).toContain('is damaged (rot) but runs anyway');
  });

  it('is the damaged target of dist.bak on a node without a list of commits', () => {
    expect(decideVerified(claimed({ committed: [] }), [good]).decision.run).toBe(good);
  });

  it('is another committed release if the known-good release is incomplete', () => {
    const { decision } = decideVerified(claimed({ complete: [bad, staged, old] }), []);
    expect([decision.run, leadsTo(decision)]).toEqual([old, 'old']);
  });

  it('is a release that was never committed only if no other is complete', () => {
    const { decision } = decideVerified(claimed({ complete: [bad, staged] }), []);
    expect(decision.run).toBe(staged);
    expect(decision.why).toContain('was never committed here');
  });

  it('avoids a committed release that has failed since', () => {
    expect(decideVerified(claimed({ avoid: [old] }), [good]).decision.run).toBe(older);
  });

  it('prefers a committed release that has failed to a damaged one', () => {
    const { decision } = decideVerified(claimed({ avoid: [old] }), [good, older]);
    expect([decision.run, leadsTo(decision), marks(decision)]).toEqual([old, 'old', ['good', 'older']]);
  });

  it('is verified before it becomes the fallback for a read-only disk', () => {
    const { decision, hashed } = decideVerified(spent(), [good]);
    expect(decision).toMatchObject({ kind: 'roll-back', run: old, fallback: old });
    expect(hashed).toEqual(['good', 'old']);
  });

  it('is also verified when the leader requests the rollback', () => {
    expect(planRollback(spent(), trial, 'leader', 'x')).toMatchObject({ kind: 'verify', verify: good });
    expect(planRollback(spent({ verified: { [good]: '' } }), trial, 'leader', 'x')).toMatchObject({ run: good });
  });

  it('of a probation rollback follows the same rules, but must have been committed', () => {
    const probation = {
      v: 1,
      id: 't1',
      service: 's',
      updateId: 'u1',
      release: bad,
      previous: good,
      epoch: 1,
      bootsMax: 3,
      committedAt: 'x',
    };
    const failedProbation = spent({
      trialText: null,
      progressText: null,
      distBak: null,
      committed: [bad, good, old],
      probationEndingText: JSON.stringify(probation),
    });
    const { decision } = decideVerified(failedProbation, [good]);
    expect([decision.run, marks(decision)]).toEqual([old, ['good']]);
    expect(decision.effects).toContainEqual({ do: 'forget', hash: bad, bestEffort: true });
    const counted = JSON.stringify({ v: 1, probation: 't1', starts: 3 });
    const alone = { complete: [bad, staged], probationText: JSON.stringify(probation), probationCountText: counted };
    expect(decideVerified({ ...failedProbation, probationEndingText: null, ...alone }, []).decision).toMatchObject({
      kind: 'keep',
      run: bad,
    });
  });
});

describe('a start without a trial', () => {
  const withoutTrial = (changes: Partial<TrialInput> = {}): TrialInput =>
    spent({
      trialText: null,
      progressText: null,
      distBak: null,
      dist: { kind: 'link', hash: good, foreign: false },
      ...changes,
    });

  it('verifies nothing, which is left to the supervisor and the hourly verification', () => {
    expect(decideVerified(withoutTrial(), [good])).toMatchObject({
      decision: { kind: 'start', run: good },
      hashed: [],
    });
  });

  it('repairs a broken dist with the last intact committed release', () => {
    const lost = withoutTrial({ complete: [staged, old, older] });
    expect(decideVerified(lost, []).decision).toMatchObject({ kind: 'repair', run: old });
    expect(decideVerified(lost, [old]).decision).toMatchObject({ kind: 'repair', run: older });
    expect(decideVerified(lost, [old, older]).decision).toMatchObject({ kind: 'repair', run: old });
  });

  it('undoes an interrupted conversion if the release is damaged', () => {
    const half = withoutTrial({ dist: { kind: 'missing' }, convertingTo: good, convertingDir: true, committed: [] });
    expect(decideVerified(half, []).decision).toMatchObject({ kind: 'repair', run: good });
    expect(decideVerified(half, [good]).decision).toMatchObject({ kind: 'repair', run: 'dist' });
  });

  it('names a node from which to copy a damaged or missing release (P8)', () => {
    const holders = [
      { nodeId: 'n2', address: '10.0.0.2:7000', release: old },
      { nodeId: 'n3', address: 'host-3:7000', release: good },
    ];
    const words = ['from n3 (host-3:7000)', `node stage ${good} --from n3`, `rsync -a host-3:BASE/releases/${good}/`];
    const texts = [
      decideVerified(withoutTrial({ complete: [], holders }), []).decision.why,
      decideVerified(claimed({ complete: [bad, good], committed: [good], holders }), [good]).decision.why,
    ];
    for (const text of texts) for (const word of words) expect(text).toContain(word);
  });

  it('is stuck without a complete release, and explains how to copy one (P8)', () => {
    const { decision } = decideVerified(withoutTrial({ complete: [] }), []);
    expect(decision).toMatchObject({ kind: 'stuck', run: null });
    expect(decision.why).toContain(`claudecluster node stage ${good} --from NODE`);
    expect(decision.why).toContain(`BASE/releases/${good}/`);
  });
});

describe('with any combination of damaged releases', () => {
  const all = [good, old, older, staged];
  const anything = fc.record({
    damaged: fc.subarray(all),
    missing: fc.subarray(all),
    committed: fc.shuffledSubarray([good, old, older]),
    bak: fc.constantFrom(good, old, null),
    claimed: fc.boolean(),
  });

  it('a rollback chooses an intact committed release if one exists, and never hashes a tree twice', async () => {
    await fc.assert(
      fc.property(anything, ({ damaged, missing, committed, bak, claimed: isClaimed }) => {
        const complete = [bad, ...all].filter((hash) => !missing.includes(hash));
        const distBak = bak === null ? null : { hash: bak };
        const input = (isClaimed ? claimed : spent)({ complete, committed, distBak });
        const { decision, hashed } = decideVerified(input, damaged);
        expect(new Set(hashed).size).toBe(hashed.length);
        const trusted = new Set([good, bak, ...committed].filter((hash) => hash !== null && complete.includes(hash)));
        const intact = [...trusted].filter((hash) => !damaged.includes(String(hash)));
        if (intact.length > 0) expect(intact).toContain(decision.run);
        else if (trusted.size > 0) expect([...trusted]).toContain(decision.run);
        if (complete.length > 1) expect(decision.run).not.toBe(bad);
      }),
      { numRuns: 2_000 },
    );
  });
});
