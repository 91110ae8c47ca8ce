/**
 * Decides from the files on disk whether and how this node may start its etcd member. Creating a cluster is explicit
 * and happens once, never because a join failed or data is missing (docs/internals/safeguards.md).
 * bootstrap-files.ts reads data/bootstrap.json and data/cluster.json.
 */
import { hostAndPort } from '../../base/address.ts';
import { writeJsonAtomic } from '../../base/files.ts';
import { parseOrNull } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import { isHalfRecovered } from '../../operator/recover/progress.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Store } from '../../ports/store.ts';
import {
  type Bootstrap,
  type BootstrapPaths,
  bootstrapSchema,
  type ClusterFile,
  clusterFileSchema,
  hasWal,
  knownClusterId,
  readJson,
} from './bootstrap-files.ts';
import { readExclusion, type VoterExclusion } from './generation.ts';
import { storedClusterSchema } from './records.ts';

/**
 * Plans etcd's start. Before the first start it writes cluster.json durably, so that no later start can create a second
 * cluster.
 */
export function prepareEtcdStart(paths: BootstrapPaths, nodeId: string, peer: string): EtcdStart {
  const facts: StartFacts = {
    nodeId,
    peer,
    bootstrap: readJson(paths.bootstrap, bootstrapSchema),
    cluster: readJson(paths.cluster, clusterFileSchema),
    hasData: hasWal(paths.etcd),
    exclusion: readExclusion(paths.data),
    recovering: isHalfRecovered(paths.data),
  };
  const start = planEtcdStart(facts);
  if (start.kind === 'wait') return start;
  const state = start.kind === 'existing' ? 'member' : 'founding';
  const known = facts.cluster;
  if (known === null || known === 'unreadable' || known.state !== state || known.member !== nodeId) {
    writeJsonAtomic(paths.cluster, { clusterId: start.clusterId, member: nodeId, state } satisfies ClusterFile);
  }
  return start;
}

/** Call when the member serves for the first time: from now on missing data means lost data. */
export function confirmMember(paths: BootstrapPaths, nodeId: string): void {
  const known = readJson(paths.cluster, clusterFileSchema);
  if (known === null || known === 'unreadable' || known.state === 'member') return;
  writeJsonAtomic(paths.cluster, { clusterId: known.clusterId, member: nodeId, state: 'member' } satisfies ClusterFile);
}

/**
 * Checks that this node and the store belong to the same cluster, and returns its ID. The first node writes the ID to
 * the store, in a transaction. A node without an ID (a worker's first start) adopts the store's. Throws ClusterError
 * 'operator-needed' if they differ; the node must not serve then.
 */
export async function checkClusterId(store: Store, clock: Clock, paths: BootstrapPaths): Promise<string> {
  const own = knownClusterId(paths);
  if (own !== null) {
    const value = JSON.stringify({ clusterId: own, createdAt: clock.wallIso() });
    await store.txn([{ key: keys.cluster, modRevision: 0 }], [{ put: keys.cluster, value }]);
  }
  const stored = await store.get(keys.cluster);
  if (stored === null) {
    throw new ClusterError('operator-needed', 'neither this node nor the store has a cluster ID', {
      next: 'start a node that has data/bootstrap.json first',
    });
  }
  const theirs = parseOrNull(stored.value, storedClusterSchema)?.clusterId;
  if (theirs === undefined || (own !== null && own !== theirs)) {
    throw new ClusterError('operator-needed', 'the store belongs to another cluster', {
      seen: theirs ?? stored.value.slice(0, 100),
      wanted: own ?? 'a cluster id',
      next: 'correct the endpoints in config.yaml, or start this node with an empty data directory',
    });
  }
  if (own === null) {
    writeJsonAtomic(paths.cluster, { clusterId: theirs, member: null, state: 'founding' } satisfies ClusterFile);
  }
  return theirs;
}

/** The state on disk. A missing file is null, and 'unreadable' means that a file exists but is invalid. */
export interface StartFacts {
  nodeId: string;
  /** The configured peer address (host:port) of this node's etcd member. */
  peer: string;
  bootstrap: Bootstrap | 'unreadable' | null;
  cluster: ClusterFile | 'unreadable' | null;
  /** The member has a write-ahead log. etcd creates one before it contacts any peer. */
  hasData: boolean;
  /** The cluster was recovered without this node. */
  exclusion: VoterExclusion | null;
  /** `claudecluster recover` was started on this host and has not finished. */
  recovering: boolean;
}

export type EtcdStart =
  | { kind: 'existing'; clusterId: string }
  | { kind: 'new' | 'join'; clusterId: string; initialCluster: { name: string; peer: string }[] }
  /** etcd must not start. The node reports itself unhealthy, with the reason and what an operator can do. */
  | { kind: 'wait'; reason: string; next: string };

const wait = (reason: string, next: string): EtcdStart => ({ kind: 'wait', reason, next });

export const describeExclusion = ({ nodeId, address }: VoterExclusion): string =>
  `this cluster was recovered without this node and now runs on ${nodeId} (${address})`;

function rejoinInstructions({ address }: VoterExclusion): string {
  const { host } = hostAndPort(address);
  return `on ${host}, run: claudecluster token create --role voter; then on this host, with that token: claudecluster join ${host} --rejoin --token-file -`;
}

/** Decides from the state on disk whether and how etcd starts. Pure. */
export function planEtcdStart(facts: StartFacts): EtcdStart {
  const { nodeId, bootstrap, cluster, hasData, exclusion } = facts;
  if (facts.recovering) {
    return wait('a recovery was started on this host and has not finished', 'run claudecluster recover to resume it');
  }
  if (exclusion !== null) return wait(describeExclusion(exclusion), rejoinInstructions(exclusion));
  if (cluster === 'unreadable') {
    return wait(
      'data/cluster.json cannot be read',
      'restore data/cluster.json; do not delete it while etcd data exists',
    );
  }
  if (bootstrap === 'unreadable') return wait('data/bootstrap.json cannot be read', 'write data/bootstrap.json again');
  if (cluster !== null && bootstrap !== null && cluster.clusterId !== bootstrap.clusterId) {
    return wait(
      `this node belongs to cluster ${cluster.clusterId}, but data/bootstrap.json names ${bootstrap.clusterId}`,
      'remove the bootstrap.json that does not belong here',
    );
  }
  if (cluster?.member && cluster.member !== nodeId) {
    return wait(
      `the etcd data belongs to member ${cluster.member}, but the configured nodeId is ${nodeId}`,
      'restore the previous nodeId, or use an empty base directory for the new node',
    );
  }
  const clusterId = cluster?.clusterId ?? bootstrap?.clusterId;
  if (clusterId === undefined) {
    return hasData
      ? wait('etcd has data here, but no file says which cluster it belongs to', 'restore data/cluster.json')
      : wait(
          'this node does not belong to a cluster yet',
          'run `claudecluster bootstrap` or `claudecluster dev up` once',
        );
  }
  if (hasData) return { kind: 'existing', clusterId };
  if (cluster?.state === 'member') {
    // The member may have lost votes and acknowledged writes, so it must not return under the same identity.
    return wait(
      `the etcd data of ${nodeId} is gone, but it was a member of cluster ${clusterId}`,
      `restore data/etcd, or remove member ${nodeId} from the Raft group, add it again, remove data/cluster.json and write data/bootstrap.json with kind join`,
    );
  }
  return firstStart(facts, clusterId);
}

function firstStart({ nodeId, peer, bootstrap }: StartFacts, clusterId: string): EtcdStart {
  if (bootstrap === null || bootstrap === 'unreadable') {
    return wait(`${nodeId} was about to join cluster ${clusterId}, but bootstrap.json is missing`, 'write it again');
  }
  const own = bootstrap.initialCluster.find((one) => one.name === nodeId);
  if (!own) {
    const names = bootstrap.initialCluster.map((one) => one.name).join(', ');
    return wait(`data/bootstrap.json does not name ${nodeId} (it names ${names})`, 'correct nodeId or bootstrap.json');
  }
  if (own.peer !== peer) {
    return wait(
      `data/bootstrap.json has ${nodeId} at ${own.peer}, but the configuration has ${peer}`,
      'make etcd.peer and bootstrap.json agree',
    );
  }
  return { kind: bootstrap.kind, clusterId, initialCluster: bootstrap.initialCluster };
}
