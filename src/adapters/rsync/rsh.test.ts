import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { errorIn } from '../../base/process-output.ts';
import type { BytePipe } from '../../ports/transfer.ts';
import { runRsh } from './rsh.ts';

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] }));
afterEach(() => void vi.useRealTimers());

const argv = ['release', 'rsync', '--server', '-lprce.iLsfxCIvu', '--delete', '.', `${'a'.repeat(64)}/`];

/** A remote shell in the middle of a push; `end` is for the test to settle. */
function startTransfer() {
  const streams = { stdin: new PassThrough(), stdout: new PassThrough(), stderr: new PassThrough() };
  const errorOutput = text(streams.stderr);
  let end: (how: { exitCode: number; stderr: string }) => void = () => {};
  const pipe: BytePipe = {
    input: new PassThrough(),
    output: new PassThrough(),
    end: new Promise((done) => {
      end = done;
    }),
  };
  const done = runRsh({ argv, openPipe: () => pipe, ...streams }).finally(() => streams.stderr.end());
  return {
    pipe,
    stdout: streams.stdout,
    done,
    said: errorOutput,
    end: (how: { exitCode: number; stderr: string }) => end(how),
  };
}

describe('a push that rsync aborts', () => {
  it("ends with the server's error, which arrives after it has removed many files", async () => {
    const { pipe, done, said: errorOutput, end } = startTransfer();
    await vi.waitUntil(() => process.listenerCount('SIGUSR1') > 0);
    process.emit('SIGUSR1', 'SIGUSR1');
    await vi.advanceTimersByTimeAsync(30_000);
    pipe.output.push(null);
    end({ exitCode: 1, stderr: '{"code":"refused","message":"larger than this node takes"}' });
    expect(await done).toBe(1);
    expect(errorIn(await errorOutput)).toMatchObject({ code: 'refused' });
  });

  it("ends with the server's error also if rsync has closed its input without one", async () => {
    const { pipe, stdout, done, said: errorOutput, end } = startTransfer();
    await vi.waitUntil(() => process.listenerCount('SIGUSR1') > 0);
    process.emit('SIGUSR1', 'SIGUSR1');
    stdout.destroy();
    await vi.advanceTimersByTimeAsync(1);
    pipe.output.push('unread');
    pipe.output.push(null);
    end({ exitCode: 1, stderr: '{"code":"refused","message":"larger than this node takes"}' });
    await vi.advanceTimersByTimeAsync(60_000);
    expect([await done, errorIn(await errorOutput)?.code]).toEqual([1, 'refused']);
  });

  it('times out if the server reports nothing', async () => {
    const { done, said: errorOutput } = startTransfer();
    await vi.waitUntil(() => process.listenerCount('SIGUSR1') > 0);
    process.emit('SIGUSR1', 'SIGUSR1');
    await vi.advanceTimersByTimeAsync(60_000);
    expect(await done).toBe(4);
    expect(errorIn(await errorOutput)).toMatchObject({ code: 'transfer-failed', message: 'rsync disconnected' });
  });
});
