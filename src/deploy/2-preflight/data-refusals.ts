/** Refuses a user's deployment that would split a service's data over hosts, or separate the service from it. Pure. */

import { type Refusal, refusal } from '../../base/refusal.ts';
import { enginesOf } from '../../services/databases.ts';
import { matchesAll, matchesPlacement } from '../../services/spec.ts';
import { dataHostsOf, stillMembers } from '../1-gather/data-hosts.ts';
import { type DeployInput, isUsersDeploy } from '../1-gather/input.ts';
import { nameSome } from '../model/task-rules.ts';
import { hostsLine } from './data-notes.ts';

export function refuseData(input: DeployInput): Refusal[] {
  // The directories of an adopted service belong to its hosts.
  if (!isUsersDeploy(input) || input.definition?.adopted !== undefined) return [];
  return refuseSplit(input);
}

/** A service that has data on several hosts already keeps them. A database has its own refusal. */
function refuseSplit({ request, definition, tombstone, target, hosts, members }: DeployInput): Refusal[] {
  const isChosen = !hosts.byData && !matchesAll(hosts);
  if (isChosen || !target.settings.hasData || enginesOf(target.settings).length > 0) return [];
  const names = members.filter((node) => matchesPlacement(hosts, node)).map(({ nodeId }) => nodeId);
  if (names.length < 2 || stillMembers(dataHostsOf(tombstone ?? definition, members), members).length > 0) return [];
  const seen = `${request.service} has \`data\`, and each of ${nameSome(names)} would get its own`;
  const next = `set ${hostsLine(names.slice(0, 1))} in claudecluster.yaml. For separate data on each host, set ${hostsLine(names)}`;
  return [refusal('data', null, seen, 'one host, or `hosts`', next)];
}
