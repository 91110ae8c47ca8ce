/** Reads and applies the spec of a service's release. Root's programs use this file, so it has no dependencies. */
import type { Labels, Placement } from '../ports/services.ts';

export { readSpec } from '../release/service-tree.ts';

/**
 * Expands `$NAME` and `${NAME}` once; `$$` is a dollar sign. A value never splits an argument. A variable that is not set
 * stays as written, so that a script in `[sh, -c, …]` can use variables of its own.
 */
export function expandArgv(argv: readonly string[], env: Readonly<Record<string, string | undefined>>): string[] {
  const expand = (written: string, bare?: string, braced?: string): string => {
    const name = bare ?? braced;
    if (name === undefined) return '$';
    return (Object.hasOwn(env, name) ? env[name] : undefined) ?? written;
  };
  return argv.map((word) => word.replace(/\$(?:\$|([A-Za-z_]\w*)|\{([A-Za-z_]\w*)\})/g, expand));
}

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
