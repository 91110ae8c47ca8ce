/** Keeps a service with `database` or `redis` on the one host that has their files, in the way of data-hosts.ts. Pure. */

import type { NodeInfo } from '../../ports/membership.ts';
import type { Placement } from '../../ports/services.ts';
import { enginesOf } from '../../services/databases.ts';
import { matchesAll, matchesPlacement } from '../../services/spec.ts';
import { restoredHostOf } from '../snapshots/restore/state.ts';
import { pinnedTo } from './data-hosts.ts';
import { type DeployInput, isUsersDeploy, startsRestored } from './input.ts';

/** Returns undefined if the service never had a database, or if that host has left the cluster. */
export function databaseHostOf({ definition, tombstone, members }: DeployInput): NodeInfo | undefined {
  const { databaseOn } = tombstone ?? definition ?? {};
  return members.find(({ nodeId }) => nodeId === databaseOn);
}

/** Returns the host whose database the service uses. A removal frees the service, and a restore binds it before it runs. */
export const boundHostOf = ({ definition }: DeployInput): string | undefined =>
  definition?.current != null || restoredHostOf(definition) ? definition?.databaseOn : undefined;

/**
 * Returns the placement of a deployment. If it does not pin a release with `database`, preflight refuses that release.
 * @param hosts the placement without regard to the database
 */
export function placementWithDatabase(input: DeployInput, hosts: Placement): Placement {
  const { request, target, definition, members } = input;
  const home = databaseHostOf(input);
  if (enginesOf(target.settings).length === 0) {
    // Without the line, the release still gets the database, so only `hosts` takes it elsewhere.
    const wasPinned = definition?.hosts.byData && definition.hosts.names.join() === home?.nodeId;
    return wasPinned && matchesAll(input.hosts) ? definition.hosts : hosts;
  }
  if (!isUsersDeploy(input) && request.action !== 'rollback' && !startsRestored(request)) return hosts;
  if (home !== undefined && request.action === 'rollback') return pinnedTo([home.nodeId]);
  if (input.hosts.names.length > 1) return input.hosts;
  if (home !== undefined && matchesPlacement(input.hosts, home)) return pinnedTo([home.nodeId]);
  // Only a host's name in `hosts` gives up a database whose host is gone.
  const isBound = !startsRestored(request) && boundHostOf(input) !== undefined;
  if (isBound && (home !== undefined || input.hosts.names.length === 0)) return input.hosts;
  const matching = members.filter((node) => matchesPlacement(hosts, node)).map(({ nodeId }) => nodeId);
  return matching.length === 1 ? pinnedTo(matching) : input.hosts;
}
