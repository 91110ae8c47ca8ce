/** Chooses the hosts that are asked to share keys with another host, for secrets and for certificates. Pure. */
import type { NodeInfo } from '../../ports/membership.ts';
import { maxRecipients } from '../../services/secrets/format.ts';

/** How many hosts are asked in one attempt. */
export const maxAsked = 3 * maxRecipients;

type Test = (node: NodeInfo) => boolean;

/** Returns the other members that may have the keys for `nodeId`. The likely ones come first. */
export function orderSources(
  members: NodeInfo[],
  nodeId: string,
  tests: { isLikely: Test; isPossible: Test },
): NodeInfo[] {
  const others = members.filter((one) => one.nodeId !== nodeId);
  const likely = others.filter(tests.isLikely);
  // Each host begins with another source, which spreads the load.
  const first = members.findIndex((one) => one.nodeId === nodeId) % Math.max(1, likely.length);
  return [...new Set([...likely.slice(first), ...likely, ...others.filter(tests.isPossible)])];
}
