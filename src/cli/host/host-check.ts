/** Checks that this host can become a node, before anything is created. */

import { existsSync } from 'node:fs';
import { isIP } from 'node:net';
import { hostname } from 'node:os';
import { nodeIdPattern } from '../../base/address.ts';
import { canLoseData } from '../../cluster/voters/etcd-versions.ts';
import { findProgram } from '../../daemon/etcd/find.ts';
import { ClusterError } from '../../errors.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import { type Systemctl, showUnit } from '../../systemd/systemctl.ts';
import { requireRoot } from './preconditions.ts';

/** Ports of an installed node: gRPC, admission, and etcd's standard ports. */
const ports = { node: 7420, join: 7421, etcdClient: 2379, etcdPeer: 2380 };

export interface HostOptions {
  /** IP address or name that the other hosts reach this one by. */
  advertise: string;
  /** Default: the host's name. */
  node?: string | undefined;
}

export interface NodeAddresses {
  nodeId: string;
  /** host:port each. */
  node: string;
  join: string;
  etcdClient: string;
  etcdPeer: string;
}

export function addressesOf({ advertise, node }: HostOptions): NodeAddresses {
  const nodeId = node ?? nodeIdOf(hostname());
  if (!nodeIdPattern.test(nodeId)) {
    throw new ClusterError('usage', `${JSON.stringify(nodeId)} is not a valid node name`, {
      wanted: 'lower-case letters, digits and dashes',
      next: 'choose a name with --node NAME',
    });
  }
  const host = hostOf(advertise);
  const at = (port: number): string => `${host}:${port}`;
  const { node: own, join, etcdClient, etcdPeer } = ports;
  return { nodeId, node: at(own), join: at(join), etcdClient: at(etcdClient), etcdPeer: at(etcdPeer) };
}

/** Uses the full hostname: if `db.east` and `db.west` had the same node name, one would replace the other. */
export const nodeIdOf = (host: string): string => host.toLowerCase().replace(/[^a-z0-9-]/g, '-');

/** Formats an IP address or hostname for use before a port. Throws ClusterError 'usage' if it is neither. */
export function hostOf(given: string): string {
  const bare = given.replace(/^\[|\]$/g, '');
  if (isIP(bare) === 6) return `[${bare}]`;
  // A malformed IP address must not pass as a hostname.
  const isName = /^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?$/.test(bare) && !/^[0-9.]+$/.test(bare);
  if (isIP(bare) === 4 || isName) return bare;
  throw new ClusterError('usage', `${given} is not a valid IP address or hostname`, {
    wanted: '10.0.0.1, fd00::1 or host1.example',
  });
}

/** Returns the admission address for `HOST` or `HOST:PORT`. */
export function joinAddress(given: string): string {
  if (/:\d{1,5}$/.test(given) && (given.startsWith('[') || given.split(':').length === 2)) return given;
  return `${hostOf(given)}:${ports.join}`;
}

/**
 * Throws ClusterError 'operator-needed' or 'refused' if the host cannot become a node.
 * @param isReadmission the host is already a node, and may rejoin
 */
export async function checkHost(paths: HostPaths, run: Systemctl, isReadmission = false): Promise<void> {
  requireRoot();
  if (!existsSync(paths.package)) {
    const next = 'apt install ./claudecluster_VERSION_ARCH.deb; for a cluster on this machine: claudecluster dev up';
    throw new ClusterError('operator-needed', 'the package is not installed on this host', { next });
  }
  if (!isReadmission && existsSync(paths.nodeConfig)) {
    throw new ClusterError('refused', 'this host is already a node', {
      seen: paths.nodeConfig,
      next: 'see `claudecluster status`; to set it up as a new node, first run: claudecluster leave',
    });
  }
  const { ActiveState: state } = await showUnit(run, 'etcd.service', ['ActiveState']);
  if (state === 'active' || state === 'activating') {
    throw new ClusterError('refused', "Debian's own etcd is running on this host and conflicts with the node's etcd", {
      seen: `etcd.service is ${state}`,
      next: 'if you do not need it: systemctl mask --now etcd',
    });
  }
}

/** The etcd that a voter on this host would run. */
export interface HostEtcd {
  /** null if etcd does not report its version. */
  version: string | null;
}

/** Throws ClusterError 'operator-needed' if no etcd that a new voter may use is installed. */
export async function checkEtcd(path = process.env.PATH): Promise<HostEtcd> {
  const found = await findProgram({ name: 'etcd' }, { path, cwd: '/' });
  if (found instanceof ClusterError) throw found;
  if (!canLoseData(found.version)) return found;
  throw new ClusterError('operator-needed', `etcd ${found.version} can damage its data in a crash`, {
    seen: `${found.path} is ${found.version}`,
    wanted: 'etcd 3.4, or 3.5.3 or newer',
    next: 'install another version: docs/operating/troubleshooting.md, "Versions of etcd"',
  });
}
