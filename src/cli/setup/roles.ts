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

export function assignRoles(survey: Survey): Roles {
  const { hosts, cluster, needs } = survey;
  const records = cluster?.nodes ?? [];
  const problems: Problem[] = [];
  const members: Member[] = [];
  // A node keeps its name if a new host has the same.
  for (const host of [...hosts.filter(({ node }) => node !== null), ...hosts.filter(({ node }) => node === null)]) {
    const nodeId = host.node?.nodeId ?? nodeIdOf(host.hostname);
    const record = records.find((one) => one.nodeId === nodeId);
    const problem =
      nameProblem(host, nodeId, members) ?? takenProblem(survey, host, record) ?? demotionProblem(host, nodeId);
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

const rename = 'give it another name: hostnamectl set-hostname NAME';

function nameProblem(host: HostFacts, nodeId: string, members: Member[]): Omit<Problem, 'host'> | null {
  const same = members.find((one) => one.nodeId === nodeId);
  if (!nodeIdPattern.test(nodeId))
    return { seen: `its hostname "${host.hostname}" is not a valid node name`, next: rename };
  if (same !== undefined) return { seen: `it has the same name as ${same.host.destination}: ${nodeId}`, next: rename };
  return null;
}

/**
 * A bare host must not join under the name of a node that has run. The cluster would keep that node's host key, and so give
 * it no secrets, and would take it for the host of that node's data.
 */
function takenProblem(survey: Survey, host: HostFacts, record: NodeView | undefined): Omit<Problem, 'host'> | null {
  if (host.node !== null || record === undefined) return null;
  const { nodeId, role, address, status } = record;
  const isHere = candidatesOf(host).includes(hostAndPort(address).host);
  const hasInterruptedJoin = status === 'offline' && isHere && record.release === null;
  if (hasInterruptedJoin) return null;

  // A node counts as alive for some seconds after its host has gone.
  const remove = clusterCommand(survey, `nodes remove ${nodeId}${isHere && status !== 'offline' ? ' --dead' : ''}`);
  const labels = Object.entries(survey.cluster?.labels[nodeId] ?? {}).map(([key, value]) => `${key}=${value}`);
  const relabel = clusterCommand(survey, `nodes label ${nodeId} ${labels.join(' ')}`);
  const steps = [remove, 'repeat this command', ...(labels.length > 0 ? [relabel] : [])].join(', then ');
  if (isHere)
    return { seen: `it was installed again, and the cluster still has its former ${role} ${nodeId}`, next: steps };
  return {
    seen: `the cluster already has a ${role} ${nodeId}, at ${address}`,
    next: `if this host replaces it: ${steps}. Otherwise ${rename}`,
  };
}

/** Another cluster may be the selected one, and have a node of the same name. */
function clusterCommand({ name, saved }: Survey, words: string): string {
  const isSaved = saved !== null && !saved.isRejected;
  return isSaved ? `run \`claudecluster ${words} --cluster ${name}\`` : `run \`claudecluster ${words}\` on a voter`;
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
