/** Chooses the host and the snapshot of a restore. Pure. */
import { ClusterError, type ErrorDetail } from '../../../errors.ts';
import type { NodeInfo } from '../../../ports/membership.ts';
import type { PastMove } from '../../../ports/moves.ts';
import type { SnapshotInfo } from '../../../ports/snapshots.ts';
import { matchesPlacement } from '../../../services/spec.ts';
import type { Definition } from '../../model/definition.ts';
import { nameSome } from '../../model/task-rules.ts';
import { pruningWaits } from './state.ts';

export interface Cluster {
  service: string;
  /** null if the service does not exist. */
  definition: Definition | null;
  members: NodeInfo[];
}

export const idsOf = (all: { nodeId: string }[]): string[] => [...new Set(all.map(({ nodeId }) => nodeId))];

const nameAnId = (service: string): ErrorDetail => ({
  next: `name an id that \`claudecluster snapshots list ${service}\` shows`,
  snapshotsOf: service,
});

/** The nodes that could get the data. */
export const candidatesOf = ({ definition, members }: Cluster): NodeInfo[] =>
  members.filter((node) => definition?.current == null || matchesPlacement(definition.hosts, node));

/** Throws ClusterError 'refused' or 'usage'. */
export function chooseHost(cluster: Cluster, nodeId: string | undefined): NodeInfo {
  const { service } = cluster;
  const all = candidatesOf(cluster);
  const [only, second] = all.filter((node) => node.nodeId === (nodeId ?? node.nodeId));
  if (only !== undefined && second === undefined) return only;
  if (all.length === 0)
    throw new ClusterError('refused', `no host of ${service} is left in the cluster`, {
      next: `run \`claudecluster services remove ${service} --keep-data\`, which keeps its snapshots, and restore it with --from FILE`,
    });
  const problem = only ? `several hosts could get the data of ${service}` : `${nodeId} is not a host for ${service}`;
  throw new ClusterError('usage', problem, { next: `add --host with one of ${nameSome(idsOf(all))}` });
}

/**
 * `all` has the newest first. `rivals` are the older snapshots of other hosts, which the user must decide against. Throws
 * ClusterError 'not-found', or 'usage' for an ambiguous prefix.
 */
export function chooseSnapshot(
  all: SnapshotInfo[],
  {
    service,
    prefix,
    cluster,
    nodeId,
    areOfOneTime,
  }: { service: string; prefix?: string | undefined; cluster: string; nodeId: string; areOfOneTime?: boolean },
): { snapshot: SnapshotInfo; rivals: SnapshotInfo[] } {
  const own = all.filter((one) => one.cluster === cluster && one.nodeId === nodeId);
  const [newest, ...older] = prefix ? all.filter(({ id }) => id.startsWith(prefix)) : own.length > 0 ? own : all;
  if (newest === undefined)
    throw new ClusterError(
      'not-found',
      `${service} has no complete snapshot${prefix ? ` ${prefix}` : ''}`,
      all.length > 0 ? nameAnId(service) : { next: `\`claudecluster snapshots save ${service}\` takes one` },
    );
  if (prefix && older.length > 0)
    throw new ClusterError('usage', `several snapshots begin with ${prefix}`, nameAnId(service));
  if (areOfOneTime) return { snapshot: newest, rivals: older };
  // A cluster whose snapshots ended before those of the newest one began is its predecessor.
  const rivals = older
    .slice(0, older.findLastIndex((one) => one.cluster === newest.cluster) + 1)
    .filter((one) => one.cluster !== newest.cluster || one.nodeId !== newest.nodeId);
  return { snapshot: newest, rivals };
}

/** Throws ClusterError 'usage' if the user has to pick. */
export function requireNoRivals(service: string, chosen: SnapshotInfo, rivals: SnapshotInfo[]): void {
  if (rivals.length === 0) return;
  const detail = { seen: `snapshots of ${nameSome(idsOf([chosen, ...rivals]))}`, ...nameAnId(service) };
  throw new ClusterError('usage', `several hosts have snapshots of ${service}, each of its own data`, detail);
}

/**
 * Whether moves have carried the data of `earlier` to the host of `chosen`, which therefore has all its writes.
 * @param moves those before `chosen` in its cluster, oldest first
 */
export function hasMovedInto(chosen: SnapshotInfo, earlier: SnapshotInfo, moves: PastMove[]): boolean {
  if (earlier.cluster !== chosen.cluster) return false;
  const reached = new Set([earlier.nodeId]);
  for (const { from, to, at } of moves)
    if (reached.has(from) && Date.parse(earlier.at) <= Date.parse(at)) reached.add(to);
  return earlier.nodeId !== chosen.nodeId && reached.has(chosen.nodeId);
}

/** A snapshot that may have writes which the chosen one lacks, and which no host of the service has. */
export interface PassedOver {
  snapshot: SnapshotInfo;
  /** Whether the user must choose between the two. */
  isRival: boolean;
}

/** The last snapshot of a former server stays for ever, so plans name it only for this long, ms. */
const recentMs = 14 * 86_400_000;

/** `all` has the newest first, and `cluster` is this cluster's id. */
export function findPassedOver(
  all: SnapshotInfo[],
  chosen: SnapshotInfo,
  here: Cluster & { cluster: string; nodeId: string },
): PassedOver | undefined {
  const { definition, cluster, nodeId } = here;
  const serving = definition?.current == null ? [] : idsOf(candidatesOf(here));
  const snapshot = all.find(
    (one) =>
      (one.cluster !== chosen.cluster || one.nodeId !== chosen.nodeId) &&
      (one.cluster !== cluster || !serving.includes(one.nodeId)),
  );
  if (snapshot === undefined) return undefined;
  const [atMs, chosenMs] = [Date.parse(snapshot.at), Date.parse(chosen.at)];
  if (atMs > chosenMs) return { snapshot, isRival: true };
  const { latest, dataFrom = latest?.snapshot.at ?? '' } = definition?.restore ?? {};
  if (atMs <= Date.parse(dataFrom)) return undefined;
  // During a move, the new server's schedule may save the data of a trial run after the old server's last snapshot.
  const isRival = pruningWaits(definition) && chosen.cluster === cluster && chosen.nodeId === nodeId;
  return isRival || chosenMs - atMs < recentMs ? { snapshot, isRival } : undefined;
}

export const snapshotText = ({ id, nodeId, cluster, at }: SnapshotInfo): string =>
  `${id.slice(0, 8)} of ${nodeId} in cluster ${cluster} (${at.slice(0, 16).replace('T', ' ')} UTC)`;
