/**
 * Changes the address of a node: a voter issues new certificates and updates the Raft group and the member record.
 * Repeating the request completes an interrupted change. The node restarts afterwards, so a voter takes the voter hold
 * (P1) and releases it when it is healthy again (cluster/self-maintenance.ts).
 */
import { keys } from '../../base/store-keys.ts';
import type { ReadvertiseAnswer, ReadvertiseRequest } from '../../cluster/members/node-requests.ts';
import { peerAddressOf } from '../../cluster/members/peer-address.ts';
import { changeMember } from '../../cluster/members/registration.ts';
import { acquireRestartHold, readvertiseHold } from '../../cluster/voter-hold.ts';
import { ClusterError } from '../../errors.ts';
import type { RaftMember } from '../../ports/raft.ts';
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
  // The record and the Raft group must agree: a name alone grants nothing.
  const votes = nodes.some((one) => one.nodeId === nodeId && one.role === 'voter');
  const member = votes ? members.find((one) => one.name === nodeId) : undefined;
  if (member !== undefined) await moveRaftMember(deps, nodeId, member, etcd?.peer, nextEtcd);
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

const updateRunningError = (nodeId: string): ClusterError =>
  new ClusterError('update-running', 'cannot change the address of a node while an update is running', {
    nodeId,
    next: 'wait for it, or abort it: claudecluster updates abort',
  });

async function moveRaftMember(
  deps: ChangeMembersDeps,
  nodeId: string,
  member: RaftMember,
  peer: string | undefined,
  nextEtcd: ReadvertiseRequest['nextEtcd'],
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
  const peers = await acquireRestartHold({ store, raft, membership, clock }, nodeId, readvertiseHold, { nextEtcd });
  if (peerAddressOf(member) === peer) return;
  const nextLeader = peers.find((one) => one.nodeId !== nodeId && one.kind === 'voter' && one.healthy);
  const leads = peers.some((one) => one.nodeId === nodeId && one.isRaftLeader);
  if (leads && nextLeader !== undefined) await raft.moveRaftLeader(nextLeader.nodeId);
  await admin.updateMember(member.memberId, `https://${peer}`);
}
