// Finds the control groups of this process. Tests create theirs below these, so that the caller's limits cover them.
import { readFileSync } from 'node:fs';
import { join, relative } from 'node:path';

/**
 * Returns the directory of this process's group in one hierarchy, or undefined if the system has not mounted it.
 * @param {string} controller One of version 1, such as "memory", or "" for the hierarchy of version 2.
 */
export function ownGroup(
  controller,
  groups = readFileSync('/proc/self/cgroup', 'utf8'),
  mounts = readFileSync('/proc/self/mountinfo', 'utf8'),
) {
  const [, , path] =
    [...groups.matchAll(/^\d+:([^:]*):(.*)$/gm)].find(([, names]) => names?.split(',').includes(controller)) ?? [];
  if (path === undefined) return undefined;
  for (const [, root = '', at = '', type, options] of mounts.matchAll(
    /^(?:\S+ ){3}(\S+) (\S+) .* - (cgroup2?) \S+ (\S+)$/gm,
  )) {
    const isHierarchy = controller === '' ? type === 'cgroup2' : options?.split(',').includes(controller);
    // A container may see only a part of the hierarchy.
    const below = relative(root, path);
    if (isHierarchy && !below.startsWith('..')) return join(at, below);
  }
  return undefined;
}
