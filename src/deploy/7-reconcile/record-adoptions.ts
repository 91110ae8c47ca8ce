/** Records in the definition which hosts have adopted a service, so that the leader also knows those that are offline. */

import { asClusterError, isTransient } from '../../errors.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { createFence } from '../../rollout/journal/fence.ts';
import { inspectTimeoutMs } from '../1-gather/gather.ts';
import { type DeploymentsDeps, isOnline, pollReports, summaryOf } from '../hosts.ts';
import { adoptedHostsOf, isAdoptable, isSameAdoption } from '../model/adopted.ts';
import {
  type AdoptedHost,
  asKnownRelease,
  type Definition,
  definitionOp,
  type KnownRelease,
  newDefinition,
  noRelease,
  readDefinition,
  unlessRemoved,
} from '../model/definition.ts';
import { defaultTiming } from '../model/task-rules.ts';

/** Returns the nodes whose heartbeats disagree with the definition, or null if it is up to date. Pure. */
export function changedAdoptions(definition: Definition, members: NodeInfo[]): NodeInfo[] | null {
  if (!isAdoptable(definition) || definition.running !== null) return null;
  const known = adoptedHostsOf(definition);
  const changed = members.filter(
    (node) => isOnline(node) && !isSameAdoption(known.get(node.nodeId), summaryOf(node, definition.name)?.adopted),
  );
  const hasLeft = members.filter(({ nodeId }) => known.has(nodeId)).length < known.size;
  return changed.length > 0 || hasLeft ? changed : null;
}

/** Creates the service with its first host, and removes it with its last one. It changes nothing on a host. */
export async function recordAdoptions(deps: DeploymentsDeps, name: string, members: NodeInfo[]): Promise<void> {
  const { store, selfNodeId } = deps;
  const { definition: stored, unchanged } = await readDefinition(store, name);
  const definition = unlessRemoved(stored) ?? newDefinition(name, 'adoption', stored);
  const changed = changedAdoptions(stored ?? definition, members);
  if (changed === null) return;

  const hosts = adoptedHostsOf(definition);
  for (const [nodeId, { adopted }] of (await pollReports(deps, name, changed)).reports) {
    if (adopted === undefined) hosts.delete(nodeId);
    else if (!isSameAdoption(hosts.get(nodeId), adopted))
      hosts.set(nodeId, { nodeId, unit: adopted.unit, original: adopted.original, asRoot: adopted.asRoot });
  }
  const adopted = members.flatMap(({ nodeId }) => hosts.get(nodeId) ?? []);
  if (JSON.stringify(adopted) === JSON.stringify(definition.adopted ?? [])) return;

  const [first] = adopted;
  let next: Definition = { ...definition, adopted };
  if (first === undefined) {
    next = { ...newDefinition(name, definition.createdBy, null), removedAt: deps.clock.wallIso(), keepData: true };
  } else if (definition.current === null) {
    const releases = [await describeOriginal(deps, name, first, members)];
    next = { ...next, current: first.original, previous: null, releases, hosts: { names: [], roles: [] } };
  }
  const { epoch, leader } = await deps.raft.leadership();
  // Only the leader of the latest epoch may act (P6).
  if (leader !== selfNodeId) return;
  if ((await store.txn([await createFence(store, selfNodeId).read(epoch), unchanged], [definitionOp(next)])) > 0)
    deps.logger.info({ service: name, hosts: adopted.length }, 'the hosts of an adopted service have changed');
}

/** Damaged code gets default settings, so that it does not block the deployment that replaces it. */
async function describeOriginal(
  { agents }: DeploymentsDeps,
  name: string,
  { nodeId, unit, original }: AdoptedHost,
  members: NodeInfo[],
): Promise<KnownRelease> {
  const agent = agents({ nodeId, address: members.find((node) => node.nodeId === nodeId)?.address ?? '' });
  const { version, settings } = await agent
    .call(name, 'inspect', { release: original }, { timeoutMs: inspectTimeoutMs })
    .then(asKnownRelease, (thrown: unknown): KnownRelease => {
      if (isTransient(asClusterError(thrown).code)) throw thrown;
      return {
        version: { ...noRelease.version, version: 'adopted' },
        settings: { ...noRelease.settings, ...defaultTiming },
      };
    });
  return { version: { ...version, buildHash: original }, settings: { ...settings, unit }, isOriginal: true };
}
