/**
 * The rules for a service that runs under a unit of its hosts. Pure. Root decides on each host whether it takes part, so
 * the leader never adds or retires such a host, and changes it only after a user's deployment.
 */
import type { NodeInfo } from '../../ports/membership.ts';
import type { Adoption, Placement } from '../../ports/services.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { isOnline, summaryOf } from '../hosts.ts';
import { type AdoptedHost, type Definition, findRelease, type KnownRelease } from './definition.ts';
import { nameSome } from './task-rules.ts';

export const adoptedHostsOf = (definition: Definition | null): Map<string, AdoptedHost> =>
  new Map(definition?.adopted?.map((host) => [host.nodeId, host]));

export const isSameAdoption = (known: AdoptedHost | undefined, seen: Adoption | undefined): boolean =>
  known?.unit === seen?.unit && known?.original === seen?.original && known?.asRoot === seen?.asRoot;

/** Whether hosts may adopt the service. An adoption never takes over one whose release has `run`. */
export const isAdoptable = ({ current, adopted }: Definition): boolean => current === null || adopted !== undefined;

/** What the leader wants to run where, and what the hosts say about their units. */
export interface Scope {
  definition: Definition | null;
  target: KnownRelease | undefined;
  hosts: Placement;
  adoptionOf(node: NodeInfo): Adoption | undefined;
}

/** The scope between deployments, by the heartbeats. */
export const scopeOf = (definition: Definition): Scope => ({
  definition,
  target: findRelease(definition, definition.current),
  hosts: definition.hosts,
  adoptionOf: (node) => summaryOf(node, definition.name)?.adopted,
});

/** Returns the nodes on which the leader may change the service. */
export function manageable({ definition, target, hosts, adoptionOf }: Scope, members: NodeInfo[]): NodeInfo[] {
  if (definition?.adopted === undefined) return members.filter((node) => adoptionOf(node) === undefined);
  const known = adoptedHostsOf(definition);
  return members.filter((node) => {
    const host = known.get(node.nodeId);
    if (host === undefined || !matchesPlacement(hosts, node)) return false;
    const hasUnit = target?.isOriginal === true || host.unit === target?.settings.unit;
    return hasUnit && (!isOnline(node) || isSameAdoption(host, adoptionOf(node)));
  });
}

/** Lists the hosts that are left out, the differences between the others, and units that bypass the guard. */
export function adoptionNotes(scope: Scope, members: NodeInfo[]): string[] {
  const { definition, target, hosts, adoptionOf } = scope;
  const note = (text: string, nodes: { nodeId: string }[]): string[] =>
    nodes.length === 0 ? [] : [`${text}: ${nameSome(nodes.map(({ nodeId }) => nodeId))}`];
  const seen = members.flatMap((node) => {
    const adoption = adoptionOf(node);
    return adoption === undefined ? [] : [{ ...adoption, nodeId: node.nodeId }];
  });
  if (definition?.adopted === undefined)
    return note('left alone, because a unit was adopted there under the same name', seen);

  const included = new Set(manageable(scope, members));
  const known = adoptedHostsOf(definition);
  // The leader records a new adoption in its next round, and before any deployment.
  const isNew = (node: NodeInfo): boolean => adoptionOf(node) !== undefined && !known.has(node.nodeId);
  const left = members.filter((node) => !included.has(node) && !isNew(node));
  const differences = (['unit', 'code', 'user'] as const).flatMap((field) => {
    const values = [...new Set(seen.map((one) => one[field]))];
    const hostsWith = (value: string): string[] => seen.filter((one) => one[field] === value).map((one) => one.nodeId);
    const groups = values.slice(0, 5).map((value) => `${value} on ${nameSome(hostsWith(value))}`);
    return values.length < 2
      ? []
      : [`the ${field === 'code' ? 'code directory' : field} differs: ${groups.join('; ')}`];
  });
  const hasOtherCode = target?.isOriginal === true && new Set(seen.map(({ original }) => original)).size > 1;
  return [
    ...seen.flatMap(({ nodeId, bypassed }) => (bypassed === undefined ? [] : [`${nodeId}: ${bypassed}`])),
    ...note(
      `left out, because ${target?.settings.unit ?? 'the unit'} is not adopted there`,
      left.filter((node) => matchesPlacement(hosts, node)),
    ),
    ...note(
      'adopted, but left alone because of `hosts`',
      left.filter((node) => !matchesPlacement(hosts, node) && adoptionOf(node) !== undefined),
    ),
    ...differences,
    ...(hasOtherCode ? ['each host has its own adopted release'] : []),
    ...note(
      'only operators change this service, because its code runs as root on',
      definition.adopted.filter(({ asRoot }) => asRoot),
    ),
  ];
}
