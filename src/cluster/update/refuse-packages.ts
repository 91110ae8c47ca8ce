/** Checks that the package of each installed host supports the release. Pure. */
import type { VersionInfo } from '../../ports/releases.ts';
import type { NodeObservation } from './observation.ts';
import type { Refusal } from './refusal.ts';
import { refusal } from './refuse-cluster.ts';

/**
 * Refuses each installed host whose package does not support the release. An offline host is checked when it returns,
 * because its package may have changed by then.
 */
export function refusePackages(nodes: Pick<NodeObservation, 'nodeId' | 'host'>[], target: VersionInfo): Refusal[] {
  const { host: needed, version } = target;
  return nodes.flatMap(({ nodeId, host }) => {
    if (host === undefined || (needed !== undefined && needed <= host.contract)) return [];
    if (needed === undefined) {
      const seen = `${version} is older than the package and does not support installed hosts`;
      return [refusal('package', nodeId, seen, 'a release for installed hosts', 'use a newer release')];
    }
    const guard = host.guard === host.package ? '' : ` (still using the guard of ${host.guard})`;
    const seen = `package ${host.package}${guard}: contract ${host.contract}`;
    const next = `apt install the claudecluster package of ${version} on ${nodeId} (this restarts nothing), then update`;
    return [refusal('package', nodeId, seen, `contract ${needed}, which ${version} needs`, next)];
  });
}
