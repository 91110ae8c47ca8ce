/** Tracks the steps that run concurrently with the loop, at most one per node. */
import { asClusterError, type ClusterError, errorMeanings } from '../errors.ts';
import type { Step } from './update/step.ts';

export interface Lanes {
  /** Returns the steps that are still running. */
  steps(): Step[];
  /** `signal` aborts when the result of the step is no longer needed. */
  start(step: Step, work: (signal: AbortSignal) => Promise<unknown>): void;
  /** Throws the first error of a step, once, so that the loop can handle it. */
  rethrow(): void;
  /** Cancels the running steps, because the update has ended or the leader has changed. */
  end(): void;
}

/** @param onEnd called when a step has finished, so that the loop can plan again */
export function createLanes(onEnd: () => void): Lanes {
  const running = new Set<Step>();
  const ending = new AbortController();
  let broken: ClusterError | null = null;
  return {
    steps: () => [...running],
    start(step, work) {
      running.add(step);
      work(ending.signal)
        .catch((thrown: unknown) => {
          const error = asClusterError(thrown);
          // Transient errors are retried anyway, and an update that has ended accepts no more outcomes.
          if (!ending.signal.aborted && errorMeanings[error.code] !== 'passing') broken ??= error;
        })
        .finally(() => {
          running.delete(step);
          if (!ending.signal.aborted) onEnd();
        });
    },
    rethrow() {
      const error = broken;
      broken = null;
      if (error !== null) throw error;
    },
    end: () => ending.abort(),
  };
}
