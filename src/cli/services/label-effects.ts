/** Says when a change of labels separates a service from its data. Pure. */

import { listText } from '../../client/services/words.ts';
import { leavingText } from '../../deploy/2-preflight/data-notes.ts';
import type { ServiceView } from '../../deploy/service-api.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { Placement } from '../../ports/services.ts';
import { matchesPlacement } from '../../services/spec.ts';

type LabelledNode = Pick<NodeInfo, 'nodeId' | 'role' | 'labels'>;

export interface LabelEffects {
  /** How the service would leave its data behind. */
  losses: string[];
  notes: string[];
}

/** The service is as it was before the change. */
export function labelEffects(
  { name, hosts, data, nodes }: ServiceView,
  before: LabelledNode,
  after: LabelledNode,
): LabelEffects {
  const none = { losses: [], notes: [] };
  if (data === undefined) return none;
  const { nodeId } = after;
  const isLost = (placement: Placement): boolean =>
    matchesPlacement(placement, before) && !matchesPlacement(placement, after);
  if (data.hosts.includes(nodeId)) {
    if (isLost(hosts)) return { ...none, losses: [leavingText(name, [nodeId])] };
    const losesWeb = data.webHosts !== undefined && isLost(data.webHosts);
    return losesWeb ? { ...none, losses: [leavingText(`the web process of ${name}`, [nodeId])] } : none;
  }
  if (matchesPlacement(hosts, before) || !matchesPlacement(hosts, after)) return none;
  const former = nodes.filter((one) => one.unplaced && data.hosts.includes(one.nodeId)).map((one) => one.nodeId);
  const start = `${name} starts on ${nodeId} without the data on ${listText(data.hosts) || 'its former hosts'}: each host has its own data`;
  return { losses: former.length > 0 ? [leavingText(name, former)] : [], notes: [start] };
}
