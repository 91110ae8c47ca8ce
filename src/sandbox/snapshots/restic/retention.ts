/** Chooses the snapshots to forget. restic's own policies would count incomplete ones, and ignore the reason. Pure. */
import type { Retention } from '../../../ports/snapshots.ts';
import { dayMs, hostOf, keptOf, newestBy } from '../../../services/snapshots/retention.ts';
import { completeOf, type Entry } from './catalog.ts';

/** Takes entries newest first, and returns the expired and the incomplete snapshots, with their receipts. */
export function expiredOf(entries: Entry[], keep: Retention, nowMs: number): Entry[] {
  const complete = completeOf(entries);
  const kept = new Set([...keptOf(complete, keep, nowMs)].map(({ run }) => run));
  const past = complete.filter(({ at }) => Date.parse(at) <= nowMs);
  const newest = newestBy(past, hostOf);
  // Otherwise its receipt may be on its way.
  const hasEnded = (entry: Entry): boolean =>
    entry.at < (newest.get(hostOf(entry))?.at ?? '') || nowMs - Date.parse(entry.at) > 7 * dayMs;
  return entries.filter((entry) => !kept.has(entry.run) && hasEnded(entry));
}
