/** Has the hosts of a service start the programs that its deployment will need, while the release is still on its way. */

import type { NodeInfo } from '../ports/membership.ts';
import { bestEffort } from '../rollout/attempt.ts';
import { servedAtOnce } from '../rollout/staging.ts';
import { type DeploymentsDeps, hasInstance, isOnline, readNodes } from './hosts.ts';
import { readDefinition, unlessRemoved } from './model/definition.ts';

/** The first two rounds of staging reach this many hosts. The programs of later ones might end unused (P12). */
const wokenMax = 8;

/**
 * Call it only for a caller who may deploy the service. Nothing waits for it, and it never rejects: a host that is not
 * woken starts the programs with its transfer.
 * @param cause with an upload, the leader's own receiver runs already
 */
export function wakeHosts(deps: DeploymentsDeps, service: string, cause: 'admission' | 'upload'): Promise<void> {
  const wake = (node: NodeInfo, receivers: number, senders: number): Promise<void> =>
    bestEffort(() => deps.agents(node).call(service, 'wake', { receivers, senders }));
  return bestEffort(async () => {
    if (!deps.raft.isLeader()) return;
    const [nodes, stored] = await Promise.all([readNodes(deps), readDefinition(deps.store, service)]);
    const definition = unlessRemoved(stored.definition);
    // Only operators may deploy code that runs as root, which the plan checks later.
    if (definition === null || definition.adopted?.some(({ asRoot }) => asRoot)) return;
    const leader = nodes.find(({ nodeId }) => nodeId === deps.selfNodeId);
    const others = nodes.filter((node) => node !== leader && isOnline(node) && hasInstance(node, service));
    const receivers = cause === 'admission' ? 1 : 0;
    const senders = Math.min(others.length, servedAtOnce);
    await Promise.all([
      leader !== undefined && receivers + senders > 0 && wake(leader, receivers, senders),
      ...others.slice(0, wokenMax).map((node) => wake(node, 1, 0)),
    ]);
  });
}
