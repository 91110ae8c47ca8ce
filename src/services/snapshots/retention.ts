/** Which complete snapshots a retention keeps. A host deletes the others, and the leader predicts that. Pure. */
import type { Retention, SnapshotInfo } from '../../ports/snapshots.ts';

export const dayMs = 86_400_000;
/** A user has this long to notice a mistake, however often snapshots are taken. */
export const keepAllMs = 2 * dayMs;

/** In UTC. Weeks begin on Monday, and 1970 began on a Thursday. */
const periods = {
  daily: (at: string) => at.slice(0, 10),
  weekly: (at: string) => String(Math.floor((Date.parse(at) / dayMs + 3) / 7)),
  monthly: (at: string) => at.slice(0, 7),
};

export const hostOf = ({ cluster, nodeId }: Pick<SnapshotInfo, 'cluster' | 'nodeId'>): string => `${cluster} ${nodeId}`;

export const newestBy = <T>(newestFirst: T[], keyOf: (one: T) => string): Map<string, T> =>
  new Map(newestFirst.toReversed().map((one) => [keyOf(one), one]));

/** Takes snapshots newest first. */
export function keptOf<T extends SnapshotInfo>(snapshots: T[], keep: Retention, nowMs: number): Set<T> {
  const isRecent = ({ reason, at }: T): boolean =>
    nowMs - Date.parse(at) < Math.max(keepAllMs, reason === 'schedule' ? 0 : keep.days * dayMs);
  // A snapshot from a wrong clock's future stays, and displaces none.
  const past = snapshots.filter(({ at }) => Date.parse(at) <= nowMs);
  const kept = new Set([...snapshots.filter((one) => one.final || isRecent(one)), ...newestBy(past, hostOf).values()]);
  const scheduled = past.filter(({ reason }) => reason === 'schedule');
  for (const name of ['daily', 'weekly', 'monthly'] as const) {
    const periodOf = ({ at }: T): string => periods[name](at);
    // All hosts share the periods, so the snapshots of a lost server expire too.
    const latest = new Set([...new Set(scheduled.map(periodOf))].slice(0, keep[name]));
    for (const newest of newestBy(scheduled, (one) => `${hostOf(one)} ${periodOf(one)}`).values())
      if (latest.has(periodOf(newest))) kept.add(newest);
  }
  return kept;
}
