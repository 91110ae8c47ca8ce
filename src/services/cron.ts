/**
 * Checks cron expressions and computes their due times. Pure. It loads a library, so root's programs and the modules
 * that every command loads must not import it.
 */
import { Cron, CronDate, CronPattern } from 'croner';

const mode = '5-part';
const minuteMs = 60_000;
const dayMs = 86_400_000;

const inUtc = (at: string): Cron => new Cron(at, { mode, utcOffset: 0 });

/**
 * If the day or the weekday begins with a star and a step, cron wants both to match, and the library either one. Stored
 * schedules follow the library, so a manifest must say which it means.
 */
function ambiguityOf(at: string): string | null {
  const [minute, hour, day = '', month, weekday = ''] = at.trim().split(/\s+/);
  const { starDOM, starDOW, useAndLogic } = new CronPattern(at);
  const days = [day, weekday];
  if (starDOM || starDOW || useAndLogic || days.every((one) => one === '*/1')) return null;
  if (!days.some((one) => one.startsWith('*'))) return null;
  const written = (first: string, second: string): string => `"${minute} ${hour} ${first} ${month} ${second}"`;
  const both = day === '*/1' ? written('*', weekday) : written(day, weekday === '*/1' ? '*' : `+${weekday}`);
  const either = written(day.replace('*', '1-31'), weekday.replace('*', '0-6'));
  return `${both} if day and weekday must both match, as in cron, or ${either} if one is enough`;
}

/** Returns what was expected instead, or null if `at` is valid and is ever due. */
export function cronProblem(at: string): string | null {
  const { valid, field, value }: { valid: boolean; field?: string; value?: string } = Cron.validate(at, { mode });
  // The library takes a text with a colon for a single date.
  if (valid && !at.includes(':'))
    return inUtc(at).nextRun(new Date(0)) === null
      ? 'a cron expression with a day that exists in its month'
      : ambiguityOf(at);
  const fields = 'five cron fields (minute hour day month weekday) such as "0 3 * * *"';
  const wrong = field === undefined ? '' : `; the ${field === 'dayOfWeek' ? 'weekday' : field} cannot be "${value}"`;
  return `${fields}, or @hourly, @daily, @weekly, @monthly or @yearly${wrong}`;
}

/** Returns what was expected instead, or null if this Node.js knows the zone. */
export function timeZoneProblem(zone: string): string | null {
  // Only newer versions of Node.js accept an offset such as +01:00.
  const isKnown = /^[a-z]/i.test(zone) && Cron.validate('@daily', { timezone: zone }).valid;
  return isKnown ? null : 'an IANA time zone such as Europe/Berlin';
}

/**
 * Returns the function that finds the first due time after an instant. Both are ms since 1970, and the result is
 * Infinity if there is none. Throws for an invalid expression or zone.
 *
 * A job that is due in every hour follows real time. Any other job is due when the zone's clock first reaches one of
 * its times: once in a repeated hour, and at the end of a skipped one. The library's own rule would skip a job if that
 * end is on the next day, as in Nuuk, so it gets only local times here.
 */
export function dueTimes({ at, timeZone }: { at: string; timeZone?: string | undefined }): (afterMs: number) => number {
  const nextOf = (cron: Cron) => (afterMs: number) => cron.nextRun(new Date(afterMs))?.getTime() ?? Infinity;
  const nextLocal = nextOf(inUtc(at));
  if (timeZone === undefined) return nextLocal;
  if (new CronPattern(at).hour.every(Boolean)) return nextOf(new Cron(at, { mode, timezone: timeZone }));

  /** What the zone's clock shows at an instant, written as if it were UTC. */
  const localAt = (ms: number): number => {
    const { year, month, day, hour, minute } = new CronDate(new Date(ms), timeZone);
    return Date.UTC(year, month, day, hour, minute);
  };
  return (afterMs) => {
    for (let local = nextLocal(localAt(afterMs)); local < Infinity; local = nextLocal(local)) {
      let dueMs = new CronDate(new Date(local).toISOString().slice(0, 19), timeZone).getTime();
      while (localAt(dueMs - minuteMs) >= local) dueMs -= minuteMs;
      if (dueMs > afterMs) return dueMs;
    }
    return Infinity;
  };
}

/** Returns the longest time between two due times in UTC, during the year after `nowMs`. `at` must be valid. */
export function longestGapMs(at: string, nowMs: number): number {
  const next = dueTimes({ at });
  const midnightOf = (ms: number): number => ms - (ms % dayMs);
  const firstMs = next(midnightOf(nowMs) - 1);
  let longestMs = 0;
  let lastMs = firstMs;
  // All due days have the same times, so one day shows the gaps between them.
  for (let dueMs = next(lastMs); dueMs < midnightOf(firstMs) + dayMs; dueMs = next(lastMs)) {
    longestMs = Math.max(longestMs, dueMs - lastMs);
    lastMs = dueMs;
  }
  const spanMs = lastMs - firstMs;
  while (lastMs < firstMs + 366 * dayMs) {
    const dueMs = next(lastMs);
    longestMs = Math.max(longestMs, dueMs - lastMs);
    lastMs = dueMs + spanMs;
  }
  return longestMs;
}
