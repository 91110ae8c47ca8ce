/** Feeds the program of a step, and reads its lines. The program may be hostile, so all its output is bounded. */
import type { ChildProcessWithoutNullStreams } from 'node:child_process';
import type { EventEmitter } from 'node:events';
import { orElse } from '../../base/files.ts';
import { createTail, errorIn } from '../../base/process-output.ts';
import { ClusterError } from '../../errors.ts';
import type { TaskProgress } from '../../ports/snapshots.ts';
import type { StepInput, StepWatch } from './steps.ts';

/** The longest line is the result of `read`, with the list of a release's files. */
export const stepLineBytesMax = 64 * 1024 ** 2;

/**
 * Resolves with the unchecked result once `child` has closed its pipes. An abort, or a line that is too long, sends
 * SIGTERM and rejects at once. The caller ends all processes that remain. Throws ClusterError.
 */
export function followStep(
  child: EventEmitter & Pick<ChildProcessWithoutNullStreams, 'stdin' | 'stdout' | 'stderr' | 'kill'>,
  input: StepInput,
  watch: StepWatch,
): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const stderr = createTail(16_384);
    let result: unknown;
    let rest = '';
    const failure = (what: string): ClusterError =>
      new ClusterError('unavailable', `the step "${input.step}" ${what}`, {
        evidence: stderr.text().split('\n').filter(Boolean).slice(-10),
        next: 'check the memory and the journal of the host, and try again',
      });
    const giveUp = (error: ClusterError): void => {
      child.stdout.removeAllListeners('data');
      child.kill();
      reject(error);
    };
    const onAbort = (): void =>
      giveUp(watch.signal.reason instanceof ClusterError ? watch.signal.reason : failure('was stopped'));
    child.stdout.setEncoding('utf8').on('data', (chunk: string) => {
      const lines = chunk.split('\n');
      lines[0] = rest + lines[0];
      rest = lines.pop() ?? '';
      if (rest.length > stepLineBytesMax) return giveUp(failure('printed too much'));
      for (const text of lines) {
        const line = orElse(() => JSON.parse(text), null);
        if (typeof line?.progress?.step === 'string') watch.onProgress(checkedProgress(line.progress));
        result = line?.result ?? result;
      }
    });
    child.stderr.on('data', stderr.add);
    child.on('error', (error) => reject(failure(`did not start: ${error.message}`)));
    child.once('close', (code, signal) => {
      watch.signal.removeEventListener('abort', onAbort);
      if (code === 0 && result !== undefined) resolve(result);
      else reject(errorIn(stderr.text()) ?? failure(`ended without a result (${signal ?? `exit code ${code}`})`));
    });
    child.stdin.on('error', () => {}).end(JSON.stringify(input));
    if (watch.signal.aborted) onAbort();
    else watch.signal.addEventListener('abort', onAbort);
  });
}

function checkedProgress({ step, bytes = -1, totalBytes = -1 }: TaskProgress): TaskProgress {
  const isCount = (value: number): boolean => Number.isSafeInteger(value) && value >= 0;
  return {
    step: step.slice(0, 100).replace(/\p{C}/gu, ' '),
    ...(isCount(bytes) && { bytes }),
    ...(isCount(totalBytes) && { totalBytes }),
  };
}
