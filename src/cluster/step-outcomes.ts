/** Converts the result of a call to a node into an outcome for the record. */
import { asClusterError, type ClusterError, type ErrorCode, isPassing } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { Failure, FailureKind } from './update/failure.ts';
import type { NodeTask } from './update/record.ts';
import type { StepOutcome } from './update/step.ts';

/** The kind of failure for each error of a node command. It decides whether the release is to blame. */
const kindOfCode: Partial<Record<ErrorCode, FailureKind>> = {
  'verify-failed': 'verify',
  'release-invalid': 'verify',
  'self-test-failed': 'self-test',
  'transfer-failed': 'fetch',
  unavailable: 'fetch',
  disk: 'fetch',
  'quorum-unsafe': 'quorum',
};

/** @param otherwise the kind of failure for any other error code */
export function failureFrom(
  nodeId: string,
  phase: NodeTask['phase'],
  error: ClusterError,
  otherwise: FailureKind,
): Failure {
  const { seen, wanted, next, evidence = [] } = error.detail;
  return {
    nodeId,
    kind: kindOfCode[error.code] ?? otherwise,
    phase,
    seen: seen === undefined ? error.message : `${error.message}: ${seen}`,
    wanted: wanted ?? 'the step to succeed',
    next: next ?? `check the log of ${nodeId}, fix the cause, then start the update again`,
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
    if (isPassing(error.code)) {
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
export async function quietly(act: () => Promise<unknown>): Promise<void> {
  try {
    await act();
  } catch {
    // The node is restarting or gone. In both cases it does not stay drained.
  }
}
