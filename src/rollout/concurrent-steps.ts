/** Runs steps beside the loop. */

import { asClusterError, type ClusterError, errorMeanings } from '../errors.ts';
import type { AnyStep } from './record.ts';

export interface ConcurrentSteps {
  /** Returns the steps that are still running. */
  steps(): AnyStep[];
  /** `signal` aborts when the result of the step is no longer needed. */
  start(step: AnyStep, work: (signal: AbortSignal) => Promise<unknown>): void;
  /** Throws the first error of a step, once, so that the loop can handle it. */
  rethrow(): void;
  /** Cancels the running steps, because the rollout has ended or the leader has changed. */
  end(): void;
}

/** @param onEnd called when a step has finished, so that the loop can plan again */
export function createConcurrentSteps(onEnd: () => void): ConcurrentSteps {
  const running = new Set<AnyStep>();
  const ending = new AbortController();
  let firstError: ClusterError | null = null;
  return {
    steps: () => [...running],
    start(step, work) {
      running.add(step);
      work(ending.signal)
        .catch((thrown: unknown) => {
          const error = asClusterError(thrown);
          // Transient errors are retried anyway, and a rollout that has ended accepts no more outcomes.
          if (!ending.signal.aborted && errorMeanings[error.code] !== 'passing') firstError ??= error;
        })
        .finally(() => {
          running.delete(step);
          if (!ending.signal.aborted) onEnd();
        });
    },
    rethrow() {
      const error = firstError;
      firstError = null;
      if (error !== null) throw error;
    },
    end: () => ending.abort(),
  };
}
