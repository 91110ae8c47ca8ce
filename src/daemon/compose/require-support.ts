/**
 * Refuses commands about services while their host's side precedes the previous release. The package can be downgraded
 * under a running daemon, and a service supervisor outlives any number of updates.
 */
import { previousRelease, upgradeThroughError } from '../../base/previous-release.ts';
import { isInstalled, type NodeConfig } from '../../config/node.ts';
import { ClusterError } from '../../errors.ts';
import { olderSupervisorContract } from '../../supervisor/services/control.ts';
import { readHostPackage } from '../../systemd/host-package.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';

/** It reads both each time, because replacing them does not restart the daemon. Throws ClusterError 'refused'. */
export function requireSupport(config: Pick<NodeConfig, 'nodeId' | 'base' | 'own'>, paths: HostPaths): void {
  const { nodeId, base } = config;
  if (isInstalled(config)) {
    const host = readHostPackage(paths.package);
    if (host === null || host.contract >= previousRelease.contract) return;
    throw upgradeThroughError(`${nodeId} has the package ${host.package}, with the guard of ${host.guard}`);
  }
  const contract = olderSupervisorContract(base);
  if (contract === undefined || contract >= previousRelease.contract) return;
  throw new ClusterError('refused', `the service supervisor on ${nodeId} is older than ${previousRelease.version}`, {
    nodeId,
    next: 'send SIGTERM to `supervise --services-of` on that node; its services restart under a new one',
  });
}
