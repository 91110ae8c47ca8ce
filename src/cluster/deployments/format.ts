/** Keeps a release of format 2 away from nodes and packages that cannot read it (P11). Pure. */
import type { NodeInfo } from '../../ports/membership.ts';
import { format2Needs } from '../../release/service-spec.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { outdatedPart } from '../control/targets.ts';
import { servicesProtocol } from '../update/features.ts';
import type { Deployment, ReleaseSettings } from '../update/record.ts';
import { refusal } from '../update/refusals.ts';
import type { Refusal } from '../update/request.ts';
import { type Definition, findRelease } from './definition.ts';
import { hasInstance } from './deps.ts';
import { type DeployInput, isUsersDeploy } from './input.ts';
import type { PlannedHost } from './service-api.ts';
import { nameSome } from './tasks.ts';

const olderFormat = '`claudecluster deploy --format 1`';

/** Returns the protocol that a running update of claudecluster must have, because its nodes may roll back. */
export function protocolNeededBy(action: Deployment['action'], settings: ReleaseSettings | undefined): number {
  const bringsFormat2 = (action === 'deploy' || action === 'rollback') && settings?.format === 2;
  return bringsFormat2 ? format2Needs.protocol : servicesProtocol;
}

/**
 * A user's deployment needs every node, by the same rule as packing. Anything else needs only the hosts that it changes,
 * so that one older node elsewhere never blocks a rollback.
 */
export function refuseFormat(input: DeployInput, order: PlannedHost[]): Refusal[] {
  const { request, target, members } = input;
  if (target.settings.format !== 2 || request.action === 'stop') return [];
  const changed = new Set(order.filter(({ does }) => does === 'change').map(({ nodeId }) => nodeId));
  const name = `${request.service} ${target.version.version}`;
  return members.flatMap((node) => {
    const { nodeId, release, host } = node;
    const part = isUsersDeploy(input) || changed.has(nodeId) ? outdatedPart(node) : undefined;
    if (part === undefined) return [];
    const [code, seen, wanted] =
      part === 'release'
        ? ([
            'protocol',
            `claudecluster ${release?.version ?? 'of this node'}`,
            `protocol ${format2Needs.protocol}`,
          ] as const)
        : ([
            'package',
            `the package ${host?.guard ?? 'of this offline host'}`,
            `contract ${format2Needs.contract}`,
          ] as const);
    return refusal(code, nodeId, `${seen} cannot read ${name}, which has format 2`, wanted, remedyOf(part, nodeId));
  });
}

/** Names the hosts that joined, returned or rolled back with something too old for the current release. */
export function formatNotes(definition: Definition, members: NodeInfo[]): string[] {
  const { name, current, hosts } = definition;
  if (findRelease(definition, current)?.settings.format !== 2) return [];
  const own = members.filter((node) => hasInstance(node, name) || matchesPlacement(hosts, node));
  return (['release', 'package'] as const).flatMap((part) => {
    const nodes = nameSome(own.filter((node) => outdatedPart(node) === part).map(({ nodeId }) => nodeId));
    const what = part === 'release' ? 'claudecluster' : 'the package';
    return nodes === ''
      ? []
      : `${what} on ${nodes} is too old for the format of this release; ${remedyOf(part, nodes)}`;
  });
}

function remedyOf(part: 'release' | 'package', nodes: string): string {
  const first = part === 'release' ? 'run `claudecluster update`' : `install the current package on ${nodes}`;
  return `${first}, or run ${olderFormat}`;
}
