/** Runs one rsync process, at low priority so that staging does not disturb the host. */
import { type ChildProcess, spawn } from 'node:child_process';
import { createTail } from '../../base/process-output.ts';
import { type Ended, notStarted } from './outcome.ts';

/** How much of the end of rsync's output is kept. */
export const keptBytes = 8 * 1024;
/** Time from SIGTERM to SIGKILL, in ms. rsync uses it to save partial files for the next attempt. */
const graceMs = 2000;

/** Removes variables such as RSYNC_RSH and RSYNC_PARTIAL_DIR, so that only argv configures rsync. */
function cleanEnvironment(): NodeJS.ProcessEnv {
  const kept = Object.entries(process.env).filter(([name]) => !name.startsWith('RSYNC_'));
  return { ...Object.fromEntries(kept), LC_ALL: 'C' };
}

/** Starts `argv` with nice in `cwd`. It shares our process group, so killing the group kills it too. */
export function startRsync(argv: string[], cwd: string, pipes = 3): ChildProcess {
  return spawn('nice', ['-n', '10', ...argv], { cwd, env: cleanEnvironment(), stdio: Array(pipes).fill('pipe') });
}

/** Sends SIGTERM, then SIGKILL after the grace period. Returns a function that cancels the SIGKILL. */
export function endProcess(child: ChildProcess): () => void {
  child.kill('SIGTERM');
  const timer = setTimeout(() => child.kill('SIGKILL'), graceMs);
  timer.unref();
  return () => clearTimeout(timer);
}

/** Collects the end of a stream's output. */
export function keepTail(stream: NodeJS.ReadableStream | null): () => string {
  const kept = createTail(keptBytes);
  stream?.on('data', kept.add);
  return kept.text;
}

/**
 * Waits until the process has exited and its output is read. Throws ClusterError 'transfer-failed' if it never started.
 */
export function waitForEnd(child: ChildProcess): Promise<Omit<Ended, 'stdout' | 'stderr'>> {
  return new Promise((resolve, reject) => {
    child.once('error', (cause) => reject(notStarted(cause)));
    child.once('close', (exitCode, signal) => resolve({ exitCode, signal }));
  });
}

/**
 * Runs a client until it exits. An aborted signal terminates it, which shows in the result.
 * @param attach gets the started process, with two more pipes
 */
export async function runRsync(
  argv: string[],
  cwd: string,
  signal?: AbortSignal,
  attach?: (child: ChildProcess) => void,
): Promise<Ended> {
  const child = startRsync(argv, cwd, attach === undefined ? 3 : 5);
  if (child.pid !== undefined) attach?.(child);
  const stdout = keepTail(child.stdout);
  const stderr = keepTail(child.stderr);
  child.stdin?.on('error', () => {});
  child.stdin?.end();
  let cancelKill: (() => void) | undefined;
  const stop = (): void => {
    cancelKill = endProcess(child);
  };
  if (signal?.aborted) stop();
  signal?.addEventListener('abort', stop, { once: true });
  try {
    const end = await waitForEnd(child);
    return { ...end, stdout: stdout(), stderr: stderr() };
  } finally {
    cancelKill?.();
    signal?.removeEventListener('abort', stop);
  }
}
