/** The times of a moment, for people. */
import { formatDuration } from '../../client/duration.ts';
import { secondOf } from '../../deploy/snapshots/restore/moment.ts';
import type { MomentTimes } from '../../ports/moments.ts';

export const utcText = (iso: string): string => `${secondOf(iso)} UTC`;

/** "2027-01-08 14:06:00 UTC, 2027-01-08 15:06:00 local time (Europe/Berlin)" */
export function bothZonesText(iso: string, zone: string = Temporal.Now.timeZoneId()): string {
  const local = Temporal.Instant.from(iso).toZonedDateTimeISO(zone).toPlainDateTime().toString();
  return `${utcText(iso)}, ${secondOf(local)} local time (${zone})`;
}

function distanceText(at: string, moment: string): string {
  const laterMs = Date.parse(at) - Date.parse(moment);
  if (laterMs === 0) return 'exactly';
  return `saved ${formatDuration(Math.abs(laterMs))} ${laterMs > 0 ? 'later' : 'earlier'}`;
}

/** By the names of the parts that the moment has. */
export function partTexts({ at, postgres, files, sqlite, redis }: MomentTimes): Record<string, string> {
  const parts = Object.entries({ database: postgres, files, SQLite: sqlite, Redis: redis });
  return Object.fromEntries(
    parts.flatMap(([name, time]) => (time ? [[name, `${utcText(time)} (${distanceText(time, at)})`]] : [])),
  );
}
