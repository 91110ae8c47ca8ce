/** An external etcd (`etcd.endpoints`). Its members are never nodes, and the cluster does not change its Raft group. */
import { asClusterError, ClusterError } from '../../errors.ts';
import type { RaftAdmin, RaftMember } from '../../ports/raft.ts';

/** A nodeId cannot contain `@`, so these names never match a node. */
const externalName = (name: string): string => `${name}@etcd`;

/**
 * Some versions, such as 3.5.28 to 3.5.31, show the member list and status only to etcd's root user. An endpoint that
 * denies the request has responded, so it counts as a healthy member. The cluster's own writes show whether the store
 * works.
 * @param endpoints the configured endpoints, as host:port
 */
export function externalEtcdAdmin(admin: RaftAdmin, endpoints: readonly string[]): RaftAdmin {
  const refuse = async (): Promise<never> => {
    throw externalEtcdRefusal(
      'it cannot change the members or the Raft leader',
      'change them with etcdctl on the external etcd',
    );
  };
  const members = (): Promise<RaftMember[]> =>
    unlessDenied(admin.members(), () =>
      endpoints.map((address) => ({ memberId: address, name: '', kind: 'voter', addresses: [address], peerUrls: [] })),
    );
  return {
    ...admin,
    members: async () => (await members()).map((one) => ({ ...one, name: externalName(one.name || one.memberId) })),
    status: (address, timeoutMs) =>
      unlessDenied(admin.status(address, timeoutMs), async () => {
        const memberId = (await members()).find((one) => one.addresses.includes(address))?.memberId ?? address;
        // The Raft leader is unknown and does not matter here, so the first member that responds counts as it.
        const unknown = { version: '', term: 0, index: 0, appliedIndex: 0, dbSizeBytes: 0 };
        return { ...unknown, memberId, leaderMemberId: memberId, errors: [] };
      }),
    moveLeader: refuse,
    addLearner: refuse,
    promote: refuse,
    removeMember: refuse,
    updateMember: refuse,
  };
}

const unlessDenied = <T>(asked: Promise<T>, otherwise: () => T | Promise<T>): Promise<T> =>
  asked.catch((thrown: unknown) => {
    if (asClusterError(thrown).code !== 'denied') throw thrown;
    return otherwise();
  });

/** Returns the error for an operation that the cluster does not perform on an external etcd. */
export const externalEtcdRefusal = (what: string, next: string): ClusterError =>
  new ClusterError('refused', `this cluster uses an external etcd: ${what}`, {
    seen: 'etcd.endpoints in the configuration',
    next,
  });
