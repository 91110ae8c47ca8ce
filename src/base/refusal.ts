/** The reasons why a deployment or an update may not begin. Programs read their codes. */

import { ClusterError } from '../errors.ts';

export interface Refusal {
  code: RefusalCode;
  nodeId: string | null;
  seen: string;
  wanted: string;
  next: string;
}

export type RefusalCode =
  | 'not-leader'
  | 'quorum-unsafe'
  | 'node-offline'
  | 'node-draining'
  | 'node-pending'
  | 'node-stale'
  | 'node-unhealthy'
  | 'node-on-trial'
  | 'voter-lagging'
  | 'learner-in-group'
  | 'new-cas'
  | 'no-raft-leader'
  | 'update-running'
  | 'by-hand'
  | 'already-at-target'
  | 'public-ports'
  | 'release-invalid'
  | 'protocol'
  | 'needs'
  | 'package'
  | 'format'
  | 'disk'
  | 'certificate'
  | 'clock'
  | 'etcd'
  | 'quarantined'
  | 'timing'
  | 'limits'
  | 'unknown-node'
  | 'no-way-back'
  | 'plan-changed'
  | 'downtime'
  | 'reboot-forbidden'
  | 'not-returned'
  // Only for deployments.
  | 'no-hosts'
  | 'unknown-process'
  | 'port'
  | 'domain'
  | 'target'
  | 'proxy'
  | 'canary-share'
  | 'minimum-version'
  | 'members-changed'
  | 'requires'
  | 'env-file'
  | 'architecture'
  | 'image'
  | 'database'
  | 'data'
  | 'missing-packages'
  | 'build-secrets'
  | 'not-created'
  | 'denied'
  | 'stopped'
  | 'unanswered'
  | 'no-question'
  | 'old-secrets'
  | 'hidden-variable'
  | 'job-running'
  | 'snapshots'
  | 'move'
  | 'rehearsal'
  | 'adopted'
  | 'not-adopted'
  // Only for the removal of a node.
  | 'leftover';

export function refusal(code: RefusalCode, nodeId: string | null, seen: string, wanted: string, next: string): Refusal {
  return { code, nodeId, seen, wanted, next };
}

/** The message lists all refusals, and the details are the first one's (P8). Other processes get a plain ClusterError. */
export class PreflightError extends ClusterError {
  readonly refusals: Refusal[];

  constructor(refusals: Refusal[]) {
    const lines = refusals.map((one) => `${one.nodeId ?? 'cluster'}: ${one.code}: ${one.seen}`);
    const [first] = refusals;
    super('refused', `preflight refused: ${lines.join('; ')}`, {
      ...(first?.nodeId == null ? {} : { nodeId: first.nodeId }),
      ...(first === undefined ? {} : { seen: `${first.code}: ${first.seen}`, wanted: first.wanted, next: first.next }),
    });
    this.refusals = refusals;
  }
}

/** Converts a plan's refusals into one error. */
export const refusedBy = (plan: { refusals: Refusal[] }): ClusterError => new PreflightError(plan.refusals);
