/** Runs the guard of a release as a child process. */

import { execFile } from 'node:child_process';
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { quietly } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { describeTimeout } from '../../base/program-limit.ts';
import { fieldsOf } from '../../base/strict-fields.ts';
import { sumBy } from '../../base/sum.ts';
import type { GuardResult } from './guard.ts';
import { completeReleases } from './release-integrity.ts';

export interface GuardAnswer {
  result: GuardResult;
  /** A check found that the daemon must be restarted (exit code 10). */
  restart: boolean;
}

/** Time allowed for hashing. It assumes 25 MB/s: a slow disk with a cold cache. */
const msPerMegabyte = 40;

/**
 * The guard's timeout: `baseMs` plus 40 ms for each megabyte of releases, because a rollback may have to hash each
 * release once. Unreadable files count as empty. Never throws.
 */
export function guardLimitMs(base: string, baseMs: number): number {
  const { releases } = nodePaths(base);
  const bytes = sumBy(completeReleases(base), (hash) => bytesBelow(join(releases, hash)));
  return baseMs + Math.ceil((bytes / 1e6) * msPerMegabyte);
}

function bytesBelow(dir: string): number {
  let sum = 0;
  quietly(() => {
    for (const entry of readdirSync(dir, { withFileTypes: true })) {
      const path = join(dir, entry.name);
      if (entry.isDirectory()) sum += bytesBelow(path);
      else if (entry.isFile()) quietly(() => (sum += statSync(path).size));
    }
  });
  return sum;
}

/**
 * Runs `FILE start|check` on `base` and kills it after `timeoutMs`. Returns its answer, or a description of the
 * failure. Never rejects.
 */
export function askGuard(
  file: string,
  base: string,
  command: 'start' | 'check',
  timeoutMs: number,
): Promise<GuardAnswer | string> {
  const env = guardEnvironment(process.env);
  const options = { timeout: timeoutMs, killSignal: 'SIGKILL', maxBuffer: 1024 * 1024, cwd: base, env } as const;
  return new Promise((resolve) => {
    execFile(process.execPath, [file, command, '--base', base, '--json'], options, (error, stdout, stderr) => {
      const code = error === null ? 0 : error.code;
      const result = parseGuardResult(stdout);
      if (result === null || (code !== 0 && code !== 1 && code !== 10)) {
        resolve(describeTimeout(error, timeoutMs) ?? `exit ${code ?? error?.signal ?? '?'}: ${errorSummary(stderr)}`);
      } else {
        resolve({ result, restart: code === 10 });
      }
    });
  });
}

/** Drops stack frames, which would crowd out the error message. */
function errorSummary(stderr: string): string {
  const lines = stderr.split('\n').filter((line) => !/^\s+at /.test(line));
  return lines.join('\n').trim().slice(-500);
}

/** Drops the variables of Node.js: an invalid NODE_OPTIONS stops the daemon, and must not stop the guard too. */
function guardEnvironment(from: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(from).filter(([name]) => !name.startsWith('NODE_')));
}

/** Parses the output of any release's guard. It validates only the fields that are used here. */
function parseGuardResult(stdout: string): GuardResult | null {
  const value = fieldsOf(stdout) as Partial<GuardResult> | null;
  if (typeof value?.action !== 'string' || (value.run !== null && typeof value.run !== 'string')) return null;
  const { action, run, damaged, trial = null, rolledBack = null } = value;
  const release = typeof value.release === 'string' ? value.release : null;
  const notes = Array.isArray(value.notes) ? value.notes.map(String) : [];
  return { action, run, release, trial, rolledBack, damaged: damaged ?? null, notes };
}
