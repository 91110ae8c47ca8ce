/** The exit codes (docs/operating/reference.md), and how errors and update outcomes map to them. */

import type { UpdateRecord } from '../cluster/update/record.ts';
import type { UpdatePlan } from '../cluster/update/request.ts';
import type { ErrorCode } from '../errors.ts';

export const exit = {
  done: 0,
  unexpected: 1,
  usage: 2,
  refused: 3,
  failed: 4,
  operator: 5,
  detached: 6,
} as const;
export type ExitCode = number;

/** Exhaustive by type: a new error code without an exit code does not compile. */
const byError: Record<ErrorCode, ExitCode> = {
  usage: exit.usage,
  config: exit.usage,
  'not-found': exit.usage,
  'not-leader': exit.refused,
  'no-leader': exit.unexpected,
  unavailable: exit.unexpected,
  denied: exit.unexpected,
  internal: exit.unexpected,
  'stale-epoch': exit.refused,
  conflict: exit.refused,
  'update-running': exit.refused,
  refused: exit.refused,
  'quorum-unsafe': exit.refused,
  draining: exit.refused,
  'release-invalid': exit.refused,
  quarantined: exit.refused,
  'trial-busy': exit.refused,
  'verify-failed': exit.failed,
  'self-test-failed': exit.failed,
  'transfer-failed': exit.failed,
  disk: exit.failed,
  'service-manager': exit.failed,
  'operator-needed': exit.operator,
};

export function exitOfError(code: ErrorCode): ExitCode {
  return byError[code];
}

/** The exit code for an update. A record without an outcome means that the command detached before the end. */
export function exitOfRecord(
  record: Pick<UpdateRecord, 'outcome' | 'operatorMust'> & Partial<Pick<UpdateRecord, 'failure'>>,
): ExitCode {
  if (record.operatorMust !== null) return exit.operator;
  switch (record.outcome) {
    case 'committed':
      // The release stays committed when its `afterCommand` fails.
      return record.failure?.kind === 'job' ? exit.failed : exit.done;
    case 'refused':
      return exit.refused;
    case 'rolled-back':
    case 'reverted':
    case 'failed':
      return exit.failed;
    case null:
      return exit.detached;
    default:
      return exit.unexpected; // an outcome of a newer build
  }
}

export function exitOfPlan(plan: Pick<UpdatePlan, 'refusals'> & { repair?: string }): ExitCode {
  if (plan.repair === 'failed') return exit.failed;
  return plan.refusals.length === 0 ? exit.done : exit.refused;
}

/** Text for `--help`. */
export const exitCodesHelp = `
Exit codes: 0 done · 1 unexpected error · 2 usage · 3 refused by preflight · 4 failed, the cluster is on known releases
            5 operator action required · 6 detached or connection lost (the update continues)`;
