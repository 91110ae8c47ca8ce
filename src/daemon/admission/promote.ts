/**
 * Admits a worker as a voter, under the same rules as a host that joins (admit.ts). The worker's certificate proves
 * which node asks, and only a token for voters allows it (P9).
 */
import { readTrust } from '../../api/trust.ts';
import { refuseDuringCaRotation } from '../../cluster/members/ca-steps.ts';
import type { JoinAnswer, JoinPending, PromoteRequest } from '../../cluster/members/node-requests.ts';
import { changeMember } from '../../cluster/members/registration.ts';
import { checkJoinToken, redeemToken } from '../../cluster/members/tokens.ts';
import { readMember } from '../../cluster/voters/promotion.ts';
import { ClusterError } from '../../errors.ts';
import { type AdmitDeps, activeVotersOf, admitVoter, etcdOf, issueJoinCertificates } from './admit.ts';

export type PromoteDeps = Omit<AdmitDeps, 'trustedKeys' | 'audit'>;

/**
 * A refused attempt does not use the token up.
 * @param nodeId the caller, as its certificate names it
 * @throws ClusterError 'denied', 'refused', 'update-running', 'quorum-unsafe' or 'unavailable'
 */
export async function promote(
  deps: PromoteDeps,
  nodeId: string,
  asked: PromoteRequest,
): Promise<JoinAnswer | JoinPending> {
  const { store, admin, membership, logger, data } = deps;
  if ((await checkJoinToken(deps, asked, nodeId)).role !== 'voter') {
    throw new ClusterError('denied', `this token is for workers, and cannot make ${nodeId} a voter`, {
      nodeId,
      next: 'on a voter, run: claudecluster token create --role voter',
    });
  }
  const record = await readMember(store, nodeId);
  const hasVote = (await admin.members()).some(({ name, kind }) => name === nodeId && kind === 'voter');
  if (record?.role !== 'worker' || hasVote) {
    const next = 'see `claudecluster status`';
    throw new ClusterError('refused', `${nodeId} is not a worker of this cluster`, { nodeId, next });
  }
  const request = { ...asked, nodeId, address: record.address, protocol: record.protocol };
  const { peer } = await etcdOf(deps, request);
  await refuseDuringCaRotation(store);
  // An approval covers one token. The node's own approval stays, because it goes on working as a worker.
  const approved = record.promotion?.token === asked.id && record.promotion.approved;
  const promotion = { token: asked.id, approved };
  if (deps.needsApproval && !approved) {
    if (record.promotion?.token !== asked.id) await changeMember(store, nodeId, { promotion });
    return { pending: true };
  }
  const certificates = await issueJoinCertificates(deps, request, 'voter');
  const voters = activeVotersOf(await membership.getAllNodes());
  const group = await admitVoter(deps, { nodeId, peer }, async () => {
    await redeemToken(deps, asked, nodeId);
    await changeMember(store, nodeId, { peer, promotion });
  });
  logger.info({ promotes: nodeId, token: asked.id }, 'worker admitted as a learner');
  return { ...certificates, ...voters, group, trust: readTrust(data) };
}
