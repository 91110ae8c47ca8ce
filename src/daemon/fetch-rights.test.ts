import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { steppedClock } from '../../test/support/stepped-clock.ts';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { ClusterError } from '../errors.ts';
import { releasePath } from '../release/store.ts';
import { createFetchRights } from './fetch-rights.ts';

const hash = 'a'.repeat(64);
let base = '';
beforeAll(() => {
  base = tempDir('fetch-rights');
  mkdirSync(releasePath(base, hash), { recursive: true });
});
afterAll(() => removeDir(base));

const rights = (mayFetch: () => Promise<boolean>, clock = steppedClock()) =>
  createFetchRights({ base, queries: { mayFetch }, clock });

it('fetching a release that the cluster denies is refused with instructions', async () => {
  const refusal = { code: 'denied', detail: { next: `update to it: claudecluster update ${hash} --only w1` } };
  await expect(rights(async () => false)('w1', hash)).rejects.toMatchObject(refusal);
  await expect(rights(async () => true)('w1', hash)).resolves.toBeUndefined();
});

it('fetching a release is allowed if the cluster does not answer', async () => {
  const noAnswer = () => Promise.reject(new ClusterError('unavailable', 'no voter answers'));
  await expect(rights(noAnswer)('w1', hash)).resolves.toBeUndefined();
  const clock = steppedClock();
  const waiting = rights(() => new Promise(() => undefined), clock)('w1', hash);
  await clock.pass(5_000);
  await expect(waiting).resolves.toBeUndefined();
});

it('fetching a Node.js runtime or a missing release needs no permission', async () => {
  const runtime = 'b'.repeat(64);
  mkdirSync(join(base, 'runtimes', runtime), { recursive: true });
  for (const other of [runtime, 'c'.repeat(64)]) {
    await expect(rights(async () => false)('w1', other)).resolves.toBeUndefined();
  }
});
