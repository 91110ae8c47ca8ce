/** Keeps a service with new fields away from nodes and packages of 0.9.0, which cannot read them (P11). Pure. */

import { type Refusal, refusal } from '../../base/refusal.ts';
import { outdatedPart } from '../../cluster/control/targets.ts';
import { keptFields } from '../../cluster/journal/service-formats.ts';
import type { Deployment, ReleaseSettings } from '../../ports/deployment.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { describePart, type NodePart, nodeParts } from '../../project/pack/target-nodes.ts';
import { newFieldsOf } from '../../release/field-traits.ts';
import { protocol9Needs } from '../../release/service-spec.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { type DeployInput, isUsersDeploy } from '../1-gather/input.ts';
import type { Names } from '../domains/rules.ts';
import { hasInstance } from '../hosts.ts';
import { type Definition, findRelease, type KnownRelease } from '../model/definition.ts';
import { nameSome } from '../model/task-rules.ts';
import type { PlannedHost } from '../service-api.ts';

export const bringsNewFields = (action: Deployment['action'], settings: ReleaseSettings | undefined): boolean =>
  (action === 'deploy' || action === 'rollback') && newFieldsOf(settings ?? {}).length > 0;

/** Returns the refusal of a node whose `part` is too old for `feature`. */
function refusePart(part: NodePart, nodeId: string, feature: string): Refusal {
  const { what, remedy } = describePart(part, nodeId);
  const seen = `${what} on ${nodeId} is too old for ${feature}`;
  return refusal(
    part === 'release' ? 'protocol' : 'package',
    nodeId,
    seen,
    `${protocol9Needs.version} or newer`,
    remedy,
  );
}

/** Refuses each node that still has a part of 0.9.0. */
export const refuseOutdated = (nodes: NodeInfo[], feature: string): Refusal[] =>
  nodes.flatMap((node) => {
    const part = outdatedPart(node);
    return part === undefined ? [] : refusePart(part, node.nodeId, feature);
  });

/** Names the release with its first new field, or returns null if 0.9.0 can run it. */
function describeNewRelease(service: string, { version, settings }: KnownRelease, names: Names): string | null {
  const [field] = newFieldsOf({ ...settings, ...keptFields(names) });
  return field === undefined ? null : `${service} ${version.version}, which has \`${field}\``;
}

/**
 * A user's deployment needs every node, by the same rule as packing. Anything else needs only the hosts that it changes,
 * so that one older node elsewhere never blocks a rollback.
 */
export function refuseFormat(input: DeployInput, order: PlannedHost[]): Refusal[] {
  const { request, members, target } = input;
  const feature = describeNewRelease(request.service, target, input);
  if (feature === null || request.action === 'stop') return [];
  const changed = new Set(order.filter(({ does }) => does === 'change').map(({ nodeId }) => nodeId));
  return refuseOutdated(
    members.filter(({ nodeId }) => isUsersDeploy(input) || changed.has(nodeId)),
    feature,
  );
}

/** Names the hosts that joined, returned or rolled back with something too old for the current release. */
export function formatNotes(definition: Definition, members: NodeInfo[]): string[] {
  const { name, current, hosts } = definition;
  const release = findRelease(definition, current);
  const feature = release && describeNewRelease(name, release, definition);
  if (!feature) return [];
  const own = members.filter((node) => hasInstance(node, name) || matchesPlacement(hosts, node));
  return nodeParts.flatMap((part) => {
    const nodes = nameSome(own.filter((node) => outdatedPart(node) === part).map(({ nodeId }) => nodeId));
    if (nodes === '') return [];
    const { seen, next } = refusePart(part, nodes, feature);
    return `${seen}; ${next}`;
  });
}
