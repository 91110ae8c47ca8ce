import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { tryWithPartialLock, withPartialLock } from './install.ts';

const disk = vi.hoisted(() => ({ takesChanges: true }));

vi.mock('../base/lock.ts', async (original) => {
  const real = await original<typeof import('../base/lock.ts')>();
  const tryLock: typeof real.tryLock = (...asked) => {
    const lock = real.tryLock(...asked);
    return lock.held ? { held: true, release: () => disk.takesChanges && lock.release() } : lock;
  };
  return { ...real, tryLock };
});

const hash = 'a'.repeat(64);

it.each([
  ['filled', (base: string, work: () => Promise<void>) => withPartialLock(base, hash, undefined, work)],
  ['tidied', (base: string, work: () => Promise<void>) => tryWithPartialLock(base, hash, work)],
])('a partial that was %s while the disk was read-only can be locked again afterwards', async (_, use) => {
  const base = mkdtempSync(join(tmpdir(), 'partial-lock-'));
  await use(base, async () => {
    disk.takesChanges = false;
  });
  disk.takesChanges = true;
  const filled = withPartialLock(base, hash, AbortSignal.timeout(3_000), async () => 'filled');
  await expect(filled).resolves.toBe('filled');
});
