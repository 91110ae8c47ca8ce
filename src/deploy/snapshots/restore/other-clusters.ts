/**
 * Notices that another cluster still saves a service which this one has restored. Their repository is all that the two
 * share, so a new snapshot there is the only sign that the old server is alive.
 */
import type { SnapshotInfo } from '../../../ports/snapshots.ts';
import type { GatherDeps } from '../../1-gather/gather.ts';
import { amendDefinition } from '../../5-record/amend-definition.ts';
import type { Definition } from '../../model/definition.ts';
import { readClusterId } from '../tasks.ts';
import { type OtherClusters, pruningWaits } from './state.ts';

/** Bounds the size of the definition. */
const clustersMax = 20;

/** Returns the time of each cluster's newest snapshot. `all` has the newest first. */
export function newestByCluster(all: SnapshotInfo[]): OtherClusters['known'] {
  const groups = [...Map.groupBy(all, ({ cluster }) => cluster)].slice(0, clustersMax);
  return Object.fromEntries(groups.map(([cluster, [newest]]) => [cluster, newest?.at ?? '']));
}

/** A known cluster is compared with its own earlier snapshot, so its clock may differ from ours. */
const isNew = ({ since, known }: OtherClusters, { cluster, at }: SnapshotInfo): boolean =>
  Date.parse(at) > Date.parse(known[cluster] ?? since);

/** Returns the newest snapshot of another cluster that the user has not accepted. `all` has the newest first. */
export const findNewSave = (others: OtherClusters, all: SnapshotInfo[], ownCluster: string): SnapshotInfo | undefined =>
  all.find((one) => one.cluster !== ownCluster && isNew(others, one));

/** A later restore accepts the snapshot whose data it takes, but no newer one. */
export function afterRestoring(others: OtherClusters, snapshot: SnapshotInfo): OtherClusters {
  if (!isNew(others, snapshot)) return others;
  const accepted = { since: others.since, known: { ...others.known, [snapshot.cluster]: snapshot.at } };
  return others.saved && isNew(accepted, others.saved) ? { ...accepted, saved: others.saved } : accepted;
}

/** Before `snapshots resume`, the old server is expected to save. */
export const watchedClusters = (definition: Definition): OtherClusters | undefined =>
  definition.snapshots === undefined || pruningWaits(definition) ? undefined : definition.restore?.otherClusters;

/**
 * Records a new snapshot of another cluster, which raises a condition. Throws ClusterError.
 * @param list returns the service's snapshots, newest first. It is called only for a service that was resumed
 */
export async function recordNewSave(
  deps: GatherDeps,
  definition: Definition,
  epoch: number,
  list: () => Promise<SnapshotInfo[]>,
): Promise<void> {
  if (watchedClusters(definition) === undefined) return;
  const [all, ownCluster] = await Promise.all([list(), readClusterId(deps)]);
  await amendDefinition(deps, definition.name, epoch, (stored) => {
    const others = watchedClusters(stored);
    const saved = others && findNewSave(others, all, ownCluster);
    if (!stored.restore || !others || !saved || saved.id === others.saved?.id) return null;
    return { definition: { ...stored, restore: { ...stored.restore, otherClusters: { ...others, saved } } } };
  });
}
