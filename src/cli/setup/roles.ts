/** Decides the name and the role of each host. Pure. */
import { hostAndPort, isLoopback, nodeIdPattern } from '../../base/address.ts';
import { refuseEtcd } from '../../cluster/voters/etcd-versions.ts';
import type { NodeRole } from '../../ports/membership.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { nodeIdOf } from '../host/host-check.ts';
import { candidatesOf, type Peer } from './addresses.ts';
import type { HostFacts } from './host-facts.ts';
import { retirementFile } from './retirement-mark.ts';
import type { Need, NodeView, Problem, Survey } from './survey.ts';

export interface Member {
  host: HostFacts;
  nodeId: string;
  /** The role that it will have. */
  role: NodeRole;
  change: 'init' | 'join' | 'promote' | 'none';
  /** The cluster's record. A host that joins has one if an earlier attempt was interrupted. */
  record: NodeView | undefined;
}

export interface Roles {
  /** A voter that works, or the one that creates the cluster, comes first. */
  members: Member[];
  problems: Problem[];
  notes: string[];
}

const votersFor = (nodes: number): number => (nodes >= 3 ? 3 : 1);

/** Before etcd is installed, the system tells which minor version apt will bring. */
const etcdOf = ({ etcdVersion, system }: HostFacts): string =>
  etcdVersion ?? (['12', '24.04'].includes(system.version) ? '3.4.0' : '3.5.16');

export function assignRoles({ hosts, cluster, needs }: Survey): Roles {
  const records = cluster?.nodes ?? [];
  const problems: Problem[] = [];
  const members: Member[] = [];
  // A node keeps its name if a new host has the same.
  for (const host of [...hosts.filter(({ node }) => node !== null), ...hosts.filter(({ node }) => node === null)]) {
    const nodeId = host.node?.nodeId ?? nodeIdOf(host.hostname);
    const record = records.find((one) => one.nodeId === nodeId);
    const problem = nameProblem(host, nodeId, record, members) ?? demotionProblem(host, nodeId);
    if (problem !== null) problems.push({ host: host.destination, ...problem });
    else if (host.node === null || record === undefined)
      members.push({ host, nodeId, record, role: record?.role ?? 'worker', change: 'join' });
    else if (host.node.role === record.role && !host.node.isPromoting)
      members.push({ host, nodeId, record, role: record.role, change: 'none' });
    else members.push({ host, nodeId, record, role: 'voter', change: 'promote' });
  }
  const others = records.filter((record) => !members.some((one) => one.record === record));
  const voters = members.filter(({ role }) => role === 'voter');
  const retiring = members.filter(({ host, record }) => record !== undefined && host.retirement !== null);
  const missing =
    votersFor(members.length + others.length - retiring.length) -
    voters.length -
    others.filter(({ role }) => role === 'voter').length;
  const running = voters.map(({ nodeId, host }) => ({ nodeId, version: etcdOf(host) }));
  const losesService = ({ nodeId, change }: Member): boolean => {
    const runs = (need: Need, role: NodeRole): boolean =>
      matchesPlacement(need.hosts, { nodeId, role, labels: cluster?.labels[nodeId] });
    return change === 'none' && needs.some((need) => runs(need, 'worker') && !runs(need, 'voter'));
  };
  const able = members
    .filter((one) => !losesService(one) && !retiring.includes(one))
    .filter(
      ({ role, nodeId, host }) => role === 'worker' && refuseEtcd({ nodeId, version: etcdOf(host) }, running) === null,
    );
  // etcd admits no member with an older minor version than the cluster's, now or later.
  const minorOf = ({ host }: Member): number => Number(etcdOf(host).split('.')[1]);
  if (cluster === null) able.sort((one, other) => minorOf(one) - minorOf(other));
  // Two voters tolerate no more failures than one.
  const chosen = missing > 0 && able.length >= missing ? able.slice(0, missing) : [];
  for (const member of chosen)
    Object.assign(member, { role: 'voter', change: member.change === 'none' ? 'promote' : 'join' });

  const first =
    cluster === null
      ? chosen[0]
      : voters.find(({ change, record }) => change === 'none' && record?.status === 'active');
  if (cluster === null && first !== undefined) first.change = 'init';
  if (cluster !== null && first === undefined) {
    const seen = 'none of these hosts is an active voter of the cluster';
    problems.push({ host: null, seen, next: 'name one of its voters too' });
  }
  const note = `The cluster has fewer than three voters. A new one needs a host that setup reaches, with an etcd at least as new as theirs, and without a service for workers only.`;
  return {
    members: [...members.filter((one) => one === first), ...members.filter((one) => one !== first)],
    problems,
    notes: [...(cluster !== null && missing > chosen.length ? [note] : []), ...retiring.map(retiringNote)],
  };
}

const retiringNote = ({ nodeId }: Member): string =>
  `${nodeId} is being retired, and gets no new vote. \`claudecluster nodes retire ${nodeId}\` continues; to keep the node, delete ${retirementFile} there.`;

/** Its role differs from its record as after an interrupted promotion, and setup must not complete that one. */
function demotionProblem({ node, retirement }: HostFacts, nodeId: string): Omit<Problem, 'host'> | null {
  if (!node?.isDemoting) return null;
  const next = retirement === null ? 'run there: claudecluster node demote' : `claudecluster nodes retire ${nodeId}`;
  return { seen: `the demotion of ${nodeId} to a worker was interrupted`, next };
}

function nameProblem(
  host: HostFacts,
  nodeId: string,
  record: NodeView | undefined,
  members: Member[],
): Omit<Problem, 'host'> | null {
  const next = 'give it another name: hostnamectl set-hostname NAME';
  const same = members.find((one) => one.nodeId === nodeId);
  if (!nodeIdPattern.test(nodeId)) return { seen: `its hostname "${host.hostname}" is not a valid node name`, next };
  if (same !== undefined) return { seen: `it has the same name as ${same.host.destination}: ${nodeId}`, next };
  if (host.node !== null || record === undefined) return null;
  const isHere = candidatesOf(host).includes(hostAndPort(record.address).host);
  // Either its join was interrupted before it started, or it is a worker that was installed again.
  if (record.status === 'offline' && isHere && (record.role === 'worker' || record.release === null)) return null;
  return {
    seen: `the cluster already has a ${record.role} ${nodeId}, at ${record.address}`,
    next: `if this host replaces it: claudecluster nodes remove ${nodeId}; otherwise ${next}`,
  };
}

/** The only host of a cluster listens on loopback, and gets an address when it gets company. */
export function peersOf(members: Member[]): Peer[] {
  return members.map(({ nodeId, role, change, host, record }) => {
    const now = change === 'join' || record === undefined ? null : hostAndPort(record.address).host;
    if (members.length === 1 && change !== 'join')
      return { nodeId, role, candidates: [now ?? '127.0.0.1'], changes: false };
    if (now !== null && !isLoopback(now)) return { nodeId, role, candidates: [now], changes: change !== 'none' };
    return { nodeId, role, candidates: candidatesOf(host), changes: true };
  });
}
