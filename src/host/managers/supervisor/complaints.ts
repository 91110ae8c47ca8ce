/** Says what is wrong once, and once that it is over: a disk that fails at every look must not fill what is left of it. */
import { errno } from '../../../base/files.ts';
import type { Logger } from '../../../ports/logger.ts';

/** Logs a problem once, and once more when it is resolved, so that a persistent error does not fill the disk. */
export interface Complaints {
  /** Logs a problem, unless it is unchanged since the last report. */
  say(matter: string, thrown: unknown): void;
  /** Logs that a reported problem is resolved. */
  over(matter: string): void;
}

export function createComplaints(logger: Logger): Complaints {
  const said = new Map<string, string>();
  return {
    say(matter, thrown) {
      const seen = errno(thrown) || (thrown instanceof Error ? thrown.message : String(thrown));
      if (said.get(matter) === seen) return;
      said.set(matter, seen);
      logger.error(
        { seen, err: thrown instanceof Error ? thrown.message : undefined },
        `${matter}; the supervisor keeps running`,
      );
    },
    over(matter) {
      if (said.delete(matter)) logger.info({}, `resolved: ${matter}`);
    },
  };
}
