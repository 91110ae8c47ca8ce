/** Says which services start on the hosts that a setup adds or promotes, and which stay with their data. Pure. */
import semver from 'semver';
import { listText } from '../../client/services/words.ts';
import { leavingText } from '../../deploy/2-preflight/data-notes.ts';
import type { NodeRole } from '../../ports/membership.ts';
import { matchesAll, matchesPlacement } from '../../services/spec.ts';
import type { Member } from './roles.ts';
import type { ListedService, Survey } from './survey.ts';

export interface PlannedService {
  name: string;
  /** The hosts on which it starts without data, and the new hosts that it leaves out because they lack its data. */
  startsOn: string[];
  leavesOut: string[];
  /** The hosts with its data that it leaves, because `hosts` no longer matches them. */
  stopsOn: string[];
  /** The cluster is too old to say whether it has `data`. If it has, it leaves out `startsOn`. */
  unlessData?: true;
  database?: true;
}

const reportsDataFrom = '0.6.0-0';

export function planServices({ cluster, services = [] }: Survey, members: Member[]): PlannedService[] {
  const isOlder = cluster?.nodes.some(({ release }) => semver.satisfies(release?.version ?? '', `<${reportsDataFrom}`));
  const planOf = ({ name, hosts, data, urls, nodes }: ListedService): PlannedService => {
    const matches = (nodeId: string, role: NodeRole): boolean =>
      matchesPlacement(hosts, { nodeId, role, labels: cluster?.labels[nodeId] });
    const added = members
      .filter(({ nodeId, change }) => change === 'join' || (change === 'promote' && !matches(nodeId, 'worker')))
      .filter(({ nodeId }) => !data?.hosts.includes(nodeId));
    const idsOf = (some: { nodeId: string }[]): string[] => some.map(({ nodeId }) => nodeId);
    if (data?.pinned)
      return {
        name,
        startsOn: [],
        leavesOut: idsOf(added.filter(({ change }) => change === 'join')),
        stopsOn: [],
        ...((data.database || data.redis) && { database: true }),
      };
    return {
      name,
      startsOn: idsOf(added.filter(({ nodeId, role }) => matches(nodeId, role))),
      leavesOut: [],
      stopsOn: idsOf(nodes.filter(({ nodeId, unplaced }) => unplaced && data?.hosts.includes(nodeId))),
      ...(isOlder && urls.length > 0 && matchesAll(hosts) && { unlessData: true }),
    };
  };
  return services
    .filter(({ release, stopped, nodes }) => release !== null && !stopped && !nodes.some(({ adopted }) => adopted))
    .map(planOf)
    .filter(({ startsOn, leavesOut }) => startsOn.length + leavesOut.length > 0);
}

export function serviceNotes({ name, startsOn, leavesOut, stopsOn, unlessData, database }: PlannedService): string[] {
  if (database) return [`${name} stays on the host of its database, and does not start on ${listText(leavesOut)}.`];
  if (leavesOut.length > 0) {
    return [
      `${name} stays on the hosts that have its data, and does not start on ${listText(leavesOut)}. \`claudecluster services\` shows how to include a host.`,
    ];
  }
  const start = `will start on ${listText(startsOn)} without data: no files are copied from other hosts.`;
  return [
    unlessData ? `${name} stays on its hosts if its manifest has \`data\`. Otherwise it ${start}` : `${name} ${start}`,
    ...(stopsOn.length > 0 ? [`Then ${leavingText(name, stopsOn)}.`] : []),
  ];
}
