/** Phase 0 of a reboot: its order, what will be unreachable, and every reason not to begin. Pure. */
import { createHash } from 'node:crypto';
import { type Refusal, refusal } from '../../base/refusal.ts';
import { type Downtime, downtimeKey, type RebootFacts, type RebootPorts } from '../../ports/reboots.ts';
import { healthProblemOf, type NodeObservation, type Observation, quorumWithout } from '../update/observation.ts';
import { updateOrder } from '../update/preflight.ts';
import {
  refuseAbsent,
  refuseCertificate,
  refuseCluster,
  refuseEtcdVersions,
  refuseQuorum,
  refuseUnknown,
} from '../update/refusals.ts';
import type { PreflightInput } from '../update/request.ts';
import { describeDowntime, type RebootPlan, type RebootRequest } from './api.ts';

export interface RebootInput extends Awaited<ReturnType<RebootPorts['downtime']>> {
  request: RebootRequest;
  /** As for an update to the release that runs. */
  update: PreflightInput;
  /** Of the named nodes, or why they gave none. */
  facts: Map<string, RebootFacts | string>;
  /** The host that the last reboot has left behind, and what is still wrong with it. */
  missing: { nodeId: string; updateId: string; seen: string } | null;
  /** For a run of the schedule. */
  accepted: string[] | undefined;
}

export const isNamed = ({ nodes }: RebootRequest, { nodeId, status }: NodeObservation): boolean =>
  nodes.length === 0 ? status !== 'pending_approval' : nodes.includes(nodeId);

/** A schedule is accepted for every host that it may reboot. A host that cannot say what it needs counts too. */
export function selectHosts(
  request: RebootRequest,
  { nodes, self }: Observation,
  facts: RebootInput['facts'],
): NodeObservation[] {
  return updateOrder(nodes, self).filter((node) => {
    const own = facts.get(node.nodeId);
    const isSpared =
      request.ifNeeded && request.at === undefined && typeof own === 'object' && !own.need && !own.forbidden;
    return isNamed(request, node) && !isSpared;
  });
}

export function preflightReboot(input: RebootInput): RebootPlan {
  const { request, update, facts } = input;
  const { observation } = update;
  const hosts = selectHosts(request, observation, facts);
  const order = hosts.map(({ nodeId, address, role }) => {
    const own = facts.get(nodeId);
    return { nodeId, address, role, ...(typeof own === 'object' && own.need && { need: own.need }) };
  });
  const voters = order.flatMap(({ nodeId }) =>
    observation.peers.some((peer) => peer.nodeId === nodeId) ? nodeId : [],
  );
  const losesStore = voters.length > 0 && quorumWithout(observation, null).voters < 3;
  const ofStore: Downtime[] = losesStore ? [{ kind: 'store', service: 'claudecluster', nodeIds: voters }] : [];
  const downtime = [...input.downtime, ...ofStore];
  const { at, ifNeeded, bootTimeoutMs } = request;
  const hashed = [order.map(({ nodeId }) => nodeId).sort(), downtime.map(downtimeKey), at, ifNeeded, bootTimeoutMs];
  const planHash = createHash('sha256').update(JSON.stringify(hashed)).digest('hex');
  const refusals = [...refuseUnknown(update), ...refuseForbidden(input, hosts)];
  if (refusals.length === 0 && hosts.length > 0)
    refusals.push(...(at === undefined ? refuseNow(input, hosts) : []), ...refuseDowntime(input, downtime));
  if (!planHash.startsWith(request.planHash ?? ''))
    refusals.push(
      refusal(
        'plan-changed',
        null,
        `plan ${planHash.slice(0, 12)}`,
        `plan ${request.planHash}`,
        'review the new plan with --dry-run',
      ),
    );
  return { planHash, order, downtime, refusals };
}

function refuseForbidden({ facts }: RebootInput, hosts: NodeObservation[]): Refusal[] {
  return hosts.flatMap(({ nodeId }) => {
    const own = facts.get(nodeId);
    const forbidden = typeof own === 'object' && own.forbidden;
    return forbidden
      ? refusal('reboot-forbidden', nodeId, forbidden.seen, 'a host that may reboot', forbidden.next)
      : [];
  });
}

function refuseNow({ update, facts, missing, unsafe }: RebootInput, hosts: NodeObservation[]): Refusal[] {
  const { observation } = update;
  if (missing !== null) {
    const { nodeId, updateId, seen } = missing;
    const next = `repair it, or run \`claudecluster nodes remove ${nodeId} --dead\``;
    return [
      refusal('not-returned', nodeId, `not healthy since the reboot ${updateId}: ${seen}`, 'healthy or removed', next),
    ];
  }
  const ofCluster = refuseCluster(update, { version: '', buildHash: '' });
  if (ofCluster.length > 0) return ofCluster;
  const refuseHost = (node: NodeObservation): Refusal[] => {
    const { nodeId, health } = node;
    const absent = refuseAbsent(node, 2 * observation.heartbeatMs);
    if (absent !== null) return [absent];
    if (health?.trial) return [refusal('node-on-trial', nodeId, 'on trial', 'a committed release', 'wait for its end')];
    const own = facts.get(nodeId);
    const seen = healthProblemOf(node) ?? (typeof own === 'object' ? own.requested && 'it is shutting down' : own);
    return seen
      ? [refusal('node-unhealthy', nodeId, seen, 'healthy', `see the log of ${nodeId}`)]
      : refuseCertificate(node);
  };
  return [
    ...hosts.flatMap(refuseHost),
    ...refuseQuorum(update, hosts),
    ...refuseEtcdVersions(observation, hosts),
    ...unsafe.map(({ nodeId, seen }) =>
      refusal(
        'quorum-unsafe',
        nodeId,
        seen,
        'a quorum without it',
        'restore the member first; see `claudecluster services`',
      ),
    ),
  ];
}

function refuseDowntime({ request, accepted }: RebootInput, downtime: Downtime[]): Refusal[] {
  const open = request.acceptDowntime ? [] : downtime.filter((one) => !accepted?.includes(downtimeKey(one)));
  if (open.length === 0) return [];
  const seen = `unreachable: ${open.slice(0, 3).map(describeDowntime).join('; ')}${open.length > 3 ? `; and ${open.length - 3} more` : ''}`;
  const next = accepted ? 'set the schedule again with --accept-downtime' : 'repeat the command with --accept-downtime';
  return [refusal('downtime', null, seen, accepted ? 'only the downtime that was accepted' : 'no downtime', next)];
}
