/**
 * Changes the address of a node: a voter issues new certificates and updates the Raft group and the member record.
 * Repeating the request completes an interrupted change. The node restarts afterwards, so a voter takes the voter hold
 * (P1) and releases it when it is healthy again (cluster/self-maintenance.ts).
 */
import { hostAndPort, isLoopback } from '../../base/address.ts';
import { keys } from '../../base/store-keys.ts';
import type { ReadvertiseAnswer, ReadvertiseRequest } from '../../cluster/members/node-requests.ts';
import { peerAddressOf } from '../../cluster/members/peer-address.ts';
import { changeMember } from '../../cluster/members/registration.ts';
import { acquireRestartHold, readvertiseHold } from '../../cluster/voter-hold.ts';
import { ClusterError } from '../../errors.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { RaftAdmin, RaftMember } from '../../ports/raft.ts';
import { issueNodeCertificates } from '../certificates/issue.ts';
import type { ChangeMembersDeps } from './change-members.ts';

/**
 * @param nodeId the caller, as its certificate names it
 * Throws ClusterError 'update-running', 'refused', 'quorum-unsafe', 'not-found', 'unavailable'.
 */
export async function readvertise(
  deps: ChangeMembersDeps,
  nodeId: string,
  { address, etcd, nextEtcd, requests }: ReadvertiseRequest,
): Promise<ReadvertiseAnswer> {
  const { store, admin, membership, logger, data, certificateLifeMs: lifeMs } = deps;
  if ((await store.get(keys.update)) !== null) throw updateRunningError(nodeId);
  const [members, nodes] = await Promise.all([admin.members(), membership.getAllNodes()]);
  refuseLoopback(nodeId, address, nodes);
  // The record and the Raft group must agree: a name alone grants nothing.
  const votes = nodes.some((one) => one.nodeId === nodeId && one.role === 'voter');
  const member = votes ? members.find((one) => one.name === nodeId) : undefined;
  if (member !== undefined) await moveRaftMember(deps, nodeId, member, { peer: etcd?.peer, nextEtcd, members });
  // A worker never gets a certificate for etcd, even if it requests one (P9).
  const { node, ...forEtcd } = requests;
  const addresses = [address, ...(etcd === undefined ? [] : [etcd.client, etcd.peer])];
  const own = member === undefined ? { node } : { node, ...forEtcd };
  const certificates = await issueNodeCertificates(data, { nodeId, addresses, requests: own, lifeMs });
  if (!(await changeMember(store, nodeId, { address, ...(member === undefined ? {} : { peer: etcd?.peer }) }))) {
    throw new ClusterError('not-found', `${nodeId} is not a node of this cluster`, {
      next: 'join again: claudecluster join',
    });
  }
  logger.info({ moved: nodeId, address }, 'node address changed');
  const others = nodes.filter((one) => one.role === 'voter' && one.nodeId !== nodeId);
  return {
    certificates,
    voters: others.map((one) => one.address),
    voterIds: others.map((one) => one.nodeId),
    clients: members.filter((one) => one !== member).flatMap((one) => one.addresses.slice(0, 1)),
  };
}

const isLoopbackAddress = (address: string): boolean => isLoopback(hostAndPort(address).host);

function refuseLoopback(nodeId: string, address: string, nodes: NodeInfo[]): void {
  const other = nodes.find((one) => one.nodeId !== nodeId && !isLoopbackAddress(one.address));
  if (other === undefined || !isLoopbackAddress(address)) return;
  throw new ClusterError('refused', `${other.nodeId} could not reach ${nodeId} at ${address}`, {
    nodeId,
    seen: 'a loopback address',
    wanted: 'an address at which the other hosts reach this host',
  });
}

/**
 * Gives the only member of a Raft group the configured peer address. No other voter can do that for it when it moves,
 * and a new voter would dial the former address. Throws ClusterError 'unavailable'.
 */
export async function moveOnlyMember(admin: Pick<RaftAdmin, 'members' | 'updateMember'>, peer: string): Promise<void> {
  const [member, ...others] = await admin.members();
  if (member === undefined || others.length > 0 || peerAddressOf(member) === peer) return;
  await admin.updateMember(member.memberId, `https://${peer}`);
}

const updateRunningError = (nodeId: string): ClusterError =>
  new ClusterError('update-running', 'cannot change the address of a node while an update is running', {
    nodeId,
    next: 'wait for it, or abort it: claudecluster updates abort',
  });

async function moveRaftMember(
  deps: ChangeMembersDeps,
  nodeId: string,
  member: RaftMember,
  {
    peer,
    nextEtcd,
    members,
  }: { peer: string | undefined; nextEtcd: ReadvertiseRequest['nextEtcd']; members: RaftMember[] },
): Promise<void> {
  const { store, admin, raft, membership, clock } = deps;
  if (peer === undefined) throw new ClusterError('usage', 'a voter must provide its etcd addresses', { nodeId });
  if (member.kind === 'learner') {
    // A learner whose address was changed can never be promoted (etcd#21694).
    const next = 'wait until it is promoted, or run claudecluster leave on its host and join again';
    throw new ClusterError('refused', `${nodeId} is still a learner`, {
      nodeId,
      seen: 'a learner',
      wanted: 'a voter',
      next,
    });
  }
  // The only voter has no quorum to keep. One of two would leave the other without one if it did not return.
  const restart = { nextEtcd, acceptGap: members.length === 1 };
  const peers = await acquireRestartHold({ store, raft, membership, clock }, nodeId, readvertiseHold, restart);
  if (peerAddressOf(member) === peer) return;
  const nextLeader = peers.find((one) => one.nodeId !== nodeId && one.kind === 'voter' && one.healthy);
  const leads = peers.some((one) => one.nodeId === nodeId && one.isRaftLeader);
  if (leads && nextLeader !== undefined) await raft.moveRaftLeader(nextLeader.nodeId);
  await admin.updateMember(member.memberId, `https://${peer}`);
}
