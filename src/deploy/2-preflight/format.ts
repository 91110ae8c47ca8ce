/** Keeps a service away from nodes and packages that cannot read its format or its fields, or would ignore its floor (P11). Pure. */

import { type Refusal, refusal } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import { outdatedPart } from '../../cluster/control/targets.ts';
import { keptFields } from '../../cluster/journal/service-formats.ts';
import { servicesProtocol } from '../../cluster/update/features.ts';
import type { Deployment, ReleaseSettings } from '../../ports/deployment.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { TargetNode } from '../../project/pack.ts';
import { fieldsAbove } from '../../release/field-traits.ts';
import { format2Needs, needsOf } from '../../release/service-spec.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { type DeployInput, isUsersDeploy } from '../1-gather/input.ts';
import type { Names } from '../domains/rules.ts';
import { hasInstance } from '../hosts.ts';
import { type Definition, findRelease, type KnownRelease } from '../model/definition.ts';
import { nameSome } from '../model/task-rules.ts';
import type { PlannedHost } from '../service-api.ts';

export const packageAdvice = (nodes: string): string =>
  `run \`claudecluster setup\` to install the current package on ${nodes}`;

/** These fields of a service outlast a rollback to a release without them. */
function withKept(release: KnownRelease, names: Names): KnownRelease {
  const kept = keptFields(names);
  return Object.keys(kept).length === 0
    ? release
    : { ...release, settings: { ...release.settings, format: 2, ...kept } };
}

/** Returns the protocol that a running update of claudecluster must have, because its nodes may roll back. */
export function protocolNeededBy(action: Deployment['action'], settings: ReleaseSettings | undefined): number {
  const bringsFormat2 = (action === 'deploy' || action === 'rollback') && settings?.format === 2;
  return bringsFormat2 ? needsOf(settings).protocol : servicesProtocol;
}

/**
 * A user's deployment needs every node, by the same rule as packing. Anything else needs only the hosts that it changes,
 * so that one older node elsewhere never blocks a rollback.
 */
export function refuseFormat(input: DeployInput, order: PlannedHost[]): Refusal[] {
  const { request, members } = input;
  const target = withKept(input.target, input);
  const hasDomain = input.domains !== undefined;
  const needsFormat2 = target.settings.format === 2 || hasDomain;
  const hasFloor = input.definition?.floor !== undefined && request.action !== 'remove';
  if ((!needsFormat2 && !hasFloor) || request.action === 'stop') return [];
  const changed = new Set(order.filter(({ does }) => does === 'change').map(({ nodeId }) => nodeId));
  const needs = needsOf(target.settings);
  return members.flatMap((node) => {
    const { nodeId } = node;
    const part = (needsFormat2 && isUsersDeploy(input)) || changed.has(nodeId) ? outdatedPart(node, needs) : undefined;
    if (part === undefined) return [];
    const { seen, next } = describe(part, nodeId, request.service, target, reasonOf(hasDomain, hasFloor));
    return refusal(part === 'release' ? 'protocol' : 'package', nodeId, seen, `${needs.version} or newer`, next);
  });
}

/** Names the hosts that joined, returned or rolled back with something too old for the current release. */
export function formatNotes(definition: Definition, members: NodeInfo[]): string[] {
  const { name, current, hosts } = definition;
  const found = findRelease(definition, current);
  const release = found && withKept(found, definition);
  const hasFloor = definition.floor !== undefined;
  if (release === undefined || (release.settings.format !== 2 && !hasFloor)) return [];
  const needs = needsOf(release.settings);
  const own = members.filter((node) => hasInstance(node, name) || matchesPlacement(hosts, node));
  return (['release', 'package', 'supervisor'] as const).flatMap((part) => {
    const nodes = nameSome(own.filter((node) => outdatedPart(node, needs) === part).map(({ nodeId }) => nodeId));
    if (nodes === '') return [];
    const { seen, next } = describe(part, nodes, name, release, reasonOf(definition.domains !== undefined, hasFloor));
    return `${seen}; ${next}`;
  });
}

/** Returns what needs a newer host whatever the format of the release is, or null. */
const reasonOf = (hasDomain: boolean, hasFloor: boolean): string | null =>
  hasDomain ? 'a domain' : hasFloor ? 'a minimum version' : null;

function describe(
  part: NonNullable<TargetNode['outdated']>,
  nodes: string,
  service: string,
  { version: { version }, settings }: KnownRelease,
  reason: string | null,
): Pick<Refusal, 'seen' | 'next'> {
  const [what, remedy = ''] = {
    release: ['claudecluster', 'run `claudecluster update`'],
    package: ['the package', packageAdvice(nodes)],
    supervisor: [
      'the service supervisor',
      `end \`supervise --services-of\` on ${nodes}, which restarts the services there`,
    ],
  }[part];
  const isTooOld = `${what} on ${nodes} is too old for ${service} ${version}`;
  // The node may read all but the newest fields.
  const [field] = fieldsAbove(Math.max(format2Needs.protocol, needsOf(settings).protocol - 1), settings);
  if (field === undefined && reason !== null) return { seen: `${isTooOld}, which has ${reason}`, next: remedy };
  if (field !== undefined || settings.arch !== undefined || settings.packages !== undefined) {
    // The setup also updates the release, and these fields need both.
    const next = part === 'release' ? 'run `claudecluster setup`' : remedy;
    return {
      seen: `${isTooOld}, which has \`${field ?? (settings.arch === undefined ? 'packages' : 'build')}\``,
      next,
    };
  }
  return {
    seen: `${isTooOld}, which has format 2`,
    next: `${remedy}, or run ${deployCommand(service, '--format 1')}`,
  };
}
