/** The protocol that a group of nodes has in common (P11). */
import type { NodeObservation } from './observation.ts';

/** Returns the highest protocol that all nodes support. Returns 0 if there are none, or if one never reported any. */
export function lowestProtocol(members: Pick<NodeObservation, 'protocol'>[]): number {
  return members.length === 0 ? 0 : Math.min(...members.map(({ protocol }) => protocol.max));
}
