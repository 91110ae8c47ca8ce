/**
 * Gives a service with `data`, but without `hosts`, one host, and keeps it on the hosts that have its data. Its placement
 * then names these hosts, so everything that follows a placement obeys. Pure.
 * - data-refusals.ts: stops a deployment that would split the data, or leave it behind
 * - data-notes.ts: what plans and `services` say about it
 * - record-data-hosts.ts: corrects the definition between deployments
 */

import type { NodeInfo } from '../../ports/membership.ts';
import type { Placement } from '../../ports/services.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { matchesAll, matchesPlacement } from '../../services/spec.ts';
import { isForeign } from '../2-preflight/host-system.ts';
import { isOnline, summaryOf } from '../hosts.ts';
import type { Definition } from '../model/definition.ts';
import { processesOf, selects } from '../model/processes.ts';
import { currentData } from '../model/recorded-data.ts';
import { type DeployInput, isUsersDeploy } from './input.ts';

export const pinnedTo = (names: string[]): Placement => ({ names: names.toSorted(), roles: [], byData: true });

/** It was placed on all nodes without `hosts`, and it may have data. Until that is settled, no further host gets it. */
export const awaitsPin = (definition: Definition | null): boolean =>
  definition?.domains !== undefined &&
  definition.adopted === undefined &&
  matchesAll(definition.hosts) &&
  currentData(definition) !== 'none';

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
  if (currentData(definition) === 'none') return dataOn ?? [];
  const installed = installedHosts(definition, members);
  return installed.length > 0 ? installed : (dataOn ?? installedOn);
}

/** Whether the leader chooses the hosts of a release with `data`. */
function followsData(input: DeployInput): boolean {
  const { request, hosts, definition, domains } = input;
  const hasDomain = domains !== undefined;
  if (!isUsersDeploy(input))
    return request.action === 'rollback' && matchesAll(hosts) && (hasDomain || currentData(definition) === 'none');
  // For a client of 0.9.0, a manifest without `hosts` and `domain` means all nodes.
  const meansAll = request.isOlderClient === true && !hasDomain && definition?.hosts.byData !== true;
  return hosts.byData === true || (matchesAll(hosts) && !meansAll);
}

/** The choice does not depend on the leader or the load, so a plan, its build and its start all get the same host. */
function firstHosts({ request, target, definition, members }: DeployInput): NodeInfo[] {
  const online = members.filter(isOnline);
  if (request.isOlderClient) return online;
  const runsAll = (node: NodeInfo): boolean =>
    processesOf(target.settings).every(([name]) => selects(target.settings, name, node));
  // A first deployment that has failed may have written data.
  const tried = definition?.hosts.byData ? definition.hosts.names : [];
  const drawbacks: ((node: NodeInfo) => boolean)[] = [
    (node) => isForeign(target, node),
    ({ status }) => status !== 'active',
    ({ nodeId }) => !tried.includes(nodeId),
    ({ role }) => role !== 'voter',
  ];
  const compare = (one: NodeInfo, two: NodeInfo): number =>
    drawbacks.map((has) => Number(has(one)) - Number(has(two))).find((order) => order !== 0) ??
    one.nodeId.localeCompare(two.nodeId, 'en', { numeric: true });
  const [first] = online.filter(runsAll).sort(compare);
  return first === undefined ? online : [first];
}

/**
 * Returns the placement of a deployment. `input.hosts` is that of the manifest, or else of the definition. If it gives
 * new data several hosts, preflight refuses the deployment.
 */
export function placementAfter(input: DeployInput): Placement {
  const { hosts, target, definition, members } = input;
  // An adopted service runs only where an operator has adopted it.
  if (!target.settings.hasData || definition?.adopted !== undefined || !followsData(input)) return hosts;
  const withData = stillMembers(dataHostsOf(input.tombstone ?? definition, members), members);
  if (withData.length > 0) return pinnedTo(withData);
  const installed = definition === null ? [] : installedHosts(definition, members);
  return pinnedTo(installed.length > 0 ? installed : firstHosts(input).map(({ nodeId }) => nodeId));
}

/** No node has such a name, so a new host with the name of a removed one is not taken for it. */
const removedMark = ' (removed)';
export const withoutMark = (name: string): string => name.replace(removedMark, '');

/** Returns the placement that the definition should have between deployments, or null if it has it. */
export function correctedPlacement(definition: Definition, members: NodeInfo[], generation: number): Placement | null {
  const { current, hosts } = definition;
  if (awaitsPin(definition) && currentData(definition) === 'some') {
    const names = dataHostsOf(definition, members);
    return names.length > 0 ? pinnedTo(names) : null;
  }
  // After a recovery, hosts may join again with their data.
  if (current === null || !hosts.byData || definition.generation !== generation) return null;
  const left = stillMembers(hosts.names, members);
  const names = left.length > 0 ? left : hosts.names.map((name) => withoutMark(name) + removedMark);
  return names.join() === hosts.names.join() ? null : pinnedTo(names);
}
