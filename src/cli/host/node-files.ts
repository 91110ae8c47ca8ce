/**
 * Writes the files that make a host a node: the configuration (owned by root), and keys and certificates (owned by the
 * daemon).
 */
import { chmodSync, existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { dirname, join } from 'node:path';
import { stringify } from 'yaml';
import { type IssuingKeys, type Trust, writeIssuingKeys, writeTrust } from '../../api/trust.ts';
import { hostAndPort } from '../../base/address.ts';
import { writeJsonAtomic, writeTextAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { readUserTextOrNull } from '../../base/user-text.ts';
import { parseSettings } from '../../base/yaml-file.ts';
import { type Bootstrap, bootstrapPaths } from '../../cluster/members/bootstrap-files.ts';
import type { NodeRole } from '../../ports/membership.ts';
import { saveTrustedKeys, trustedKeys } from '../../release/signed/admit.ts';
import type { Signed } from '../../release/signed/keys.ts';
import { asOwner, type Owner } from '../../root/as-owner.ts';
import type { HostPaths } from '../../systemd/host-paths.ts';
import type { NodeAddresses } from './host-check.ts';

export interface KeyPair {
  certPem: string;
  keyPem: string;
}

export interface NodeFiles {
  role: NodeRole;
  addresses: NodeAddresses;
  trust: Trust;
  node: KeyPair;
  operator: KeyPair;
  /** gRPC addresses of voters. */
  voters: string[];
  /** The voters' nodeIds. Undefined if the admitting voter did not send them. */
  voterIds: string[] | undefined;
  /** The addresses at which clients reach the host. Default: none. */
  publicAddresses?: string[];
  /** Set if the cluster accepts only signed releases. */
  trustedKeys?: Signed;
  /** Set only for a voter. */
  voter?: { etcd: KeyPair; peer: KeyPair; others: string[]; bootstrap: Bootstrap; issuing: IssuingKeys };
}

/**
 * Writes all files. The node's configuration comes last, because it marks the host as a node.
 * @param isReadmission the host is already a node, and keeps its configuration
 */
export function writeNodeFiles(paths: HostPaths, owner: Owner, files: NodeFiles, isReadmission = false): void {
  const { data } = nodePaths(paths.own);
  const { trust, voter } = files;
  asOwner(owner, () => {
    writePair(join(data, 'tls'), trust.authorities.nodes, 'node', files.node);
    writeTrust(data, trust);
    if (voter !== undefined) writeVoterFiles(data, trust, voter);
  });
  const operator = dirname(paths.operatorConfig);
  // The daemon must be able to read its configuration, regardless of root's umask.
  mkdirSync(dirname(paths.nodeConfig), { recursive: true });
  chmodSync(dirname(paths.nodeConfig), 0o755);
  writePair(operator, trust.authorities.nodes, 'operator', files.operator);
  const addresses = [...new Set([files.addresses.node, ...files.voters])];
  const nodes = files.voterIds && [...new Set([files.addresses.nodeId, ...files.voterIds])];
  const clientConfig = { addresses, nodes, tls: { ca: 'ca.pem', cert: 'operator.pem', key: 'operator.key' } };
  writeFileSync(paths.operatorConfig, stringify(clientConfig), { mode: 0o600 });
  if (isReadmission) return;
  // Keys that an operator installed manually are at least as new.
  if (files.trustedKeys !== undefined && trustedKeys(paths.base) === null) {
    saveTrustedKeys(paths.base, files.trustedKeys);
  }
  writeFileSync(paths.nodeConfig, nodeConfigText(paths, files));
  chmodSync(paths.nodeConfig, 0o644);
}

/** Call this as the daemon's user. @param data the daemon's data directory, or a staging directory for it */
export function writeVoterFiles(data: string, trust: Trust, voter: NonNullable<NodeFiles['voter']>): void {
  writePair(join(data, 'tls', 'etcd'), trust.authorities.etcd, 'etcd', voter.etcd);
  writePair(join(data, 'tls', 'peer'), trust.authorities.peers, 'peer', voter.peer);
  writeIssuingKeys(data, voter.issuing);
  writeJsonAtomic(bootstrapPaths(data).bootstrap, voter.bootstrap);
}

function writePair(dir: string, ca: string, name: string, { certPem, keyPem }: KeyPair): void {
  mkdirSync(dir, { recursive: true, mode: 0o700 });
  writeTextAtomic(join(dir, 'ca.pem'), ca, undefined, 0o644);
  writeTextAtomic(join(dir, `${name}.pem`), certPem, undefined, 0o644);
  writeTextAtomic(join(dir, `${name}.key`), keyPem, undefined, 0o600);
}

/** For a hostname, listens on all addresses (IPv4 and IPv6 where available), because its address may change. */
export function listenAt(address: string): string {
  const { host, port } = hostAndPort(address);
  if (isIP(host) !== 0) return address;
  return existsSync('/proc/net/if_inet6') ? `[::]:${port}` : `0.0.0.0:${port}`;
}

/** Reads the host's default node settings. The daemon validates them with the rest of its configuration. */
function defaultsOf({ defaults }: HostPaths): object {
  return parseSettings(readUserTextOrNull(defaults) ?? '{}', defaults);
}

/** Returns the configured lifetime of node certificates in ms, or undefined. */
export function certificateLifeSet(paths: HostPaths): number | undefined {
  const { certificates } = defaultsOf(paths) as { certificates?: { lifeMs?: unknown } | null };
  return typeof certificates?.lifeMs === 'number' ? certificates.lifeMs : undefined;
}

function tlsIn({ own }: HostPaths, dir: string, name: string): object {
  const at = (file: string): string => join(nodePaths(own).data, 'tls', dir, file);
  return { ca: at('ca.pem'), cert: at(`${name}.pem`), key: at(`${name}.key`) };
}

/** The settings that a voter has beyond a worker's. @param others the client addresses of the other etcd members */
export function voterSettings(paths: HostPaths, addresses: NodeAddresses, others: string[]): object {
  const { etcdClient: client, etcdPeer: peer } = addresses;
  const etcd = { client, peer, others, tls: tlsIn(paths, 'etcd', 'etcd'), peerTls: tlsIn(paths, 'peer', 'peer') };
  return { join: listenAt(addresses.join), etcd };
}

function nodeConfigText(paths: HostPaths, files: NodeFiles): string {
  const { role, addresses, voters, voterIds, voter, publicAddresses = [] } = files;
  return stringify({
    ...defaultsOf(paths),
    nodeId: addresses.nodeId,
    role,
    base: paths.base,
    own: paths.own,
    listen: listenAt(addresses.node),
    advertise: addresses.node,
    ...(publicAddresses.length > 0 && { publicAddress: publicAddresses }),
    tls: tlsIn(paths, '', 'node'),
    ...(files.trustedKeys !== undefined && { releases: { require: 'signed' } }),
    ...(voter === undefined ? { voters, voterIds } : voterSettings(paths, addresses, voter.others)),
  });
}
