/**
 * The guard's command line: `guard.js start|check --base BASE [--json]`. It prints one JSON line on stdout. Exit codes:
 * 0 continue, 10 rolled back (check only), 1 nothing can run, 2 usage error.
 */
import { resolve } from 'node:path';
import { monotonicMs, readBootId } from '../../base/boot.ts';
import { type GuardResult, needsRestart, runGuard } from './guard.ts';

const usage = 'usage: guard.js start|check --base BASE [--json]';

/** Runs the guard's command line; returns the exit code. */
export function guardCommand(args: string[]): number {
  const [command, ...rest] = args.filter((arg) => arg !== '--json');
  const base = rest.length === 2 && rest[0] === '--base' ? rest[1] : undefined;
  if ((command !== 'start' && command !== 'check') || base === undefined || base === '') {
    process.stderr.write(`${usage}\n`);
    return 2;
  }
  const result = runGuardNow(resolve(base), command);
  process.stdout.write(`${JSON.stringify(result)}\n`);
  return exitCode(command, result);
}

/** Runs the guard in this process, by this machine's clocks. */
export function runGuardNow(base: string, command: 'start' | 'check'): GuardResult {
  const reason = command === 'start' ? 'start' : 'tick';
  return runGuard({ base, reason, bootId: readBootId(), nowMs: monotonicMs(), wallIso: new Date().toISOString() });
}

function exitCode(command: 'start' | 'check', result: GuardResult): number {
  if (result.run === null) return 1;
  // A start runs whichever release was chosen. After a check, the service manager must restart the daemon.
  return command === 'check' && needsRestart(result) ? 10 : 0;
}
