/** Says when a change of labels separates a service from its data. Pure. */

import { listText } from '../../client/services/words.ts';
import { leavingText } from '../../deploy/2-preflight/data-notes.ts';
import type { ServiceView } from '../../deploy/service-api.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { Placement } from '../../ports/services.ts';
import { matchesPlacement } from '../../services/spec.ts';

type LabelledNode = Pick<NodeInfo, 'nodeId' | 'role' | 'labels'>;

/** The service is as it was before the change. */
export function labelNotes(
  { name, hosts, data, nodes }: ServiceView,
  before: LabelledNode,
  after: LabelledNode,
): string[] {
  if (data === undefined) return [];
  const { nodeId } = after;
  const isLost = (placement: Placement): boolean =>
    matchesPlacement(placement, before) && !matchesPlacement(placement, after);
  if (data.hosts.includes(nodeId)) {
    if (isLost(hosts)) return [`${leavingText(name, [nodeId])}. ${name} stops there once a matching host is healthy`];
    return data.webHosts && isLost(data.webHosts) ? [leavingText(`the web process of ${name}`, [nodeId])] : [];
  }
  if (matchesPlacement(hosts, before) || !matchesPlacement(hosts, after)) return [];
  const former = nodes.filter((one) => one.unplaced && data.hosts.includes(one.nodeId)).map((one) => one.nodeId);
  return [
    `${name} starts on ${nodeId} without the data on ${listText(data.hosts) || 'its former hosts'}: each host has its own data`,
    ...(former.length > 0 ? [leavingText(name, former)] : []),
  ];
}
