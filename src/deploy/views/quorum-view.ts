/** Shows the quorum of a service: from the heartbeats, or by asking its members. No deployment decides by this. */
import pMap from 'p-map';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { MemberView, QuorumView } from '../../ports/quorum.ts';
import type { InstanceSummary } from '../../ports/services.ts';
import { quorumOf } from '../../rollout/quorum.ts';
import { concurrency, type DeploymentsDeps, hasInstance, isOnline, readNodes, summaryOf } from '../hosts.ts';
import { type Definition, findRelease } from '../model/definition.ts';
import { summarisedWeb } from '../model/processes.ts';
import type { DeploymentRecord } from '../model/record.ts';
import type { MemberAnswer } from '../service-api.ts';

/** Returns the names of the members, or null if neither the committed release nor the running deployment has `quorum`. */
function memberNames(definition: Definition, running: DeploymentRecord | null): string[] | null {
  const hasQuorum = findRelease(definition, definition.current)?.settings.quorum !== undefined;
  return running?.deployment.quorum?.members ?? (hasQuorum ? definition.hosts.names : null);
}

function memberOf(summary: InstanceSummary | undefined): MemberView {
  const web = summarisedWeb(summary);
  const status = summary?.member ?? { problem: '`status` has not run yet' };
  if (web === 'absent' || web === 'stopped') return { role: 'down', up: false };
  if ('problem' in status) return { role: web === 'healthy' ? 'unknown' : 'down', up: false, problem: status.problem };
  const { leader, caughtUp, mayStop } = status;
  const role = leader ? 'leader' : caughtUp ? 'follower' : web === 'healthy' ? 'behind' : 'down';
  return { role, up: caughtUp && web === 'healthy', ...(mayStop === false && { mayStop }) };
}

function viewQuorum(members: Map<string, MemberView>): QuorumView {
  const all = [...members.values()];
  const count = (...roles: MemberView['role'][]): number => all.filter(({ role }) => roles.includes(role)).length;
  const [up, needed] = [all.filter((one) => one.up).length, quorumOf(all.length)];
  // A member that is behind still votes, and one that is up shows that there is a vote. A silent one proves nothing.
  const atMost = count('leader', 'follower', 'unknown') + (up > 0 ? count('behind') : 0);
  const hasQuorum = up >= needed ? true : atMost < needed ? false : null;
  // A former leader that is cut off may still claim the role.
  const [leader, rival] = [...members].filter(([, one]) => one.role === 'leader' && one.up).map(([nodeId]) => nodeId);
  return {
    leader: rival === undefined && hasQuorum !== false ? (leader ?? null) : null,
    members: all.length,
    up,
    needed,
    hasQuorum,
    canLose: Math.max(0, up - needed),
  };
}

/** Returns the members by name, and their quorum. Without the store, only the members that report are known. */
export function viewMembers(
  definition: Definition,
  nodes: NodeInfo[],
  running: DeploymentRecord | null,
): { members: Map<string, MemberView>; quorum?: QuorumView } {
  const { name } = definition;
  const names = memberNames(definition, running);
  const listed = nodes.filter((node) => names?.includes(node.nodeId) ?? summaryOf(node, name)?.member !== undefined);
  const members = new Map<string, MemberView>(names?.map((nodeId) => [nodeId, { role: 'unknown', up: false }]));
  for (const node of listed.filter(isOnline))
    members.set(node.nodeId, memberOf(hasInstance(node, name) ? summaryOf(node, name) : undefined));
  return { members, ...(names !== null && { quorum: viewQuorum(members) }) };
}

/** Runs `status` on all members now. Only the leader may. Throws ClusterError 'refused' without `quorum`. */
export async function askMembers(
  deps: DeploymentsDeps,
  definition: Definition,
  running: DeploymentRecord | null,
): Promise<MemberAnswer[]> {
  const { name } = definition;
  const names = memberNames(definition, running);
  if (names === null) {
    throw new ClusterError('refused', `the deployed release of ${name} has no \`quorum\`, so no host runs \`status\``, {
      next: 'add `quorum` to the manifest, and deploy it',
    });
  }
  const nodes = await readNodes(deps);
  const release = running?.deployment.quorum?.release;
  const ask = async (nodeId: string): Promise<MemberAnswer> => {
    const node = nodes.find((one) => one.nodeId === nodeId);
    const silent = { nodeId, version: (node && summaryOf(node, name)?.version) ?? '', status: null, output: [] };
    if (node === undefined) return { ...silent, problem: 'the cluster has no such node' };
    if (!isOnline(node)) return { ...silent, problem: 'the node is offline' };
    try {
      const request = { withOutput: true as const, ...(release && { release }) };
      const { status, problem, output = [] } = await deps.agents(node).call(name, 'member', request);
      return { ...silent, status, problem, output };
    } catch (thrown) {
      return { ...silent, problem: asClusterError(thrown).message };
    }
  };
  return pMap(names.toSorted(), ask, { concurrency });
}
