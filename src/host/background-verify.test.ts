import { EventEmitter } from 'node:events';
import { expect, it, vi } from 'vitest';
import { runSelfTest } from '../release/self-test.ts';
import { verifyInBackground } from './background-verify.ts';

// Mimics Node.js without free file descriptors: no pid, no streams, and a later error.
vi.mock('node:child_process', async (original) => ({
  ...(await original<typeof import('node:child_process')>()),
  spawn: () => {
    const child = Object.assign(new EventEmitter(), { pid: undefined, kill: () => false });
    process.nextTick(() => child.emit('error', Object.assign(new Error('spawn EMFILE'), { code: 'EMFILE' })));
    return child;
  },
}));

it('a verification returns no result when file descriptors run out', async () => {
  await expect(verifyInBackground(['/bin/true'], 1_000, new AbortController().signal)).resolves.toBeNull();
});

it('a self-test reports that file descriptors ran out and does not blame the release', async () => {
  const failed = runSelfTest('/nowhere', 1_000);
  const seen = expect.stringContaining('spawn EMFILE');
  await expect(failed).rejects.toMatchObject({ code: 'service-manager', detail: { seen } });
});
