/** The snapshots and rounds of a repository as one list, for the questions that only ask who saved when. Pure. */
import type { History } from '../../../ports/moments.ts';
import type { SnapshotInfo } from '../../../ports/snapshots.ts';
import { newestFirst } from '../local-copies.ts';
import type { Listing } from './moment.ts';

const standIn = ({ cluster, nodeId, lastRound }: History, at: string): SnapshotInfo => ({
  id: lastRound.id,
  at,
  cluster,
  nodeId,
  reason: 'schedule',
  version: '',
  bytes: 0,
});

/** The snapshots, and each host's last restorable moment, newest first. */
export const restorableSaves = ({ snapshots, moments }: Listing): SnapshotInfo[] =>
  newestFirst([
    ...snapshots,
    ...(moments?.histories ?? []).flatMap((one) => one.spans.slice(-1).map(({ to }) => standIn(one, to))),
  ]);

/**
 * Returns the snapshot or round with the newest secrets: the last one of the chosen one's cluster, or of its successor.
 * A cluster that saved beside it is no successor, because a trial restore has older secrets.
 */
export function lastSaveAfter({ snapshots, moments }: Listing, chosen: SnapshotInfo): SnapshotInfo {
  const histories = moments?.histories ?? [];
  const saves = newestFirst([...snapshots, ...histories.map((one) => standIn(one, one.lastRound.at))]);
  const beginnings = [...saves, ...histories.flatMap((one) => one.spans.map(({ from }) => standIn(one, from)))];
  const savedBeside = (last: SnapshotInfo, { cluster }: SnapshotInfo): boolean =>
    beginnings.some((one) => one.cluster === cluster && Date.parse(one.at) <= Date.parse(last.at));
  const lastOf = ({ cluster }: SnapshotInfo): SnapshotInfo => saves.find((one) => one.cluster === cluster) ?? chosen;
  let last = lastOf(chosen);
  for (const save of saves.toReversed()) if (!savedBeside(last, save)) last = lastOf(save);
  return last;
}
