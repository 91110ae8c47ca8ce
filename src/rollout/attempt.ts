/** Turns a call to a host into the outcome of a step. */

import { asClusterError, type ClusterError, type ErrorCode, isTransient } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { Failure, FailureKind, StepOutcome, TaskPhase } from './record.ts';

/** The kind of failure for each error code of a command. The kind decides whether the release is to blame. */
const kindOfCode: Partial<Record<ErrorCode, FailureKind>> = {
  'verify-failed': 'verify',
  'release-invalid': 'verify',
  'self-test-failed': 'self-test',
  'transfer-failed': 'fetch',
  unavailable: 'fetch',
  disk: 'fetch',
  'quorum-unsafe': 'quorum',
};

/**
 * @param otherwise the kind of failure for any other error code
 * @param advice what to do next if the error does not say
 */
export function failureFrom(
  nodeId: string,
  phase: TaskPhase,
  error: ClusterError,
  otherwise: FailureKind,
  advice: string,
): Failure {
  const { seen, wanted, next, evidence = [] } = error.detail;
  return {
    nodeId,
    kind: kindOfCode[error.code] ?? otherwise,
    phase,
    seen: seen === undefined ? error.message : `${error.message}: ${seen}`,
    wanted: wanted ?? 'the step to succeed',
    next: next ?? advice,
    evidence: [`${error.code}: ${error.message}`, ...evidence],
  };
}

/** The immediate result of a call. The caller decides what follows from it. */
export type Attempt =
  | { kind: 'ok'; ms: number }
  | { kind: 'retry'; ms: number; seen: string }
  | { kind: 'refused'; ms: number; error: ClusterError };

/**
 * Runs a call. A transient error becomes `retry`, 'stale-epoch' is thrown (P6), and any other error becomes `refused`.
 */
export async function attempt(deps: { clock: Clock }, act: () => Promise<void>): Promise<Attempt> {
  const startMs = deps.clock.nowMs();
  try {
    await act();
    return { kind: 'ok', ms: deps.clock.nowMs() - startMs };
  } catch (thrown) {
    const error = asClusterError(thrown);
    const ms = deps.clock.nowMs() - startMs;
    if (error.code === 'stale-epoch') throw error;
    if (isTransient(error.code)) {
      const { seen } = error.detail;
      return { kind: 'retry', ms, seen: seen === undefined ? error.message : `${error.message}: ${seen}` };
    }
    return { kind: 'refused', ms, error };
  }
}

/** Turns a refusal into a retry, for steps whose result the leader learns by observing the node. */
export function asRetry(outcome: Attempt): StepOutcome {
  return outcome.kind === 'refused' ? { kind: 'retry', ms: outcome.ms, seen: outcome.error.message } : outcome;
}

/** Runs a best-effort call whose result decides nothing. */
export async function bestEffort(act: () => Promise<unknown>): Promise<void> {
  try {
    await act();
  } catch {
    // The node is restarting or gone. In both cases it does not stay drained.
  }
}
