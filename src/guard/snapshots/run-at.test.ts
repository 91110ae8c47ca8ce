import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { createSnapshotHost, writeFiles } from '../../../test/support/snapshot-host.ts';
import { copiesIn } from './run-at.ts';

const id = 'a'.repeat(64);

it('any task deletes the copy that a power cut has left, and neither waits for a running `run --at` nor deletes its copy', async () => {
  const reading = Promise.withResolvers<object>();
  const runStep = vi.fn(async ({ step }: { step: string }) => (step === 'read-parts' ? reading.promise : {}));
  const host = await createSnapshotHost({ repository: '/mnt/shop', password: 'swordfish' }, runStep);
  const copies = copiesIn(host.conductor.store);
  const sources = { at: '2027-01-08T14:06:00.000Z', bytes: 0 };
  const running = await host.begin({ ...host.order, does: 'run-at', snapshot: id, sources });
  await vi.waitFor(() => expect(runStep).toHaveBeenCalled(), { timeout: 30_000 });
  for (const name of [running, '0123456789abcdef']) writeFiles(join(copies, name), { orders: '' });
  await host.perform({ ...host.order, does: 'open', create: false });
  expect(readdirSync(copies)).toEqual([running]);
  reading.reject(new Error('the bucket is gone'));
  expect(await host.ended(running)).toMatchObject({ state: 'failed' });
  expect(readdirSync(copies)).toEqual([]);
});
