/**
 * What one node may do on another (P9, ADR 27): read status, fetch releases, report its state and make requests about
 * itself. Only the leader may send update commands. The caller's membership is checked on every call.
 */

import type { Callers } from '../cluster/members/callers.ts';
import { ClusterError } from '../errors.ts';
import type { KnownNode } from '../host/cluster-queries.ts';
import { agentServiceName, clusterServiceName, workerServiceName } from './proto.ts';

export interface NodeRights {
  callers: Callers;
  /**
   * The cluster may contain nodes of 0.1.0 (never on installed hosts). They forward operators' requests to the leader,
   * and as voters they cannot look up callers. Remove this when support for 0.1.0 ends.
   */
  olderBuilds: boolean;
  /**
   * This cluster's generation. Removed voters that come back together must learn that it was recovered without them.
   */
  founding?: (() => string | undefined) | undefined;
}

const commandPath = `/${agentServiceName}/CommandInstance`;
/** The leader polls this call, so the cached membership decides. A report quotes logs, which workers may not read. */
const reportPath = `/${agentServiceName}/ReportInstance`;
/** No cluster with nodes of 0.1.0 deploys services, so these calls always require a known caller. */
const serviceCalls = [commandPath, reportPath, `/${agentServiceName}/TransferService`];
/** The commands of updates and deployments, which only the leader may send. */
const updateCommands = [`/${agentServiceName}/ExecuteTask`, `/${agentServiceName}/Drain`, commandPath];
/** The requests that nodes of 0.1.0 forward to the leader. */
const forwarded = [`/${clusterServiceName}/PlanUpdate`, `/${clusterServiceName}/StartUpdate`];
const voterCalls = [...forwarded, reportPath];
const healthPath = `/${agentServiceName}/HealthCheck`;
/** A worker registers through this call, so it is allowed while approval is pending. */
export const attachPath = `/${workerServiceName}/Attach`;

/**
 * Throws ClusterError 'denied'; 'stale-epoch' or 'no-leader' for commands from a former leader; or 'unavailable' if the
 * caller's membership cannot be determined.
 */
export async function checkNode(nodeId: string, path: string, rights: NodeRights): Promise<void> {
  const { callers } = rights;
  const olderBuilds = rights.olderBuilds && !serviceCalls.includes(path);
  const refuse = (why: string, next: string): ClusterError =>
    new ClusterError('denied', `${nodeId} may not call ${path}: ${why}`, { nodeId, next });
  if (forwarded.includes(path) && !olderBuilds) throw refuse('it is a node', 'use the certificate of an operator');
  const isUpdateCommand = updateCommands.includes(path);
  const now = isUpdateCommand ? await callers.now(nodeId) : null;
  const known = isUpdateCommand ? now : await callers.member(nodeId);
  if (known === null) {
    // A node that cannot reach its cluster must still be able to report its health and the reason.
    if (olderBuilds || path === healthPath) return;
    throw new ClusterError('unavailable', `cannot check the membership of ${nodeId} right now`, {
      next: 'try again in a moment',
    });
  }
  if (path === attachPath && (known.role !== null || olderBuilds)) return;
  if (known.role === null) {
    throw withGeneration(refuse('it does not belong to the cluster', 'join it again with a new token'), rights);
  }
  if (!known.approved) throw refuse('it awaits approval', `claudecluster nodes approve ${nodeId}`);
  if (known.role === 'worker' && voterCalls.includes(path)) throw refuse('it is a worker', 'ask a voter');
  if (now !== null) requireLeader(nodeId, path, now);
}

/** Adds the cluster's generation to a refusal, so that a removed node learns about a recovery. */
export function withGeneration({ code, message, detail }: ClusterError, rights: NodeRights): ClusterError {
  const founding = rights.founding?.();
  return new ClusterError(code, message, { ...detail, ...(founding === undefined ? {} : { founding }) });
}

function requireLeader(nodeId: string, path: string, { role, leader }: KnownNode): void {
  if (leader === nodeId) return;
  const seen = leader === null ? 'there is no leader' : `${leader} is the leader`;
  const detail = { nodeId, seen, wanted: `${nodeId} to be the leader` };
  const message = `${nodeId} may not call ${path}: it is not the leader`;
  if (role === 'worker') throw new ClusterError('denied', message, detail);
  // A voter was the leader a moment ago or is about to be, so use the codes that its updater handles (P6).
  throw new ClusterError(leader === null ? 'no-leader' : 'stale-epoch', message, detail);
}
