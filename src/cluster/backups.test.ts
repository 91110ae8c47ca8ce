import { expect, it } from 'vitest';
import { jumpingClock } from '../../test/support/jumping-clock.ts';
import { ClusterError } from '../errors.ts';
import type { Logger } from '../ports/logger.ts';
import { type BackupDeps, createBackups, readBackupStatus } from './backups.ts';
import { memoryStore } from './testing/memory-store.ts';

const silent = { warn: () => undefined } as unknown as Logger;
const full = new ClusterError('disk', 'the disk has no room for a backup', { seen: '7 bytes free', next: 'make room' });

function leader(change: Partial<BackupDeps> = {}) {
  const { store } = memoryStore();
  const clock = jumpingClock();
  const made: string[] = [];
  const world = { full: false };
  const save: BackupDeps['save'] = async (why) => {
    if (world.full) throw full;
    made.push(why);
    return { id: `b${made.length}`, nodeId: 'n1', at: clock.wallIso(), revision: made.length };
  };
  const deps = { store, clock, logger: silent, nodeId: 'n1', leads: () => true, everyMs: 86_400_000, required: false };
  return { store, clock, made, world, backups: createBackups({ ...deps, save, ...change }) };
}

it('an update starts without a backup if the disk is full, and a warning stays until a backup succeeds', async () => {
  const { store, world, backups } = leader();
  await backups.beforeUpdate();
  world.full = true;
  await backups.beforeUpdate();
  expect(await backups.warning()).toBe(
    'the last backup failed on n1: the disk has no room for a backup: 7 bytes free; make room',
  );
  expect(await readBackupStatus(store)).toMatchObject({ last: { id: 'b1' }, problem: { nodeId: 'n1' } });
  world.full = false;
  await backups.beforeUpdate();
  expect(await backups.warning()).toBeNull();
  expect(await readBackupStatus(store)).toMatchObject({ last: { id: 'b2' }, earlier: [{ id: 'b1' }] });
});

it('an update does not start without a backup if backup.required is set', async () => {
  const { world, backups } = leader({ required: true });
  await backups.beforeUpdate();
  world.full = true;
  await expect(backups.beforeUpdate()).rejects.toMatchObject({ code: 'refused', detail: { seen: '7 bytes free' } });
});

it('a backup to a hanging disk does not block an update', async () => {
  const { backups } = leader({ save: () => new Promise(() => undefined) });
  await backups.beforeUpdate();
  expect(await backups.warning()).toContain('took too long');
});

it('only the leader makes daily backups', async () => {
  const { clock, made, backups } = leader();
  const stop = new AbortController();
  const dayMs = 86_400_000;
  const beganMs = clock.nowMs();
  const other = leader({ leads: () => false });
  const running = [backups.run(stop.signal), other.backups.run(stop.signal)];
  const past = async (ms: number): Promise<void> => {
    while (clock.nowMs() < beganMs + ms) await new Promise((resolve) => setImmediate(resolve));
  };
  await past(3.5 * dayMs);
  stop.abort();
  await Promise.all(running);
  expect([made, other.made]).toEqual([['daily', 'daily', 'daily', 'daily'], []]);
});
