/** May etcd start here, and as what: decided from what is on the disk. Pure. */
import { hostAndPort } from '../base/address.ts';
import type { Bootstrap, ClusterFile } from './bootstrap-files.ts';
import type { StoodDown } from './founding.ts';

/** The state on disk. 'unreadable' means that a file exists but is invalid. */
export interface StartFacts {
  nodeId: string;
  /** The configured peer address (host:port) of this node's etcd member. */
  peer: string;
  bootstrap: Bootstrap | 'unreadable' | null;
  cluster: ClusterFile | 'unreadable' | null;
  /** The member has a write-ahead log. etcd creates one before it contacts any peer. */
  hasData: boolean;
  /** The cluster was recovered without this node. */
  stoodDown: StoodDown | null;
  /** `claudecluster recover` was started on this host and has not finished. */
  recovering: boolean;
}

export type EtcdStart =
  | { kind: 'existing'; clusterId: string }
  | { kind: 'new' | 'join'; clusterId: string; initialCluster: { name: string; peer: string }[] }
  /** Do not start etcd: unhealthy, with the reason and what an operator can do. */
  | { kind: 'wait'; reason: string; next: string };

export const wait = (reason: string, next: string): EtcdStart => ({ kind: 'wait', reason, next });

export const goesOnElsewhere = ({ nodeId, address }: StoodDown): string =>
  `this cluster was recovered without this node and now runs on ${nodeId} (${address})`;

export function howToFollow({ address }: StoodDown): string {
  const { host } = hostAndPort(address);
  return `on ${host}, run: claudecluster token create --role voter; then on this host, with that token: claudecluster join ${host} --rejoin --token-file -`;
}

/** Decides from what is on the disk. Pure. */
export function planEtcdStart(facts: StartFacts): EtcdStart {
  const { nodeId, bootstrap, cluster, hasData, stoodDown } = facts;
  if (facts.recovering) {
    return wait('a recovery was started on this host and has not finished', 'run claudecluster recover to resume it');
  }
  if (stoodDown !== null) return wait(goesOnElsewhere(stoodDown), howToFollow(stoodDown));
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
