/** Verifies the known-good release in a separate process at idle priority, so that the daemon stays responsive. */

import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { isBuildHash } from '../base/build-hash.ts';
import { idleNice, setNice } from '../base/priority.ts';
import type { Damage } from '../trial/release-integrity.ts';
import { isCount } from '../trial/trial-file.ts';

export interface VerificationReport {
  damaged: Damage[];
  /** CLOCK_MONOTONIC, ms. */
  atMs: number;
}

const ionice = '/usr/bin/ionice';

/**
 * Runs `argv` (the node's own `node verify --json`) for at most `timeoutMs`, at the lowest CPU and I/O priority.
 * Returns null if there is no result for any reason. Never rejects.
 */
export function verifyInBackground(
  argv: readonly string[],
  timeoutMs: number,
  signal: AbortSignal,
): Promise<VerificationReport | null> {
  // Use the idle I/O class. Without ionice, the nice value still lowers the I/O priority.
  const [program = '', ...args] = existsSync(ionice) ? [ionice, '-c', '3', '-t', ...argv] : argv;
  return new Promise((resolve) => {
    const limit = AbortSignal.timeout(timeoutMs);
    const child = spawn(program, args, { cwd: '/', detached: true, stdio: ['ignore', 'pipe', 'ignore'] });
    let output = '';
    const end = (): void => void child.kill('SIGKILL');
    for (const one of [limit, signal]) one.addEventListener('abort', end, { once: true });
    if (signal.aborted) end();
    const done = (answer: VerificationReport | null): void => {
      for (const one of [limit, signal]) one.removeEventListener('abort', end);
      resolve(answer);
    };
    child.once('error', () => done(null));
    child.once('close', () => done(parseAnswer(output)));
    if (child.pid !== undefined) setNice(child.pid, idleNice);
    // If file descriptors ran out, stdout is missing despite its type. An 'error' event follows.
    child.stdout?.on('data', (chunk: Buffer) => {
      output = (output + chunk.toString('utf8')).slice(-65_536);
    });
  });
}

/** Parses the last line of output that is a verification result. */
function parseAnswer(output: string): VerificationReport | null {
  for (const line of output.trim().split('\n').toReversed()) {
    try {
      const { verb, damaged, atMs } = JSON.parse(line) as Record<string, unknown>;
      if (verb !== 'verify' || !Array.isArray(damaged) || !isCount(atMs)) continue;
      const known = damaged.filter((one: Partial<Damage> | null) => isBuildHash(one?.release)) as Damage[];
      return { damaged: known.map(({ release, why, at }) => ({ release, why: String(why), at: String(at) })), atMs };
    } catch {
      // This line is other output.
    }
  }
  return null;
}
