/** Builds the arguments and environment of etcd. Pure. */
import { isIP } from 'node:net';
import type { TlsPaths } from '../../api/pem-files.ts';
import { quotaBytes } from '../../base/store-limits.ts';

export interface EtcdArgvInput {
  /** The nodeId: a member's name tells which node runs it. */
  name: string;
  dataDir: string;
  /** host:port for clients and for the other members, as others dial them. */
  client: string;
  peer: string;
  /** PEM files; the node's own certificate is server and client on both sides. */
  tls: TlsPaths;
  /** For traffic between members. Default: `tls`. */
  peerTls?: TlsPaths | undefined;
  /**
   * Path of the revocation list (DER). It must keep existing, because etcd reads it at each handshake. Default: none.
   */
  revoked?: string | undefined;
  heartbeatMs: number;
  electionMs: number;
  /**
   * `existing`: start from the data directory. `new`: create the Raft group, which happens only once. `join`: start a
   * member that was added to a running group.
   */
  start:
    | { kind: 'existing' }
    | { kind: 'new' | 'join'; clusterId: string; initialCluster: { name: string; peer: string }[] };
}

/**
 * Settings that not every etcd version has. An unknown variable causes a warning, but an unknown flag prevents the
 * start. The snapshot count is the default of 3.6; 3.4 and 3.5 keep ten times as many entries in memory, and 3.7 drops
 * the flag.
 */
export const etcdVariables = {
  ETCD_SNAPSHOT_COUNT: '10000',
  // A host may connect to other members from an address that is not in its certificate. That is safe, because only
  // members have a certificate of the peer CA (P9). The first name is for versions before 3.6.
  ETCD_EXPERIMENTAL_PEER_SKIP_CLIENT_SAN_VERIFICATION: 'true',
  ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION: 'true',
};

/**
 * Makes a member compare its data with the others before it serves, and exit on a mismatch. 3.7 knows only the feature
 * gate, 3.5 only the experimental option, and 3.6 refuses to start with both. An unknown version gets the older one.
 */
export function corruptionCheckVariables(version: string | null): Record<string, string> {
  return version === null || /^3\.[45]\./.test(version)
    ? { ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK: 'true' }
    : { ETCD_FEATURE_GATES: 'InitialCorruptCheck=true' };
}

/** etcd binds only addresses, so for a host name it listens on all interfaces. Both ports require a certificate. */
function listenUrl(hostPort: string): string {
  const at = hostPort.lastIndexOf(':');
  const host = hostPort.slice(0, at);
  const bare = host.replace(/^\[|\]$/g, '');
  const binds = isIP(bare) !== 0 || bare === 'localhost' ? host : '0.0.0.0';
  return `https://${binds}:${hostPort.slice(at + 1)}`;
}

/**
 * Returns arguments that etcd 3.4 and all later versions accept. Only the `--experimental-*` flags differ between them,
 * and none is needed. No argument weakens fsync.
 */
export function etcdArgv(input: EtcdArgvInput): string[] {
  const { start, tls, peerTls = tls, revoked } = input;
  // If the data is gone, 'existing' makes etcd fail instead of creating a second cluster.
  const group =
    start.kind === 'existing'
      ? ['--initial-cluster-state=existing', `--initial-cluster=${input.name}=https://${input.peer}`]
      : [
          `--initial-cluster-state=${start.kind === 'new' ? 'new' : 'existing'}`,
          `--initial-cluster-token=${start.clusterId}`,
          `--initial-cluster=${start.initialCluster.map((one) => `${one.name}=https://${one.peer}`).join(',')}`,
        ];
  return [
    `--name=${input.name}`,
    `--data-dir=${input.dataDir}`,
    `--listen-client-urls=${listenUrl(input.client)}`,
    `--advertise-client-urls=https://${input.client}`,
    `--listen-peer-urls=${listenUrl(input.peer)}`,
    `--initial-advertise-peer-urls=https://${input.peer}`,
    ...group,
    // Every client and every peer needs a certificate of this cluster's CA.
    '--client-cert-auth=true',
    `--trusted-ca-file=${tls.ca}`,
    `--cert-file=${tls.cert}`,
    `--key-file=${tls.key}`,
    '--peer-client-cert-auth=true',
    `--peer-trusted-ca-file=${peerTls.ca}`,
    `--peer-cert-file=${peerTls.cert}`,
    `--peer-key-file=${peerTls.key}`,
    ...(revoked === undefined ? [] : [`--client-crl-file=${revoked}`, `--peer-crl-file=${revoked}`]),
    // A returning member must not disturb the current Raft leader (off by default in 3.4).
    '--pre-vote=true',
    `--heartbeat-interval=${input.heartbeatMs}`,
    `--election-timeout=${input.electionMs}`,
    '--strict-reconfig-check=true',
    '--auto-compaction-mode=periodic',
    '--auto-compaction-retention=1h',
    `--quota-backend-bytes=${quotaBytes}`,
    '--enable-grpc-gateway=false',
    '--logger=zap',
    '--log-outputs=stderr',
  ];
}
