/** Runs load generators in separate processes, so that they do not delay the benchmark's timers. */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { BenchContext } from './harness.ts';

/** Forks `main`, a file in bench/, and passes it the options in a JSON file. Returns when the child is ready. */
export async function forkMain(bench: BenchContext, main: string, options: object): Promise<ChildProcess> {
  const file = join(bench.dir, `${main}.json`);
  writeFileSync(file, JSON.stringify(options));
  const load = fork(fileURLToPath(new URL(main, import.meta.url)), [file], {
    execArgv: [],
    detached: true, // Ctrl-C reaches only the parent; the child exits with it
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
  });
  bench.defer(() => void load.kill('SIGKILL'));
  await answer(load);
  return load;
}

/** The next message. Rejects when the process ends without one. */
export async function answer(load: ChildProcess): Promise<unknown> {
  const done = new AbortController();
  const ended = once(load, 'exit', { signal: done.signal }).then(([code]) => {
    throw new Error(`the load generator exited with code ${code}`);
  });
  const received = once(load, 'message', { signal: done.signal }).then(([message]) => message as unknown);
  return Promise.race([received, ended]).finally(() => done.abort());
}
