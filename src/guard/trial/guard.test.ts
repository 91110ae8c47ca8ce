/** Tests on a real disk how the guard uses data/committed.json and data/holders.json. */
import { appendFileSync, chmodSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { storeRelease } from '../../../test/support/minimal-releases.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { createDisk } from '../../base/files.ts';
import { noteCommitted } from '../../release/committed.ts';
import { runGuard } from './guard.ts';
import { writeHolders } from './holders-file.ts';
import type { Trial } from './trial-file.ts';
import { readInstalled, readLastRollback } from './trial-view.ts';

let base: string;
beforeEach(() => {
  base = tempDir('guard-files');
  for (const name of ['data', 'run']) mkdirSync(join(base, name));
});
afterEach(() => removeDir(base));

const guard = () =>
  runGuard({ base, reason: 'start', bootId: 'b1', nowMs: 1_000, wallIso: '2026-01-01T00:00:00.000Z' });
const release = (note: string): Promise<string> => storeRelease(base, join(base, `build ${note}`), { note });

/** A rollback from `bad` is claimed, and the known-good release is damaged. */
async function claimedRollback(): Promise<{ old: string; good: string; bad: string }> {
  const [old, good, bad] = [await release('old'), await release('good'), await release('bad')];
  await release('only staged');
  const file = join(base, 'releases', good, 'index.js');
  chmodSync(file, 0o644);
  appendFileSync(file, '\n');
  symlinkSync(`releases/${bad}`, join(base, 'dist'));
  symlinkSync(`releases/${good}`, join(base, 'dist.bak'));
  const limits = { healthTimeoutMs: 60_000, trialMs: 120_000, bootsMax: 3 };
  const of = { id: 't1', service: 's', updateId: 'u1', release: bad, knownGood: good, epoch: 1 };
  const trial: Trial = { v: 1, ...of, bootId: 'b1', startedAtMs: 0, ...limits, armedAt: 'x' };
  writeFileSync(join(base, 'trial.ending.json'), JSON.stringify(trial));
  return { old, good, bad };
}

it('the guard rolls back to a release in data/committed.json if the known-good release is damaged (P7)', async () => {
  const { old, good } = await claimedRollback();
  for (const hash of [old, good]) noteCommitted(base, hash, 'x');
  guard();
  expect(readInstalled(base)).toBe(old);
  expect(readLastRollback(base)?.why).toContain(`releases/${good} is damaged`);
});

it('without data/committed.json the guard runs the damaged known-good release and names a node with a copy (P8)', async () => {
  const { good } = await claimedRollback();
  writeHolders(base, [{ nodeId: 'n2', address: 'host-2:7000', release: good }]);
  guard();
  expect(readInstalled(base)).toBe(good);
  expect(readLastRollback(base)?.why).toContain(`rsync -a host-2:BASE/releases/${good}/`);
});

it('the guard names the release to copy and its source node if nothing can start (P8)', () => {
  const hash = 'a'.repeat(64);
  symlinkSync(`releases/${hash}`, join(base, 'dist'));
  writeHolders(base, [{ nodeId: 'n2', address: 'host-2:7000', release: hash }]);
  const { action, notes } = guard();
  expect(action).toBe('stuck');
  expect(notes.join()).toContain(`copy releases/${hash} here from n2 (host-2:7000)`);
});

it('a probation rollback on a full disk logs the damaged release and its substitute (P8)', async () => {
  const [previous, damaged] = [await release('previous'), await release('damaged')];
  chmodSync(join(base, 'releases', damaged, 'index.js'), 0o644);
  appendFileSync(join(base, 'releases', damaged, 'index.js'), '\n');
  symlinkSync(`releases/${damaged}`, join(base, 'dist'));
  const probation = { id: 'p1', service: 's', updateId: 'u1', release: damaged, previous, epoch: 1, bootsMax: 1 };
  writeFileSync(join(base, 'probation.json'), JSON.stringify({ v: 1, ...probation, committedAt: 'x' }));
  guard();
  const disk = createDisk(() => {
    throw Object.assign(new Error('full'), { code: 'ENOSPC' });
  });
  const result = runGuard({ base, reason: 'start', bootId: 'b1', nowMs: 2_000, wallIso: 'x', disk });
  expect(result).toMatchObject({ action: 'disk-refused', release: previous });
  expect(result.notes.join()).toMatch(new RegExp(`${damaged} is damaged .*${previous} takes its place`));
});
