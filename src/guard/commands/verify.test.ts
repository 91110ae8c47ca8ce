import { chmodSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { storeRelease } from '../../../test/support/minimal-releases.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { systemClock } from '../../adapters/system-clock.ts';
import { committedHere } from '../../release/committed.ts';
import { removeTree } from '../../release/tree.ts';
import { verifyRelease } from '../../release/verify.ts';
import { markDamaged, readDamage } from '../trial/release-integrity.ts';
import type { Trial } from '../trial/trial-file.ts';
import { damageOf, readLastVerification, verifyNodeReleases, whyDamaged } from './verify.ts';

let base: string;
let good: string;
let other: string;
beforeEach(async () => {
  base = tempDir('look');
  for (const name of ['run', 'data', 'releases']) mkdirSync(join(base, name));
  good = await storeRelease(base, join(base, 'build-1'), { 'x.txt': '1' });
  other = await storeRelease(base, join(base, 'build-2'), { 'x.txt': '2' });
  symlinkSync(`releases/${good}`, join(base, 'dist'));
});
afterEach(() => removeDir(base));

const runVerification = () => verifyNodeReleases({ base, nodeId: 'n1', clock: systemClock, verifyRelease });
function write(hash: string, text: string): void {
  const path = join(base, 'releases', hash, 'x.txt');
  chmodSync(path, 0o644);
  writeFileSync(path, text);
  chmodSync(path, 0o644);
}

describe('verification of the known-good release', () => {
  it('records an intact release, including one that an older build committed', async () => {
    expect(await runVerification()).toMatchObject({ ok: true, whole: true, release: good, damaged: [] });
    expect(readLastVerification(base)).toMatchObject({ release: good });
    expect(committedHere(base)).toEqual([good]);
    expect(whyDamaged(base, good, null)).toBe('');
  });

  it('marks a damaged release, names the file, and clears the mark after a repair', async () => {
    write(good, 'rot');
    const seen = await runVerification();
    expect(seen).toMatchObject({ ok: false, whole: false, error: { code: 'verify-failed', detail: { nodeId: 'n1' } } });
    expect(seen.error?.detail.seen).toContain('x.txt');
    expect(damageOf(base, null)).toMatchObject([{ release: good, inUse: true }]);
    expect(whyDamaged(base, good, null)).toContain(`claudecluster node stage ${good} --from NODE`);
    write(good, '1');
    expect(await runVerification()).toMatchObject({ ok: true, damaged: [] });
    expect(readDamage(base)).toEqual([]);
  });

  it('lists a damaged unused release without making the node unhealthy', async () => {
    markDamaged(base, { release: other, why: 'rot', at: 'x' });
    write(other, 'rot');
    expect(await runVerification()).toMatchObject({ ok: true, whole: true, damaged: [{ release: other }] });
    expect(damageOf(base, null)).toMatchObject([{ release: other, inUse: false }]);
    expect(whyDamaged(base, good, null)).toBe('');
    await removeTree(join(base, 'releases', other));
    await runVerification();
    expect(damageOf(base, null)).toEqual([]);
  });

  it('checks the rollback target during a rollback, and does not record the trial release as committed', async () => {
    rmSync(join(base, 'dist'));
    symlinkSync(`releases/${other}`, join(base, 'dist'));
    symlinkSync(`releases/${good}`, join(base, 'dist.bak'));
    const of = { id: 't', service: 'claudecluster', updateId: 'u-1', release: other, knownGood: good, epoch: 1 };
    const limits = { healthTimeoutMs: 1, trialMs: 2, bootsMax: 3 };
    const trial: Trial = { v: 1, ...of, ...limits, bootId: 'b', startedAtMs: 0, armedAt: 'x' };
    writeFileSync(join(base, 'trial.ending.json'), JSON.stringify(trial));
    expect(await runVerification()).toMatchObject({ whole: true, release: good });
    expect(committedHere(base)).toEqual([]);
  });

  it('ignores a result from another release or boot', async () => {
    await runVerification();
    expect(readLastVerification(base, 'another boot')).toBeNull();
    rmSync(join(base, 'dist'));
    symlinkSync(`releases/${other}`, join(base, 'dist'));
    expect(readLastVerification(base)).toBeNull();
  });

  it('keeps a result that could not be written until a later one is on disk', async () => {
    const unwritten = { damaged: [{ release: good, why: 'told by the guard', at: 'x' }], atMs: systemClock.nowMs() };
    expect(whyDamaged(base, good, unwritten)).toContain('told by the guard');
    await runVerification();
    expect(whyDamaged(base, good, unwritten)).toBe('');
    expect(readFileSync(join(base, 'data/last-look.json'), 'utf8')).toContain(good);
  });
});
