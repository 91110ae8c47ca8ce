/** The ports that deployments use, and the one way in which they ask hosts for reports. */
import pMap from 'p-map';
import { createLabelReader, withLabels } from '../cluster/members/labels.ts';
import { asClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';
import type { Membership, NodeInfo } from '../ports/membership.ts';
import type { Raft } from '../ports/raft.ts';
import type { InstanceSummary } from '../ports/services.ts';
import type { Store } from '../ports/store.ts';
import { emptyRelease } from '../services/base-directory.ts';
import type { InstanceReport, ServiceAgents } from '../services/messages.ts';

export interface DeploymentsDeps {
  store: Store;
  membership: Membership;
  raft: Pick<Raft, 'isLeader' | 'leadership'>;
  /** The epoch of this node's leadership, or 0 without one. Null, the default, if there are other voters. */
  epochIfOnlyVoter?(): number | null;
  /** It is also called for this node. */
  agents: ServiceAgents;
  clock: Clock;
  logger: Logger;
  selfNodeId: string;
  /** The cluster's membership heartbeat, ms. */
  heartbeatMs: number;
}

/** Maximum number of hosts that are asked at once. */
export const concurrency = 64;
export const reportTimeoutMs = 3_000;

/** Returns the approved nodes, offline ones too, without their labels. */
export async function readNodes({ membership }: DeploymentsDeps, kind?: 'poll'): Promise<NodeInfo[]> {
  return (await membership.getAllNodes(kind)).filter(({ status }) => status !== 'pending_approval');
}

/** Returns the same nodes with their labels, which `matchesPlacement` needs. */
export async function readMembers(deps: DeploymentsDeps): Promise<NodeInfo[]> {
  return withLabels(...(await Promise.all([readNodes(deps), createLabelReader(deps.store)()])));
}

export const isOnline = ({ status }: NodeInfo): boolean => status !== 'offline';

/** A service may have a name such as "constructor", so only own properties count. */
export function summaryOf({ services = {} }: NodeInfo, service: string): InstanceSummary | undefined {
  return Object.hasOwn(services, service) ? services[service] : undefined;
}

/** Whether the node's heartbeat shows a release of the service, running or not. */
export function hasInstance(node: NodeInfo, service: string): boolean {
  return (summaryOf(node, service)?.release ?? emptyRelease) !== emptyRelease;
}

/** Returns the reports, and the reason for each missing one, by nodeId. Never rejects. */
export async function pollReports(
  { agents }: DeploymentsDeps,
  service: string,
  nodes: NodeInfo[],
): Promise<{ reports: Map<string, InstanceReport>; errors: Map<string, string> }> {
  const reports = new Map<string, InstanceReport>();
  const errors = new Map<string, string>();
  const poll = async (node: NodeInfo): Promise<void> => {
    try {
      reports.set(node.nodeId, await agents(node).call(service, 'report', {}, { timeoutMs: reportTimeoutMs }));
    } catch (thrown) {
      errors.set(node.nodeId, asClusterError(thrown).message);
    }
  };
  await pMap(nodes, poll, { concurrency });
  return { reports, errors };
}
