/**
 * Keeps a service with `domain` and `data`, but without `hosts`, on the hosts that have its data. Its placement then
 * names these hosts, so everything that follows a placement obeys, and so does an older leader. Pure.
 * - data-notes.ts: what plans and `services` say about it
 * - record-data-hosts.ts: corrects the definition between deployments
 */

import type { NodeInfo } from '../../ports/membership.ts';
import type { Placement } from '../../ports/services.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { matchesAll, matchesPlacement } from '../../services/spec.ts';
import { isOnline, summaryOf } from '../hosts.ts';
import { type Definition, findRelease } from '../model/definition.ts';
import { type DeployInput, isUsersDeploy } from './input.ts';

export const pinnedTo = (names: string[]): Placement => ({ names: names.toSorted(), roles: [], byData: true });

/** Returns undefined if an older leader recorded the committed release. */
export const currentHasData = (definition: Definition | null): boolean | undefined =>
  definition?.current == null ? false : findRelease(definition, definition.current)?.settings.hasData;

/** An older leader placed it on all nodes, and it may have data. Until that is settled, no further host gets it. */
export const awaitsPin = (definition: Definition | null): boolean =>
  definition?.domains !== undefined &&
  definition.adopted === undefined &&
  matchesAll(definition.hosts) &&
  currentHasData(definition) !== false;

export function stillMembers(names: string[], members: NodeInfo[]): string[] {
  const known = new Set(members.map(({ nodeId }) => nodeId));
  return names.filter((name) => known.has(name));
}

/** The placed hosts on which the leader has installed the service. A node's report can only take it off this list (P9). */
function installedHosts({ name, current, hosts, installedOn = [] }: Definition, members: NodeInfo[]): string[] {
  const installed = new Set(current === null ? [] : installedOn);
  return members
    .filter((node) => installed.has(node.nodeId) && matchesPlacement(hosts, node))
    .filter((node) => summaryOf(node, name)?.release !== emptyRelease)
    .map(({ nodeId }) => nodeId);
}

/** Returns the hosts that have the service's data, or may have it. They need not be members any more. */
export function dataHostsOf(definition: Definition | null, members: NodeInfo[]): string[] {
  if (definition === null) return [];
  const { current, hosts, dataOn, installedOn = [] } = definition;
  if (current !== null && hosts.byData) return hosts.names;
  if (currentHasData(definition) === false) return dataOn ?? [];
  const installed = installedHosts(definition, members);
  return installed.length > 0 ? installed : (dataOn ?? installedOn);
}

/** Returns the placement of a deployment. `input.hosts` is that of the manifest, or else of the definition. */
export function placementAfter(input: DeployInput): Placement {
  const { request, hosts, target, definition, domains, members } = input;
  const isOpen = isUsersDeploy(input)
    ? matchesAll(hosts) || hosts.byData
    : matchesAll(hosts) && request.action === 'rollback';
  // An adopted service runs only where an operator has adopted it.
  if (!isOpen || domains === undefined || !target.settings.hasData || definition?.adopted !== undefined) return hosts;
  const withData = stillMembers(dataHostsOf(input.tombstone ?? definition, members), members);
  if (withData.length > 0) return pinnedTo(withData);
  const installed = definition === null ? [] : installedHosts(definition, members);
  return pinnedTo(installed.length > 0 ? installed : members.filter(isOnline).map(({ nodeId }) => nodeId));
}

/** No node has such a name, so a new host with the name of a removed one is not taken for it. */
const removedMark = ' (removed)';
export const withoutMark = (name: string): string => name.replace(removedMark, '');

/** Returns the placement that the definition should have between deployments, or null if it has it. */
export function correctedPlacement(definition: Definition, members: NodeInfo[], generation: number): Placement | null {
  const { current, hosts } = definition;
  if (awaitsPin(definition) && currentHasData(definition)) {
    const names = dataHostsOf(definition, members);
    return names.length > 0 ? pinnedTo(names) : null;
  }
  // After a recovery, hosts may join again with their data.
  if (current === null || !hosts.byData || definition.generation !== generation) return null;
  const left = stillMembers(hosts.names, members);
  const names = left.length > 0 ? left : hosts.names.map((name) => withoutMark(name) + removedMark);
  return names.join() === hosts.names.join() ? null : pinnedTo(names);
}
