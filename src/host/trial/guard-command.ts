/**
 * The guard's command line: `guard.js start|check --base BASE [--json]`. It prints one JSON line on stdout. Exit codes:
 * 0 continue, 10 rolled back (check only), 1 nothing can run, 2 usage error.
 */
import { resolve } from 'node:path';
import { monotonicMs, readBootId } from '../../base/boot.ts';
import { type GuardResult, runGuard } from './guard.ts';

const usage = 'usage: guard.js start|check --base BASE [--json]';

/** Runs the guard's command line; returns the exit code. */
export function guardCommand(args: string[]): number {
  const [command, ...rest] = args.filter((arg) => arg !== '--json');
  const base = rest.length === 2 && rest[0] === '--base' ? rest[1] : undefined;
  if ((command !== 'start' && command !== 'check') || base === undefined || base === '') {
    process.stderr.write(`${usage}\n`);
    return 2;
  }
  const result = runGuard({
    base: resolve(base),
    reason: command === 'start' ? 'start' : 'tick',
    bootId: readBootId(),
    nowMs: monotonicMs(),
    wallIso: new Date().toISOString(),
  });
  process.stdout.write(`${JSON.stringify(result)}\n`);
  return exitCode(command, result);
}

function exitCode(command: 'start' | 'check', result: GuardResult): number {
  if (result.run === null) return 1;
  // A start runs whichever release was chosen. After a check, the service manager must restart the daemon.
  const mustRestart = result.action === 'rolled-back' || result.action === 'disk-refused';
  return command === 'check' && mustRestart ? 10 : 0;
}
