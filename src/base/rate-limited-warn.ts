/** Rate-limits warnings that remote callers can cause, so that they cannot fill the disk with log lines. */
import type { Logger } from '../ports/logger.ts';

const minuteMs = 60_000;

/**
 * Wraps `logger.warn` to write at most `maxPerMinute` lines per minute. The first warning after that minute also logs
 * how many were suppressed.
 * @param nowMs monotonic
 */
export function rateLimitedWarn(
  logger: Pick<Logger, 'warn'>,
  maxPerMinute = 20,
  nowMs: () => number = () => performance.now(),
): Logger['warn'] {
  let minute = { sinceMs: Number.NEGATIVE_INFINITY, count: 0 };
  return (fields, message) => {
    if (nowMs() - minute.sinceMs >= minuteMs) {
      const leftOut = minute.count - maxPerMinute;
      if (leftOut > 0) logger.warn({ leftOut }, 'similar warnings were suppressed');
      minute = { sinceMs: nowMs(), count: 0 };
    }
    minute.count += 1;
    if (minute.count <= maxPerMinute) logger.warn(fields, message);
  };
}
