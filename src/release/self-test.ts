/** Runs a build's self-test, which checks that it can run on this host, before it is installed as a release. */
import { type ChildProcess, spawn } from 'node:child_process';
import { join } from 'node:path';
import { nodeCommandNice, setNice } from '../base/priority.ts';
import { createTail } from '../base/process-output.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import { compileVariables, createCacheCollector } from './compile-cache.ts';

/** A self-test that takes longer than this has failed. */
export const defaultSelfTestMs = 90_000;
const keptBytes = 4 * 1024;

function killGroup(child: ChildProcess): void {
  if (child.pid === undefined) return;
  try {
    process.kill(-child.pid, 'SIGKILL');
  } catch {
    // The whole group is gone already.
  }
}

/** How a self-test ended. */
export interface SelfTestResult {
  exitCode: number | null;
  signal: string | null;
  timedOut: boolean;
  /** The end of its output. */
  output: string;
}

function run(dir: string, timeoutMs: number, signal?: AbortSignal): Promise<SelfTestResult & { cache: Buffer | null }> {
  return new Promise((resolve, reject) => {
    const argv = [join(dir, 'index.js'), 'self-test'];
    // Use a separate process group, so that the build's child processes can be killed with it.
    const env = { PATH: process.env.PATH, ...compileVariables };
    const child = spawn(process.execPath, argv, { cwd: '/', env, detached: true, stdio: ['ignore', 'pipe', 'pipe'] });
    if (child.pid !== undefined) setNice(child.pid, nodeCommandNice);
    const kept = createTail(keptBytes);
    const cache = createCacheCollector(kept.add);
    let timedOut = false;
    // Despite their type, the streams are missing if file descriptors ran out. An 'error' event follows.
    child.stdout?.on('data', cache.add);
    child.stderr?.on('data', kept.add);
    const stop = (): void => killGroup(child);
    const timer = setTimeout(() => {
      timedOut = true;
      stop();
    }, timeoutMs);
    signal?.addEventListener('abort', stop, { once: true });
    if (signal?.aborted) stop();
    const done = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', stop);
    };
    child.once('error', (error) => {
      done();
      reject(error);
    });
    // At 'exit', not at 'close': a process that it left behind may hold the pipes open.
    child.once('exit', (exitCode, how) => {
      done();
      killGroup(child);
      setImmediate(() => resolve({ exitCode, signal: how, timedOut, output: kept.text(), cache: cache.result() }));
    });
  });
}

/**
 * Runs `node DIR/index.js self-test`. The process and its children are killed after `timeoutMs`. Throws ClusterError
 * 'self-test-failed' with the end of its output, or 'service-manager' if the host could not run it. Returns the release's
 * compile cache, if it prints one.
 */
export async function runSelfTest(dir: string, timeoutMs: number, signal?: AbortSignal): Promise<Buffer | null> {
  const ended = await run(dir, timeoutMs, signal).catch((cause: Error) => {
    throw hostFailed(`it could not be started: ${cause.message}`, cause);
  });
  requireSelfTestPassed(ended, timeoutMs);
  return ended.cache;
}

/** A failure of the host says nothing about the release, and must not put it into quarantine (P10). */
export function hostFailed(seen: string, cause?: unknown): ClusterError {
  return new ClusterError(
    'service-manager',
    "this host could not run the release's self-test",
    { seen, wanted: 'a self-test that runs to completion', next: 'see the journal of this host, then update again' },
    cause,
  );
}

/**
 * Runs the self-test of a new release. If it fails, the running release is tested as a control: if that fails too, the
 * host is at fault. Otherwise the new release is retried once, because the host may have been briefly overloaded.
 * `known` is null if no release is running. Throws like `runSelfTest`.
 */
export async function selfTestWithControl(
  test: () => Promise<void>,
  known: (() => Promise<void>) | null,
): Promise<void> {
  try {
    await test();
  } catch (thrown) {
    if (asClusterError(thrown).code !== 'self-test-failed' || known === null) throw thrown;
    await known().catch((cause: unknown) => {
      const { message, detail } = asClusterError(cause);
      throw hostFailed(`the running release also fails its self-test: ${message}: ${detail.seen}`, cause);
    });
    await test();
  }
}

/**
 * Throws ClusterError 'self-test-failed' unless the self-test passed, or 'service-manager' if the OOM killer or an
 * operator killed it.
 */
export function requireSelfTestPassed(ended: SelfTestResult, timeoutMs: number): void {
  if (ended.exitCode === 0 && !ended.timedOut) return;
  if (ended.signal === 'SIGKILL' && !ended.timedOut) throw hostFailed('it was killed (SIGKILL): out of memory?');
  const how = ended.timedOut
    ? `timed out after ${timeoutMs} ms`
    : ended.signal === null
      ? `exit code ${ended.exitCode}`
      : ended.signal;
  const evidence = ended.output.trim().split('\n').slice(-10).filter(Boolean);
  throw new ClusterError('self-test-failed', "the build's self-test failed", {
    seen: how,
    ...(evidence.length === 0 ? {} : { evidence }),
    wanted: 'exit code 0',
    next: 'fix the build; nothing was switched',
  });
}
