/** Starts a local copy on a host, and lists those that the hosts have. The hosts' disks are the only record of them. */
import pMap from 'p-map';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { LocalCopyFacts } from '../../ports/local-copies.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { SnapshotInfo } from '../../ports/snapshots.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { concurrency, isOnline, readMembers, summaryOf } from '../hosts.ts';
import type { Definition } from '../model/definition.ts';
import { openAttempts, pinnedCopies } from './first-attempt.ts';
import type { TaskHost } from './keys.ts';
import { readClusterId, startTask } from './tasks.ts';

export interface CopiesOnHost extends LocalCopyFacts {
  node: NodeInfo;
}

/** Throws ClusterError. */
export async function beginLocalCopy(
  deps: GatherDeps,
  definition: Definition,
  host: TaskHost,
  id: string,
): Promise<void> {
  const { nodeId } = host.node;
  const keep = pinnedCopies(openAttempts(definition, deps.clock.wallIso()), nodeId);
  await startTask(deps, host, id, { does: 'save-local', cluster: await readClusterId(deps), nodeId, keep });
}

/**
 * Asks the online hosts that know the service, or only `nodeId`. Without snapshots, it throws ClusterError if a host
 * does not answer, because an older copy would pass for the newest.
 */
export async function readLocalCopies(
  deps: GatherDeps,
  definition: Definition,
  nodeId?: string,
): Promise<CopiesOnHost[]> {
  const { name: service, installedOn = [], snapshots } = definition;
  const nodes = (await readMembers(deps)).filter(
    (node) =>
      node.nodeId === (nodeId ?? node.nodeId) &&
      (installedOn.includes(node.nodeId) || summaryOf(node, service) !== undefined),
  );
  const [offline] = nodes;
  if (offline !== undefined && snapshots === undefined && !nodes.some(isOnline))
    throw new ClusterError('refused', `${offline.nodeId} is offline`, {
      next: 'start it: only that host has its local copies',
    });
  const ask = async (node: NodeInfo): Promise<CopiesOnHost[]> => {
    try {
      const request = { requires: [], withData: false, localCopies: 'list' as const };
      const { localCopies } = await deps.agents(node).call(service, 'facts', request);
      if (localCopies === undefined) return [];
      // A host speaks only for itself.
      const kept = localCopies.kept.map((one) => ({ ...one, snapshot: { ...one.snapshot, nodeId: node.nodeId } }));
      return [{ ...localCopies, kept, node }];
    } catch (thrown) {
      if (snapshots === undefined) throw asClusterError(thrown);
      return [];
    }
  };
  return (await pMap(nodes.filter(isOnline), ask, { concurrency })).flat();
}

export const newestFirst = (all: SnapshotInfo[]): SnapshotInfo[] =>
  all.toSorted((one, two) => Date.parse(two.at) - Date.parse(one.at));

export const infosOf = (hosts: CopiesOnHost[]): SnapshotInfo[] =>
  newestFirst(hosts.flatMap(({ kept }) => kept.map(({ snapshot }) => snapshot)));
