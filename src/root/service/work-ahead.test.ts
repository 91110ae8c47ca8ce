import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { switchLink } from '../../base/files.ts';
import type { QueueRequest } from '../../guard/service/requests/host-request.ts';
import { writeList } from '../../release/hash.ts';
import { releasePath } from '../../release/store.ts';
import { loadList } from '../../release/stored-list.ts';
import { createServiceBase } from '../../services/base-directory.ts';
import { addServiceRelease } from '../../services/testing/service-tree.ts';
import { createWorkAhead } from './work-ahead.ts';

async function createQueue(files: number, reserveBytes = 0) {
  const root = tempDir('work-ahead');
  onTestFinished(() => removeDir(root));
  const base = join(root, 'shop');
  createServiceBase(base);
  const release = addServiceRelease(base, {}, Object.fromEntries(Array.from({ length: files }, (_, at) => [at, ''])));
  await writeList(base, 1, await loadList(base, release));
  const time = { ms: 0 };
  const armWatcher = vi.fn(async () => {});
  const ahead = createWorkAhead({
    base,
    clock: { nowMs: () => time.ms },
    reserveBytes: () => reserveBytes,
    armWatcher,
  });
  const serve = async (...verbs: string[]) => {
    for (const verb of verbs) await ahead.following({ verb, release } as QueueRequest, async () => {});
    while (await ahead.work());
  };
  return { base, release, time, ahead, serve, armWatcher };
}

it('the switch relies only on a comparison that has passed seconds ago', async () => {
  const { base, release, time, ahead, serve } = await createQueue(1);
  await serve('import');
  expect([ahead.wasImported(release), ahead.wasCompared(release)]).toEqual([true, false]);
  await serve('start-beside');
  expect([ahead.wasCompared(release), ahead.wasCompared('a'.repeat(64))]).toEqual([true, false]);
  time.ms += 10_000;
  expect(ahead.wasCompared(release)).toBe(false);
  await serve('start-beside');
  writeFileSync(join(releasePath(base, release), '0'), 'edited');
  await serve('start-beside');
  expect(ahead.wasCompared(release)).toBe(false);
});

it('the switch relies only on a watcher that was armed seconds ago, for the latest start', async () => {
  const { time, ahead, serve, armWatcher } = await createQueue(1);
  expect(ahead.wasArmed()).toBe(false);
  await serve('start-beside');
  expect(ahead.wasArmed()).toBe(true);
  time.ms += 10_000;
  expect(ahead.wasArmed()).toBe(false);
  await serve('start-beside');
  armWatcher.mockRejectedValue(new Error('the unit is masked'));
  await serve('start-beside');
  expect(ahead.wasArmed()).toBe(false);
});

it.each([
  { verbs: ['activate'], reserveBytes: 0, isPrepared: true },
  { verbs: ['activate', 'rollback'], reserveBytes: 0, isPrepared: false },
  { verbs: ['activate'], reserveBytes: 2 ** 52, isPrepared: false },
])(
  'after $verbs with a reserve of $reserveBytes, root prepares a tree: $isPrepared',
  async (row) => {
    const { base, release, serve } = await createQueue(1_000, row.reserveBytes);
    switchLink(join(base, 'dist'), `releases/${release}`);
    await serve(...row.verbs);
    expect(existsSync(join(base, 'prepared', release, '999'))).toBe(row.isPrepared);
  },
  60_000,
);
