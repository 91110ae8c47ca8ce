/** Logs why the leader cannot continue. */
import { type ClusterError, errorMeanings } from '../errors.ts';
import type { Logger } from '../ports/logger.ts';

/** A lasting cause is logged only once. */
export interface StallLogger {
  report(error: ClusterError): void;
  /** Call this after progress, so that the same cause is logged again if it returns. */
  reset(): void;
}

/** @param noun what people call the rollout */
export function createStallLogger(logger: Logger, noun: string): StallLogger {
  let lastLogged = '';
  return {
    report(error) {
      const err = error.toJSON();
      const meaning = errorMeanings[error.code];
      if (meaning === 'superseded') {
        logger.info({ err }, `another node is now the leader; this node stops driving the ${noun}`);
      } else if (meaning === 'passing') {
        logger.warn({ err }, `${noun} is waiting: the store or a peer did not respond`);
      } else if (JSON.stringify(err) !== lastLogged) {
        lastLogged = JSON.stringify(err);
        if (meaning === 'held-up') logger.warn({ err }, `${noun} is blocked until this error is resolved`);
        else logger.error({ err }, 'the leader cannot continue; operator action required');
      }
    },
    reset() {
      lastLogged = '';
    },
  };
}
