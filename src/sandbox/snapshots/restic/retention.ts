/** Chooses the snapshots to forget. restic's own policies would count incomplete ones, and ignore the reason. Pure. */
import type { Retention } from '../../../ports/snapshots.ts';
import { completeOf, type Entry } from './catalog.ts';

const dayMs = 86_400_000;

/** In UTC. Weeks begin on Monday, and 1970 began on a Thursday. */
const periods = {
  daily: (at: string) => at.slice(0, 10),
  weekly: (at: string) => String(Math.floor((Date.parse(at) / dayMs + 3) / 7)),
  monthly: (at: string) => at.slice(0, 7),
};

const hostOf = ({ cluster, nodeId }: Entry): string => `${cluster} ${nodeId}`;

const newestBy = (entries: Entry[], keyOf: (entry: Entry) => string): Map<string, Entry> =>
  new Map(entries.toReversed().map((entry) => [keyOf(entry), entry]));

/** Takes entries newest first, and returns the expired and the incomplete snapshots, with their receipts. */
export function expiredOf(entries: Entry[], keep: Retention, nowMs: number): Entry[] {
  // A snapshot from a wrong clock's future stays, and displaces none.
  const complete = completeOf(entries).filter(({ at }) => Date.parse(at) <= nowMs);
  const scheduled = complete.filter(({ reason }) => reason === 'schedule');
  const recent = complete.filter(
    ({ reason, at }) => reason !== 'schedule' && nowMs - Date.parse(at) < keep.days * dayMs,
  );
  const kept = new Set(recent.map(({ run }) => run));
  for (const name of ['daily', 'weekly', 'monthly'] as const) {
    const periodOf = ({ at }: Entry): string => periods[name](at);
    // All hosts share the periods, so the snapshots of a lost server expire too.
    const latest = new Set([...new Set(scheduled.map(periodOf))].slice(0, keep[name]));
    for (const entry of newestBy(scheduled, (one) => `${hostOf(one)} ${periodOf(one)}`).values()) {
      if (latest.has(periodOf(entry))) kept.add(entry.run);
    }
  }
  const newest = newestBy(complete, hostOf);
  for (const { run } of newest.values()) kept.add(run);
  // Otherwise its receipt may be on its way.
  const hasEnded = (entry: Entry): boolean =>
    entry.at < (newest.get(hostOf(entry))?.at ?? '') || nowMs - Date.parse(entry.at) > 7 * dayMs;
  return entries.filter((entry) => !kept.has(entry.run) && hasEnded(entry));
}
