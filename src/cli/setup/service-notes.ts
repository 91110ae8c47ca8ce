import { listText } from '../../client/services/words.ts';
import { leavingText } from '../../deploy/2-preflight/data-notes.ts';
import type { NodeRole } from '../../ports/membership.ts';
import { matchesPlacement } from '../../services/spec.ts';
import type { Member } from './roles.ts';
import type { ListedService, Survey } from './survey.ts';

export interface PlannedService {
  name: string;
  /** The hosts on which it starts without data, and the new hosts that it leaves out because they lack its data. */
  startsOn: string[];
  leavesOut: string[];
  /** The hosts with its data that it leaves, because `hosts` no longer matches them. */
  stopsOn: string[];
  database?: true;
}

export function planServices({ cluster, services = [] }: Survey, members: Member[]): PlannedService[] {
  const planOf = ({ name, hosts, data, nodes }: ListedService): PlannedService => {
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
    };
  };
  return services
    .filter(({ release, stopped, nodes }) => release !== null && !stopped && !nodes.some(({ adopted }) => adopted))
    .map(planOf)
    .filter(({ startsOn, leavesOut }) => startsOn.length + leavesOut.length > 0);
}

export function serviceNotes({ name, startsOn, leavesOut, stopsOn, database }: PlannedService): string[] {
  if (database) return [`${name} stays on the host of its database, and does not start on ${listText(leavesOut)}.`];
  if (leavesOut.length > 0) {
    return [
      `${name} stays on the hosts that have its data, and does not start on ${listText(leavesOut)}. \`claudecluster services\` shows how to include a host.`,
    ];
  }
  return [
    `${name} will start on ${listText(startsOn)} without data: no files are copied from other hosts.`,
    ...(stopsOn.length > 0 ? [`Then ${leavingText(name, stopsOn)}.`] : []),
  ];
}
