import { execFile, spawnSync } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { describeTimeout } from './program-limit.ts';

const failureOf = (script: string, options: object = {}): Promise<unknown> =>
  promisify(execFile)('sh', ['-c', script], options).catch((error: unknown) => error);

it('a program that hangs is reported with its time limit', async () => {
  expect(describeTimeout(await failureOf('exec sleep 600', { timeout: 1 }))).toBe('timed out after 60s');
  expect(describeTimeout(spawnSync('sleep', ['600'], { timeout: 1 }).error, 5_000)).toBe('timed out after 5s');
});

it.each(['exit 1', 'kill -KILL $$', 'exec yes'])(
  'a program that fails otherwise has not timed out: %s',
  async (script) => {
    expect(describeTimeout(await failureOf(script))).toBeNull();
  },
);
