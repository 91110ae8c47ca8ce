import { spawn } from 'node:child_process';
import { describe, expect, it } from 'vitest';
import type { TaskProgress } from '../../ports/snapshots.ts';
import { followStep } from './follow-step.ts';
import type { StepInput } from './steps.ts';

const input: StepInput<'list'> = {
  step: 'list',
  order: { service: 'shop', keys: { repository: '/r', password: 'p' } },
  dirs: {},
};

function follow(script: string, signal = new AbortController().signal) {
  const progress: TaskProgress[] = [];
  const watch = { signal, onProgress: (one: TaskProgress) => void progress.push(one) };
  return followStep(spawn('sh', ['-c', script]), input as StepInput, watch).then((result) => ({ result, progress }));
}

describe("the program of a snapshot's step", () => {
  it('gets its input, and only checked progress comes back', async () => {
    const lines = `noise null '{"progress":{"step":"a\\u001bb","bytes":1,"totalBytes":"x","more":1}}'`;
    expect(await follow(`printf '%s\\n' ${lines}; printf '{"result":'; cat; echo }`)).toEqual({
      result: input,
      progress: [{ step: 'a b', bytes: 1 }],
    });
  });

  it.each([
    [`echo '{"code":"disk","message":"it is full"}' >&2; exit 1`, 'it is full'],
    [`echo '{"result":{}}'; kill -9 $$`, 'ended without a result (SIGKILL)'],
    ['true', 'ended without a result (exit code 0)'],
    ['exec head -c 70000000 /dev/zero', 'printed too much'],
  ])('fails with %s', (script, message) => expect(follow(script)).rejects.toThrow(message));

  it('ends at an abort', () =>
    expect(follow('exec tail -f /dev/null', AbortSignal.abort())).rejects.toThrow('was stopped'));
});
