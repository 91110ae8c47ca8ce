/** Handles an operator's membership requests: join tokens, certificates, CA rotation and the removal of nodes. */

import { issueCert } from '../../api/ca.ts';
import { fingerprint, readIssuingCas, readTrust } from '../../api/trust.ts';
import { keys } from '../../base/store-keys.ts';
import { refuseDuringCaRotation } from '../../cluster/members/ca-steps.ts';
import type { MemberAnswer, MemberRequest } from '../../cluster/members/client-requests.ts';
import { refuseWithServices, runningServices } from '../../cluster/members/instances.ts';
import { memberOf } from '../../cluster/members/peer-address.ts';
import { type Revocation, rootAt } from '../../cluster/members/revocations.ts';
import { createToken, listTokens, revokeToken, tokenText } from '../../cluster/members/tokens.ts';
import { forgetNode, removeVoter } from '../../cluster/voters/change.ts';
import { ClusterError } from '../../errors.ts';
import type { Raft } from '../../ports/raft.ts';
import { advanceCaRotation, trustedByClients } from '../certificates/ca-rotation.ts';
import { etcdSerialsOf } from '../certificates/etcd-revoked.ts';
import { forgetIssued, listPeople, recordIssued, revoke } from '../certificates/revoke.ts';
import { isOnline, type MembersDeps } from './admit.ts';

export interface ChangeMembersDeps extends MembersDeps {
  raft: Pick<Raft, 'getPeers' | 'moveRaftLeader'>;
  /** Address of the join listener. Default: none. */
  join?: string | undefined;
}

/** Throws ClusterError 'config', 'refused', 'quorum-unsafe', 'not-found', 'unavailable'. */
export async function changeMembers(
  deps: ChangeMembersDeps,
  request: MemberRequest,
  by: string,
): Promise<MemberAnswer> {
  if (request.do === 'remove') {
    const { node } = request;
    // An offline node reports no services, so it can always be removed. A revocation never waits for services.
    const nodes = (await deps.membership.getAllNodes()).filter((one) => one.status !== 'pending_approval');
    const others = nodes.map((one) => one.nodeId).filter((one) => one !== node);
    const instances = nodes.find((one) => one.nodeId === node)?.services;
    const running = runningServices(instances);
    const adopted = running.filter((name) => instances?.[name]?.adopted !== undefined);
    refuseWithServices(node, running, others, adopted);
    const removed = await removeNode(deps, request, by);
    await revokeNode(deps, { who: node, why: 'removed from the cluster', leaves: leavesItself(node, by) }, by);
    return { removed };
  }
  if (request.do === 'revoke') return revokeFor(deps, request, by);
  if (request.do === 'change-cas') {
    const { id, step } = await advanceCaRotation(deps, request, by);
    return { cas: { id, step } };
  }
  if (request.do === 'certify') {
    const { nodes } = readIssuingCas(deps.data);
    const { certPem } = await issueCert(nodes, request);
    const { renews } = request;
    await recordIssued(deps.store, deps.clock, request.name, certPem, renews === undefined ? {} : { renews });
    deps.logger.info({ name: request.name, role: request.role, by }, 'a certificate was issued');
    return { certificate: certPem, ca: await trustedByClients(deps.store, nodes) };
  }
  if (request.do === 'list-tokens') return { tokens: await listTokens(deps) };
  if (request.do === 'list-people') return { known: await listPeople(deps.store) };
  if (request.do === 'revoke-token') {
    await revokeToken(deps.store, request.id, by);
    deps.logger.info({ token: request.id, by }, 'a token was revoked');
    return {};
  }
  if (deps.join === undefined) {
    const next = 'add `join: HOST:PORT` to the configuration of the voters and restart them';
    throw new ClusterError('refused', 'cannot create a token: no voter accepts join requests', { next });
  }
  await refuseDuringCaRotation(deps.store);
  const { role, node, uses, ttlMs } = request;
  const root = fingerprint(readTrust(deps.data).root);
  const made = await createToken(deps, { role, node, uses, ttlMs, by });
  deps.logger.info({ token: made.id, role, node, by }, 'a token was created');
  return { token: tokenText(root, made) };
}

/** Removes a node before revoking it, because a voter with a revoked certificate must not count towards the quorum. */
async function revokeFor(
  deps: ChangeMembersDeps,
  { who: asked, why }: { who: string; why: string },
  by: string,
): Promise<MemberAnswer> {
  const { store, logger } = deps;
  const [, kind = '', who = asked] = /^(node|person)\/(.+)$/.exec(asked) ?? [];
  const isMember = (await store.get(keys.member(who))) !== null;
  if (kind === '' && isMember && (await listPeople(store)).includes(who)) throw ambiguous(who);
  if (kind === 'node' || (kind === '' && isMember)) {
    const removed = isMember ? { removed: await removeNode(deps, { node: who, dead: true }, by) } : {};
    return { ...removed, revoked: await revokeNode(deps, { who, why }, by), noted: 0, unambiguous: true };
  }
  const { revocation, noted } = await revoke(deps, { who, isName: kind === 'person', why, by });
  logger.warn({ revocation, by }, 'certificates were revoked');
  // The name may belong to a node that was removed earlier.
  if (kind === '' && revocation.name === who && !who.includes('@')) await revokeNode(deps, { who, why }, by);
  return { revoked: revocation, noted, unambiguous: true, ...(noted === 0 && { known: await listPeople(store) }) };
}

const ambiguous = (name: string): ClusterError =>
  new ClusterError('usage', `a node and a person are both called ${name}; nothing was revoked`, {
    seen: `node/${name} and person/${name}`,
    wanted: 'one of them',
    next: `run claudecluster certs revoke person/${name}, or use node/${name} to remove the node from the cluster`,
  });

/**
 * True if the node asks with its own certificate, as in `claudecluster leave` on a worker. On a voter, root asks as an
 * operator.
 */
const leavesItself = (node: string, by: string): boolean => by === `node/${node}`;

/** Revokes all certificates of the host: the node's, those for etcd, and root's. */
async function revokeNode(
  deps: ChangeMembersDeps,
  { who, why, leaves = false }: { who: string; why: string; leaves?: boolean },
  by: string,
): Promise<Revocation> {
  const { store, certificateLifeMs: nodeLifeMs, logger } = deps;
  const { revocation } = await revoke(deps, { who, why, by, nodeLifeMs, etcd: await etcdSerialsOf(store, who) });
  // A leaving worker deletes root's certificate, which is read-only. A revocation would stay for ten years, and workers
  // may come and go daily.
  if (!leaves) await revoke(deps, { who: rootAt(who), why, by });
  await forgetIssued(store, rootAt(who));
  logger.warn({ revocation, by }, 'the certificates of a node were revoked');
  return revocation;
}

/** Removes a node permanently (cluster/voters/change.ts). After a crash, the leader or a repeated call completes it. */
async function removeNode(
  deps: ChangeMembersDeps,
  { node: nodeId, dead }: { node: string; dead: boolean },
  by: string,
): Promise<'voter' | 'worker'> {
  const { store, admin, membership, logger } = deps;
  const member = await memberOf(store, await admin.members(), nodeId);
  const known = (await membership.getAllNodes()).find((one) => one.nodeId === nodeId);
  if (member === undefined && known === undefined) {
    throw new ClusterError('not-found', `there is no node ${nodeId}`, {
      next: 'run `claudecluster status` to list the nodes',
    });
  }
  if (!dead && known !== undefined && isOnline(known)) {
    throw new ClusterError('refused', `${nodeId} is alive`, {
      nodeId,
      seen: known.status,
      wanted: 'an offline node',
      next: `run claudecluster leave on its host, or force the removal: claudecluster nodes remove ${nodeId} --dead`,
    });
  }
  // The leader may have started to update it meanwhile. For voters, cluster/voters/change.ts checks this.
  if (member === undefined && leavesItself(nodeId, by) && (await store.get(keys.update)) !== null) {
    const next = 'wait for it (claudecluster updates watch), or: claudecluster updates abort';
    throw new ClusterError('update-running', `an update is running, and ${nodeId} may be part of it`, { nodeId, next });
  }
  if (member === undefined) await forgetNode(store, nodeId);
  else await removeVoter(deps, nodeId);
  logger.warn({ removed: nodeId, by }, 'node removed from the cluster');
  // After a recovery a former voter has no etcd member, but its replacement must still become a voter.
  return member === undefined ? (known?.role ?? 'worker') : 'voter';
}
