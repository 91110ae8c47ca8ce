/**
 * Admits a host to the cluster. The token determines its role; the voter issues its certificates and registers its
 * name. A new voter starts as a learner, and the leader promotes it when it has caught up
 * (cluster/voters/learners.ts).
 */

import type { Audit } from '../../agent/audit/audit.ts';
import { issueCert } from '../../api/ca.ts';
import { readIssuingCas } from '../../api/trust.ts';
import { previousRelease, supportedVersions } from '../../base/previous-release.ts';
import { seal } from '../../base/sealed.ts';
import { keys } from '../../base/store-keys.ts';
import { refuseDuringCaRotation } from '../../cluster/members/ca-steps.ts';
import type { JoinAnswer, JoinPending, JoinRequest } from '../../cluster/members/node-requests.ts';
import { peerAddressOf } from '../../cluster/members/peer-address.ts';
import { isApproved, registerMember } from '../../cluster/members/registration.ts';
import { rootAt } from '../../cluster/members/revocations.ts';
import { checkJoinToken, redeemToken } from '../../cluster/members/tokens.ts';
import { joinAsLearner } from '../../cluster/voters/change.ts';
import { refuseEtcd } from '../../cluster/voters/etcd-versions.ts';
import { ClusterError } from '../../errors.ts';
import type { Membership, NodeInfo, NodeRole } from '../../ports/membership.ts';
import type { RaftAdmin } from '../../ports/raft.ts';
import { type IssuerDeps, issueNodeCertificates } from '../certificates/issue.ts';
import { issuedAfter, recordIssued } from '../certificates/revoke.ts';

/** What a voter needs for any change of the cluster's nodes. */
export interface MembersDeps extends IssuerDeps {
  admin: RaftAdmin;
  membership: Pick<Membership, 'getAllNodes'>;
  /** Lifetime of node certificates. */
  certificateLifeMs: number;
}

export interface AdmitDeps extends MembersDeps {
  /** The keys that releases must be signed with, or null if no signature is required. */
  trustedKeys(): object | null;
  /** A token is not enough: an operator has to approve the host as well. */
  needsApproval: boolean;
  audit: Pick<Audit, 'write' | 'note'>;
}

export const isOnline = ({ status }: NodeInfo): boolean => status !== 'offline' && status !== 'pending_approval';

/**
 * Lifetime of root's certificate on the host. It is not renewed automatically, and is revoked when the node is removed.
 */
const rootDays = 3_650;

/**
 * Throws ClusterError 'denied' (invalid token), 'refused' or 'unavailable'. A failed attempt does not use the token up.
 * @param peer the caller's address, for the audit log
 */
export async function admit(deps: AdmitDeps, request: JoinRequest, peer: string): Promise<JoinAnswer | JoinPending> {
  const { store, membership, audit, logger } = deps;
  const { nodeId, address, protocol } = request;
  const { role, leaseId } = await checkJoinToken(deps, request, nodeId);
  if (protocol.max < previousRelease.protocol) throw joinsWithOldRelease(nodeId);
  const nodes = await membership.getAllNodes();
  const known = nodes.find((one) => one.nodeId === nodeId);
  if (known !== undefined && isOnline(known)) throw nameTaken(nodeId, known.address);
  if (role === 'worker') await refuseVotersName(deps, nodeId, known?.role);
  const etcd = role === 'worker' ? null : await etcdOf(deps, request);
  await refuseDuringCaRotation(store);
  if (deps.needsApproval && !(await isApproved(store, request, { role, leaseId }))) return { pending: true };
  const joins = { ...joining(peer), what: `${nodeId} at ${address}, ${role}, token ${request.id}` };
  await audit.write({ ...joins, outcome: 'begun' });
  const nodeCertificates = await issueJoinCertificates(deps, request, role);
  const voters = activeVotersOf(nodes);
  const register = async (): Promise<void> => {
    await redeemToken(deps, request, nodeId);
    // The peer address tells the leader which node a learner belongs to if it never starts.
    const more = etcd && { peer: etcd.peer, promotion: undefined };
    // The host may have a new disk, on which its audit log starts again.
    await store.txn([], [{ remove: keys.audit(nodeId) }]);
    await registerMember(store, { nodeId, address, role, approved: true, protocol, release: null, ...more });
  };
  const trustedKeys = deps.trustedKeys();
  const answer = { ...nodeCertificates, ...voters, ...(trustedKeys !== null && { trustedKeys }) };
  if (etcd === null) await register();
  else Object.assign(answer, { group: await admitVoter(deps, { nodeId, peer: etcd.peer }, register) });
  audit.note({ ...joins, outcome: 'done' });
  logger.info({ joins: nodeId, role, address }, 'node admitted');
  return answer;
}

export function activeVotersOf(nodes: NodeInfo[]): Pick<JoinAnswer, 'voters' | 'voterIds'> {
  const active = nodes.filter((one) => one.role === 'voter' && one.status === 'active');
  return { voters: active.map((one) => one.address), voterIds: active.map((one) => one.nodeId) };
}

/** A host that joins has no certificate yet. */
export const joining = (peer: string) => ({ who: '', fingerprint: '', peer, method: 'join' });

/** With a voter's name, a worker would get that voter's rights and replace its record (P9). */
async function refuseVotersName({ admin }: AdmitDeps, nodeId: string, known?: NodeRole): Promise<void> {
  if (known !== 'voter' && !(await admin.members()).some(({ name }) => name === nodeId)) return;
  throw new ClusterError('refused', `${nodeId} is a voter of this cluster`, {
    nodeId,
    seen: 'a token for workers',
    wanted: 'an unused name: join with --node NAME',
    next: `if that voter is permanently gone, run claudecluster nodes remove ${nodeId} --dead, then join again`,
  });
}

const joinsWithOldRelease = (nodeId: string): ClusterError =>
  new ClusterError(
    'refused',
    `${nodeId} cannot join with a release of claudecluster before ${previousRelease.version}`,
    {
      nodeId,
      wanted: supportedVersions,
      next: "add the host with `claudecluster setup`; or install the cluster's package there, then join again",
    },
  );

const nameTaken = (nodeId: string, address: string): ClusterError =>
  new ClusterError('refused', `node ${nodeId} already exists`, {
    nodeId,
    seen: `it is running at ${address}`,
    wanted: 'an unused name',
    next: 'join under another name: --node NAME',
  });

export async function issueJoinCertificates(
  { data, store, clock, certificateLifeMs: lifeMs }: MembersDeps,
  { nodeId, address, etcd, requests }: JoinRequest,
  role: JoinAnswer['role'],
): Promise<Pick<JoinAnswer, 'role' | 'certificates' | 'issuing'>> {
  const cas = readIssuingCas(data);
  const addresses = [address, etcd?.client, etcd?.peer].flatMap((one) => (one === undefined ? [] : [one]));
  const own = role === 'worker' ? { node: requests.node } : requests;
  const now = await issuedAfter(store, clock, nodeId);
  const nodeCertificates = await issueNodeCertificates(data, { nodeId, addresses, requests: own, lifeMs, now });
  const operator = await issueCert(cas.nodes, {
    name: rootAt(nodeId),
    days: rootDays,
    // A leaked worker token must not grant the operator role (P9).
    role: role === 'worker' ? 'viewer' : 'operator',
    csr: requests.operator,
    now,
  });
  const certificates = { ...nodeCertificates, operator: operator.certPem };
  if (role === 'worker') {
    // This record allows its renewal (certificates/clients.ts).
    await recordIssued(store, clock, rootAt(nodeId), operator.certPem);
    return { role, certificates };
  }
  const keyPems = { nodes: cas.nodes.keyPem, etcd: cas.etcd.keyPem, peers: cas.peers.keyPem };
  return { role, certificates, issuing: seal(JSON.stringify(keyPems), nodeCertificates.node) };
}

/**
 * Checks the etcd of a new voter, and refuses one that could not start in this Raft group. Its learner would never
 * catch up, and would block updates meanwhile.
 */
export async function etcdOf(
  { admin }: MembersDeps,
  { nodeId, etcd }: JoinRequest,
): Promise<NonNullable<JoinRequest['etcd']>> {
  if (etcd === undefined) {
    throw new ClusterError('usage', 'a voter must provide its etcd addresses', {
      next: 'join with the same package as this cluster; a worker needs a token for workers',
    });
  }
  const { version } = etcd;
  if (version === undefined) return etcd;
  const started = (await admin.members()).filter(({ addresses }) => addresses.length > 0);
  const running = started.map(async ({ name, addresses }) => {
    const status = await admin.status(addresses[0] ?? '').catch(() => null);
    return { nodeId: name, version: status?.version };
  });
  const refused = refuseEtcd({ nodeId, version }, await Promise.all(running));
  if (refused === null) return etcd;
  throw new ClusterError('refused', `${nodeId} cannot become a voter with its etcd`, {
    ...{ nodeId, seen: `${nodeId} has ${refused.seen}`, wanted: refused.wanted },
    next: `${refused.next}; or join as a worker: claudecluster token create --role worker`,
  });
}

export async function admitVoter(
  deps: MembersDeps,
  { nodeId, peer }: { nodeId: string; peer: string },
  register: () => Promise<void>,
): Promise<JoinAnswer['group']> {
  const before = await joinAsLearner(deps, { nodeId, peer }, register);
  return {
    members: [...before.map((one) => ({ name: one.name, peer: peerAddressOf(one) })), { name: nodeId, peer }],
    clients: before.flatMap((one) => one.addresses.slice(0, 1)),
  };
}
