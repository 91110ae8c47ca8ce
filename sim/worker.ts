/** Runs a bundle in a child process and reads its output line by line. */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';

/** Most objects live for milliseconds, so a large young generation reduces garbage collection work. */
const nodeOptions = ['--min-semi-space-size=64', '--max-semi-space-size=64'];

/** The output for a seed that broke a promise. */
export interface Found {
  seed: number;
  promise: string;
  text: string;
}

/** Throws if the process exits before its summary line, unless `enough` stopped it. */
export async function runWorker(
  file: string,
  args: string[],
  onLine: (line: string) => void,
  enough?: AbortSignal,
): Promise<void> {
  const child = spawn(process.execPath, [...nodeOptions, file, ...args], { stdio: ['ignore', 'pipe', 'inherit'] });
  const ended = new Promise<number | null>((done) => child.once('close', done));
  const stop = (): void => void child.kill();
  enough?.addEventListener('abort', stop);
  let last = '';
  for await (const line of createInterface({ input: child.stdout })) {
    last = line;
    onLine(line);
  }
  const code = await ended;
  enough?.removeEventListener('abort', stop);
  if (enough?.aborted) return;
  if (!last.startsWith('{"sum"')) throw new Error(`a worker ended with ${code} before it was done`);
}
