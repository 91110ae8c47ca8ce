/** What several commands that change this host require of it. */
import { existsSync } from 'node:fs';
import { nodePaths } from '../../base/paths.ts';
import type { NodeConfig } from '../../config/node.ts';
import { ClusterError } from '../../errors.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';

/**
 * Throws ClusterError 'operator-needed'.
 * @param what completes "only root can …"
 */
export function requireRoot(what = 'set up this host as a node', next = 'run the command with sudo'): void {
  if (process.getuid?.() !== 0) throw new ClusterError('operator-needed', `only root can ${what}`, { next });
}

/** Throws ClusterError 'refused'. */
export function requireNode({ nodeConfig }: HostPaths, next?: string): void {
  if (existsSync(nodeConfig)) return;
  throw new ClusterError('refused', 'this host is not a node', { seen: `no ${nodeConfig}`, ...(next && { next }) });
}

/** Throws ClusterError 'trial-busy'. */
export function refuseOnTrial({ nodeId, base }: Pick<NodeConfig, 'nodeId' | 'base'>): void {
  if (!existsSync(nodePaths(base).trial)) return;
  const next = 'wait for the trial to end, or run: claudecluster node rollback';
  throw new ClusterError('trial-busy', `${nodeId} is on trial`, { nodeId, next });
}
