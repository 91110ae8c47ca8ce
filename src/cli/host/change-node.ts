/** What the commands share that change the configuration of this host's node: root, the lock, and the edits. */
import { type Document, parse, parseDocument, stringify } from 'yaml';
import { writeTextAtomic } from '../../base/files.ts';
import { tryLock } from '../../base/lock.ts';
import { nodePaths } from '../../base/paths.ts';
import { readUserText } from '../../base/user-text.ts';
import { isInstalled, loadNodeConfig, type NodeConfig } from '../../config/node.ts';
import { ClusterError } from '../../errors.ts';
import { asOwner, lookUpUser, type Owner } from '../../root/as-owner.ts';
import { daemonUser, type HostPaths } from '../../systemd/host-paths.ts';
import { refuseOnTrial, requireNode, requireRoot } from './preconditions.ts';

export interface HostNode {
  paths: HostPaths;
  /** As it was when the command began. */
  config: NodeConfig;
  /** The daemon's user. */
  owner: Owner;
}

/**
 * Runs `work` under the lock of node commands. While it is held, no trial begins, and the daemon does not release this
 * node's voter hold (cluster/self-maintenance.ts). Throws ClusterError 'operator-needed', 'refused' or 'trial-busy'.
 * @param verb the name of the node command
 */
export async function changeNode<T>(paths: HostPaths, verb: string, work: (node: HostNode) => Promise<T>): Promise<T> {
  requireRoot("change the node's configuration");
  requireNode(paths);
  // The daemon must be able to read its configuration, regardless of root's umask.
  process.umask(0o022);
  const config = loadNodeConfig(paths.nodeConfig);
  if (!isInstalled(config))
    throw new ClusterError('refused', `${paths.nodeConfig} does not belong to an installed host`);
  const { nodeId, own } = config;
  refuseOnTrial(config);
  const owner = lookUpUser(daemonUser);
  const lock = asOwner(owner, () => tryLock(nodePaths(own).commandLock, verb));
  if (!lock.held) {
    const seen = lock.by === null ? 'the lock holder is unknown' : `${lock.by.what} (pid ${lock.by.pid})`;
    const next = 'wait for it to finish';
    throw new ClusterError('refused', `another command is changing ${nodeId}`, { nodeId, seen, next });
  }
  try {
    return await work({ paths, config, owner });
  } finally {
    asOwner(owner, () => lock.release());
  }
}

/** Replaces the node's configuration atomically. The operator's settings and comments stay. */
export function editNodeConfig({ nodeConfig }: HostPaths, edit: (document: Document) => void): void {
  const document = parseDocument(readUserText(nodeConfig));
  edit(document);
  writeTextAtomic(nodeConfig, document.toString(), undefined, 0o644);
}

/** Makes root's commands on this host contact this node first, and then the voters. */
export function writeRootAddresses(
  { operatorConfig }: HostPaths,
  own: { nodeId: string; address: string },
  { voters, voterIds }: { voters: string[]; voterIds?: string[] | undefined },
): void {
  const before = parse(readUserText(operatorConfig)) as object;
  const addresses = [...new Set([own.address, ...voters])];
  const nodes = voterIds && [...new Set([own.nodeId, ...voterIds])];
  writeTextAtomic(operatorConfig, stringify({ ...before, addresses, nodes }), undefined, 0o600);
}
