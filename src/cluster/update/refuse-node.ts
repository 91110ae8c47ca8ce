/** Refusals that concern one node (P8). Pure. */
import type { NodeHealth } from '../../ports/agent.ts';
import type { NodeObservation } from './observation.ts';
import type { PreflightInput, Refusal } from './refusal.ts';
import { refusal } from './refuse-cluster.ts';

/** A release needs this multiple of its size in free disk space, which includes headroom. */
const diskFactor = 1.2;

export function refuseNode(node: NodeObservation, input: PreflightInput, sizeBytes: number): Refusal[] {
  const { health } = node;
  const absent = refuseAbsent(node, 2 * input.observation.heartbeatMs);
  if (absent !== null) return [absent];
  return health === null ? [refuseSilent(node)] : refuseHealth(node, health, input, sizeBytes);
}

/** Refuses a node that is offline or out of service. No further check applies to it. */
function refuseAbsent(node: NodeObservation, freshMs: number): Refusal | null {
  const { nodeId } = node;
  if (node.status === 'pending_approval') {
    return refusal('node-pending', nodeId, 'pending approval', 'active', `\`claudecluster nodes approve ${nodeId}\``);
  }
  if (node.status === 'offline') {
    const next = `start its daemon: \`claudecluster supervise\` or systemctl on ${nodeId}`;
    return refusal('node-offline', nodeId, 'offline', 'active', next);
  }
  if (node.status === 'draining') {
    return refusal(
      'node-draining',
      nodeId,
      'draining',
      'active',
      'wait until it is active again, or find out why it is draining',
    );
  }
  if (node.status !== 'active') {
    const seen = `status ${JSON.stringify(node.status)}, which this build does not know: written by a newer build`;
    return refusal('node-draining', nodeId, seen, 'active', `run \`claudecluster status\` on ${nodeId} for details`);
  }
  if (node.lastSeenMsAgo === null || node.lastSeenMsAgo > freshMs) {
    const seen = node.lastSeenMsAgo === null ? 'no heartbeat seen' : `last heartbeat ${node.lastSeenMsAgo} ms ago`;
    return refusal('node-stale', nodeId, seen, `within ${freshMs} ms`, `see the log of ${nodeId}`);
  }
  return null;
}

function refuseSilent({ nodeId, healthError }: NodeObservation): Refusal {
  const seen = `no answer: ${healthError || 'no reason given'}`;
  return refusal('node-unhealthy', nodeId, seen, 'healthy', `see the log of ${nodeId}`);
}

/** Returns the refusals that follow from the node's health report. */
function refuseHealth(node: NodeObservation, health: NodeHealth, input: PreflightInput, sizeBytes: number): Refusal[] {
  const { nodeId } = node;
  const found: Refusal[] = [];
  if (!health.healthy) {
    const seen = health.reasons.join('; ') || 'unhealthy, no reason given';
    found.push(refusal('node-unhealthy', nodeId, seen, 'healthy', `see the log of ${nodeId}`));
  }
  if (health.trial !== null) {
    const next = `wait for the trial to end, or run \`claudecluster node rollback\` on ${nodeId}`;
    found.push(refusal('node-on-trial', nodeId, `on trial for ${health.trial.updateId}`, 'no trial', next));
  }
  if (health.wayBack) {
    const next = `repair the rollback target on ${nodeId} first; \`claudecluster node rehearse HASH\` shows details`;
    found.push(refusal('no-way-back', nodeId, health.wayBack, 'a working rollback target', next)); // P3
  }
  const unverified = input.unverified?.[nodeId];
  if (unverified !== undefined) {
    const next = `run \`claudecluster node verify\` on ${nodeId}`;
    const seen = `its known-good release could not be verified: ${unverified}`;
    found.push(refusal('no-way-back', nodeId, seen, 'a verification within the last hour', next)); // P7
  }
  return [...found, ...refuseDisk(node, health, input, sizeBytes)];
}

/**
 * Checks disk space and inodes. Staging enforces the same reserve for the store, but only after the update has begun.
 */
function refuseDisk(
  { nodeId, host }: NodeObservation,
  health: NodeHealth,
  { release }: PreflightInput,
  sizeBytes: number,
): Refusal[] {
  const { version, inodes = 0 } = 'invalid' in release ? {} : release;
  const target = version?.buildHash ?? '';
  if (health.release.buildHash === target || health.staged.includes(target)) return [];
  const found: Refusal[] = [];
  const reserve = health.diskReserveBytes ?? 0;
  const needed = Math.ceil(sizeBytes * diskFactor) + reserve;
  if (health.diskFreeBytes < needed) {
    const kept = reserve === 0 ? '' : `, of which ${reserve} are reserved (diskReserveBytes)`;
    const next = `free up disk space on ${nodeId}; lower keepReleases to remove old releases`;
    found.push(refusal('disk', nodeId, `${health.diskFreeBytes} bytes free`, `${needed} bytes${kept}`, next));
  }
  const { diskFreeInodes: free, diskReserveInodes: kept = 0 } = health;
  // On an installed host the root helper copies the release before the fetched copy is removed.
  const wanted = inodes * (host === undefined ? 1 : 2) + kept;
  if (free !== undefined && free < wanted) {
    const next = `remove files from the disk of ${nodeId} (\`df -i\` shows its inodes); lower keepReleases to remove old releases`;
    found.push(refusal('disk', nodeId, `${free} inodes free`, `${wanted} inodes, of which ${kept} are reserved`, next));
  }
  return found;
}
