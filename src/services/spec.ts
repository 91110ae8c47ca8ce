/** Applies the `hosts` of a service's spec to a node. Root's programs use this file, so it has no dependencies. */
import type { Labels, Placement } from '../ports/services.ts';

/** Whether the service belongs on this node. */
export function matchesPlacement(
  { names, roles, labels = [] }: Placement,
  node: { nodeId: string; role: Placement['roles'][number]; labels?: Labels | undefined },
): boolean {
  if (names.length + roles.length + labels.length === 0) return true;
  const hasAll = (wanted: Labels): boolean =>
    Object.entries(wanted).every(([key, value]) => node.labels?.[key] === value);
  return names.includes(node.nodeId) || roles.includes(node.role) || labels.some(hasAll);
}
