/** A committed release that does not become healthy has its starts counted, is verified, and is replaced if damaged. */
import { expect, it } from 'vitest';
import { decide, startsFile, startsPerVerification } from './decide.ts';
import type { Decision, Effect, TrialInput } from './decision.ts';

const [good, old, staged] = ['a', 'b', 'c'].map((one) => one.repeat(64)) as [string, string, string];

function committed(changes: Partial<TrialInput> = {}): TrialInput {
  return {
    reason: 'start',
    trialText: null,
    endingText: null,
    progressText: null,
    probationText: null,
    probationEndingText: null,
    probationCountText: null,
    startsText: null,
    dist: { kind: 'link', hash: good, foreign: false },
    distBak: null,
    complete: [staged, good, old],
    committed: [good, old],
    verified: {},
    convertingTo: null,
    convertingDir: false,
    avoid: [],
    bootId: 'boot-1',
    nowMs: 1_000,
    marker: null,
    commandRunning: false,
    ...changes,
  };
}

const counted = (starts: number, release = good): string => JSON.stringify({ v: 1, release, starts });
const last = counted(startsPerVerification - 1);
const marker = { incarnation: 'i1', release: good, bootId: 'boot-0', atMs: 1 };

/** Verifies on demand, like the guard. Returns the decision and the verified releases in order. */
function decideVerified(input: TrialInput, damaged: string[] = []): { decision: Decision; hashed: string[] } {
  const verified: Record<string, string> = {};
  for (;;) {
    const decision = decide({ ...input, verified });
    if (decision.verify === undefined) return { decision, hashed: Object.keys(verified) };
    verified[decision.verify] = damaged.includes(decision.verify) ? 'rot' : '';
  }
}

const written = ({ effects }: Decision): unknown =>
  effects.find((one): one is Effect & { do: 'write' } => one.do === 'write' && one.name === startsFile)?.value;

it('a start after a healthy run verifies nothing and resets the start count', () => {
  const fresh = decideVerified(committed({ marker }));
  expect(fresh.hashed).toEqual([]);
  expect(fresh.decision.effects).toEqual([{ do: 'remove', name: 'run/healthy.json', bestEffort: true }]);
  const after = decideVerified(committed({ marker, startsText: last }), [good]);
  expect([after.hashed, after.decision.kind, after.decision.run]).toEqual([[], 'start', good]);
  expect(after.decision.effects).toContainEqual({ do: 'remove', name: startsFile, bestEffort: true });
});

it('unhealthy starts are counted per release, and a corrupt count restarts at zero', () => {
  expect(written(decideVerified(committed()).decision)).toEqual({ v: 1, release: good, starts: 1 });
  expect(written(decideVerified(committed({ startsText: counted(1) })).decision)).toMatchObject({ starts: 2 });
  for (const startsText of [counted(2, old), 'garbage', '{"v":2}']) {
    expect(written(decideVerified(committed({ startsText })).decision)).toMatchObject({ starts: 1 });
  }
});

it('a damaged release that fails to start is replaced, under the lock, by the newest intact committed one (P2, P7)', () => {
  const { decision, hashed } = decideVerified(committed({ startsText: last }), [good]);
  expect(hashed).toEqual([good, old]);
  expect(decision).toMatchObject({ kind: 'repair', run: old, fallback: old, again: true, needsLock: true });
  expect(decision.effects).toEqual([
    { do: 'mark', release: good, why: 'rot', bestEffort: true },
    { do: 'link', name: 'dist', hash: old },
  ]);
  expect(decision.why).toContain(`releases/${good} is damaged (rot); releases/${old} takes its place`);
});

it('an intact release that fails to start is started again and verified at every Nth start', () => {
  let startsText = last;
  const verifications: number[] = [];
  for (let start = startsPerVerification; start <= 3 * startsPerVerification; start += 1) {
    const { decision, hashed } = decideVerified(committed({ startsText }));
    expect([decision.run, decision.again]).toEqual([good, false]);
    if (hashed.length > 0) verifications.push(start);
    startsText = JSON.stringify(written(decision));
  }
  expect(verifications).toEqual([1, 2, 3].map((times) => times * startsPerVerification));
});

it('a damaged release is marked and runs if no committed release is intact', () => {
  const { decision } = decideVerified(committed({ startsText: last, committed: [good] }), [good]);
  expect(decision).toMatchObject({ run: good, again: false });
  expect(decision.why).toContain('runs anyway');
  expect(decision.effects).toContainEqual({ do: 'mark', release: good, why: 'rot', bestEffort: true });
  expect(written(decision)).toMatchObject({ starts: startsPerVerification });
});

it('ticks and node commands verify nothing and keep the start count', () => {
  for (const changes of [{ commandRunning: true }, { reason: 'tick' }, { reason: 'verb' }] as const) {
    const { decision, hashed } = decideVerified(committed({ startsText: last, ...changes }), [good]);
    expect([hashed, decision.run, written(decision)]).toEqual([[], good, undefined]);
  }
});
