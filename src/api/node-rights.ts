/**
 * What one node may do on another (design/access.md): read status, fetch releases, report its state and make requests
 * about itself. Only the leader may send update commands. The caller's membership is checked on every call.
 */

import type { KnownNode } from '../agent/node/cluster-queries.ts';
import type { Callers } from '../cluster/members/callers.ts';
import { ClusterError } from '../errors.ts';
import { methodRules } from './methods.ts';
import { workerServiceName } from './proto.ts';

export interface NodeRights {
  callers: Callers;
  /** On installed hosts, every node has joined with a token. Elsewhere a worker registers with its first report. */
  isInstalled: boolean;
  /**
   * This cluster's generation. Removed voters that come back together must learn that it was recovered without them.
   */
  generation?: (() => string | undefined) | undefined;
}

export const attachPath = `/${workerServiceName}/Attach`;

/**
 * Throws ClusterError 'denied'; 'stale-epoch' or 'no-leader' for commands from a former leader; or 'unavailable' if the
 * caller's membership cannot be determined.
 */
export async function checkNode(nodeId: string, path: string, rights: NodeRights): Promise<void> {
  const { callers, isInstalled } = rights;
  const rule = methodRules.get(path)?.nodes ?? {};
  const refuse = (why: string, next: string): ClusterError =>
    new ClusterError('denied', `${nodeId} may not call ${path}: ${why}`, { nodeId, next });
  if (rule.onlyForwarded && isInstalled) throw refuse('it is a node', 'use the certificate of an operator');
  const now = rule.only === 'leader' ? await callers.now(nodeId) : null;
  const known = rule.only === 'leader' ? now : await callers.member(nodeId);
  if (known === null) {
    if (rule.evenUnchecked) return;
    throw new ClusterError('unavailable', `cannot check the membership of ${nodeId} right now`, {
      next: 'try again in a moment',
    });
  }
  if (rule.evenUnapproved && (known.role !== null || !isInstalled)) return;
  if (known.role === null) {
    throw withGeneration(refuse('it does not belong to the cluster', 'join it again with a new token'), rights);
  }
  if (!known.approved) throw refuse('it awaits approval', `claudecluster nodes approve ${nodeId}`);
  if (known.role === 'worker' && rule.only === 'voters') throw refuse('it is a worker', 'ask a voter');
  if (now !== null) requireLeader(nodeId, path, now);
}

/** Adds the cluster's generation to a refusal, so that a removed node learns about a recovery. */
export function withGeneration({ code, message, detail }: ClusterError, rights: NodeRights): ClusterError {
  const generation = rights.generation?.();
  return new ClusterError(code, message, { ...detail, ...(generation === undefined ? {} : { founding: generation }) });
}

function requireLeader(nodeId: string, path: string, { role, leader }: KnownNode): void {
  if (leader === nodeId) return;
  const seen = leader === null ? 'there is no leader' : `${leader} is the leader`;
  const detail = { nodeId, seen, wanted: `${nodeId} to be the leader` };
  const message = `${nodeId} may not call ${path}: it is not the leader`;
  if (role === 'worker') throw new ClusterError('denied', message, detail);
  // A voter was the leader a moment ago or is about to be, so use the codes that its updater handles.
  throw new ClusterError(leader === null ? 'no-leader' : 'stale-epoch', message, detail);
}
