/**
 * Judges the members of a service with `quorum` by their reports: who counts, and who may stop (design/rollouts.md).
 * Pure.
 */

import type { NodeInfo } from '../../ports/membership.ts';
import type { Placement } from '../../ports/services.ts';
import { countWithout, quorumOf, turns, type Vote } from '../../rollout/quorum.ts';
import type { InstanceReport } from '../../services/messages.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { reportedWeb } from '../model/processes.ts';

/** A member that fails for less than this may only be in an election, ms. */
const electionMs = 30_000;
/** The slowest health check confirms a failure after this long: two runs of `exec` that time out, ms. */
const confirmMs = 50_000;

export interface Member extends Vote {
  /**
   * - 'up': it is healthy and caught up.
   * - 'down': it is certain that it contributes nothing, so its stop needs no permission.
   * - 'failing': it looks like that, but not yet for longer than an election takes.
   * - 'behind': it answers, but is not both healthy and caught up.
   * - 'unknown': its host or its `status` command does not answer.
   */
  state: 'up' | 'down' | 'failing' | 'behind' | 'unknown';
  leads: boolean;
  /** Its own check objects to its stop. */
  objects: boolean;
  /** It cannot count again before it has been changed. */
  goesEarly: boolean;
  /** Absent if its host gave no report. */
  caughtUpForMs?: number;
  /** Its `status` has only just stopped answering, so its health check may be about to fail too. */
  mayBeFailing?: boolean;
}

/** Returns the members by name. A named host counts even if it is no node of the cluster. */
export function membersOf(hosts: Placement, nodes: NodeInfo[]): string[] {
  const placed = nodes.filter((node) => matchesPlacement(hosts, node)).map(({ nodeId }) => nodeId);
  return [...new Set([...hosts.names, ...placed])].sort();
}

/** The deployment that asks. */
interface Asker {
  service: string;
  id: string;
}

/** @param reportOf returns a report whose `member` is a fresh answer, or why the host gave no report */
export function judgeMembers(
  asker: Asker,
  names: string[],
  reportOf: (nodeId: string) => InstanceReport | string,
): Member[] {
  const reports = names.map((nodeId) => [nodeId, reportOf(nodeId)] as const);
  const hasQuorum = reports.some(([, report]) => typeof report !== 'string' && report.member?.status?.caughtUp);
  return reports.map(([nodeId, report]): Member => {
    if (typeof report === 'string')
      return { nodeId, state: 'unknown', problem: report, leads: false, objects: false, goesEarly: false };
    const [state, problem] = stateOf(report, hasQuorum);
    const { leader = false, mayStop } = report.member?.status ?? {};
    const leaving = report.rebooting ? 'its host is about to reboot' : null;
    // The guard may roll such a member back at any moment, and an ended deployment may have just told it to stop.
    const isChanging = (report.trial !== null || report.heldBy?.service === asker.service) && !isOwn(asker, report);
    return {
      nodeId,
      state,
      problem: problem ?? (isChanging ? 'an earlier deployment has not finished there' : leaving),
      leads: leader,
      objects: mayStop === false,
      caughtUpForMs: report.member?.caughtUpForMs ?? 0,
      mayBeFailing: state === 'unknown' && (report.member?.behindForMs ?? 0) < confirmMs,
      goesEarly: isChanging || reportedWeb(report) === 'unhealthy',
    };
  });
}

const isOwn = ({ id }: Asker, { trial, heldBy }: InstanceReport): boolean => (trial ?? heldBy)?.updateId === id;

/** @param hasQuorum whether any member says that it is part of a working quorum */
function stateOf(report: InstanceReport, hasQuorum: boolean): [Member['state'], string | null] {
  const web = reportedWeb(report);
  if (web === 'absent' || web === 'stopped') return ['down', web === 'absent' ? 'not installed' : 'stopped'];
  const { status = null, problem = '', behindForMs = 0, neverCaughtUp = false } = report.member ?? {};
  const failed = neverCaughtUp || behindForMs >= electionMs ? 'down' : 'failing';
  const takesPart = status !== null && (status.caughtUp || status.leader);
  if (web !== 'healthy') return [takesPart ? 'behind' : failed, web];
  if (status === null) return ['unknown', `its status command gave no answer${problem && ` (${problem})`}`];
  if (status.caughtUp) return ['up', null];
  // While the service works, a member that is behind may still vote.
  return [hasQuorum || takesPart ? 'behind' : failed, 'not caught up'];
}

export const findMember = (members: Member[], nodeId: string): Member | undefined =>
  members.find((one) => one.nodeId === nodeId);

/** Whether so many members are in these states that the rest cannot have a quorum. */
export function preventQuorum(members: Member[], states: Member['state'][]): boolean {
  return members.filter(({ state }) => !states.includes(state)).length < quorumOf(members.length);
}

/** Returns the members that change together, because it is certain that there is no quorum. */
export function membersInOutage(members: Member[], acceptDowntime: boolean): Member[] {
  const states: Member['state'][] = acceptDowntime ? ['down', 'failing'] : ['down'];
  return preventQuorum(members, states) ? members.filter(({ state }) => states.includes(state)) : [];
}

/** Whether the quorum does not depend on this member. A single member has no others that could lack one. */
export const othersHaveQuorum = (members: Member[], nodeId: string): boolean =>
  members.length === 1 || countWithout(members, nodeId).safe;

/** Returns why the host must not stop now, or null if it may (P1). It need not be a member. */
export function objectionTo(members: Member[], nodeId: string): string | null {
  const member = findMember(members, nodeId);
  if (member?.state === 'down' || members.length === 1) return null;
  const { safe, others, quorum, missing } = countWithout(members, nodeId);
  const why = missing.length > 0 ? ` (${missing.join('; ')})` : '';
  if (!safe) return `without ${nodeId}, ${others} of ${members.length} members are up, and ${quorum} are needed${why}`;
  if (member?.state === 'unknown') return `${nodeId}: ${member.problem}`;
  return member?.objects && member.state !== 'failing' ? `${nodeId}: its status command says mayStop: false` : null;
}

/** Returns the member's place in the order of changes. A leader keeps its place through a short gap in its checks. */
export function turnOf(member: Member | undefined): number {
  if (member === undefined) return turns.other;
  if (member.state === 'down') return turns.down;
  if (member.leads && !member.goesEarly) return turns.leader;
  return member.problem === null ? turns.follower : turns.behind;
}
