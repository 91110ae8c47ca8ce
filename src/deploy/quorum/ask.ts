/** Asks the members of a service with `quorum` for fresh answers, and only when a decision depends on them. */

import { shorten } from '../../base/shorten.ts';
import { asClusterError } from '../../errors.ts';
import { busyNodes, findNode } from '../../rollout/observation.ts';
import { awaited, planStep } from '../../rollout/plan.ts';
import type { InstanceReport, MemberReport } from '../../services/messages.ts';
import { quorumLimitsMs } from '../../services/service-host.ts';
import type { DeployInput } from '../1-gather/input.ts';
import { type DeploymentsDeps, isOnline, pollReports, reportTimeoutMs } from '../hosts.ts';
import { reportedWeb } from '../model/processes.ts';
import type { DeploymentRecord, DeploymentStrategy, ServiceObservation } from '../model/record.ts';
import { asksMembers } from './gate.ts';
import { judgeMembers, type Member } from './members.ts';
import { canAnswer, quorumOfInput } from './preflight.ts';
import { onlyHoldsGroup } from './together.ts';

/** `status` has 5 s, and may have to wait for a run that began before the request, ms. */
const statusTimeoutMs = 12_000;
/** An answer that has waited longer than this for a slower member is out of date, ms. */
const freshMs = 1_000;
/** Answers of this age still suffice for a hold, which stops nothing, ms. */
const reuseMs = 10_000;

type Node = { nodeId: string; address: string };

/**
 * Returns the report of each node with a fresh `member`, or why it gave none, by nodeId. Never rejects.
 * @param release has the commands for hosts whose own release has none
 */
export async function askMembers(
  { agents, clock }: DeploymentsDeps,
  service: string,
  nodes: Node[],
  release: string,
): Promise<Map<string, InstanceReport | string>> {
  const answers = new Map<string, InstanceReport | string>();
  const ask = async (node: Node): Promise<number> => {
    const report = () => agents(node).call(service, 'report', {}, { timeoutMs: reportTimeoutMs });
    try {
      // A silent host fails the short call, and so does not cost the time of the long one.
      const asking = agents(node)
        .call(service, 'member', { release }, { timeoutMs: statusTimeoutMs })
        .catch(unanswered);
      const before = await report();
      const member = hasHung(before) ?? (await asking);
      answers.set(node.nodeId, { ...(await report()), member });
    } catch (thrown) {
      answers.set(node.nodeId, `its daemon does not respond (${asClusterError(thrown).message})`);
    }
    return clock.nowMs();
  };
  const answeredAtMs = await Promise.all(nodes.map(ask));
  await Promise.all(nodes.filter((_, at) => clock.nowMs() - (answeredAtMs[at] ?? 0) > freshMs).map(ask));
  return answers;
}

/**
 * Returns the last result of a member that fails its health check and has given no status for a while. Waiting for it
 * before every step would let the holds of an outage expire faster than they are taken.
 */
function hasHung(report: InstanceReport): MemberReport | null {
  const { member } = report;
  const isMute = member?.status === null && member.behindForMs >= quorumLimitsMs.status;
  return isMute && reportedWeb(report) === 'unhealthy' ? member : null;
}

function unanswered(thrown: unknown): MemberReport {
  return { status: null, problem: shorten(asClusterError(thrown).message, 300), caughtUpForMs: 0, behindForMs: 0 };
}

/** Adds the reports of all members to the input of a plan, with fresh answers of those that can run `status`. */
export async function withFreshMembers(deps: DeploymentsDeps, input: DeployInput): Promise<DeployInput> {
  const quorum = quorumOfInput(input);
  if (quorum === undefined) return input;
  const { service } = input.request;
  const nodes = input.members.filter((node) => quorum.members.includes(node.nodeId) && isOnline(node));
  // The plan for stragglers has asked only those.
  const unasked = input.stragglers === null ? [] : nodes.filter(({ nodeId }) => !input.reports.has(nodeId));
  const reports = new Map([...input.reports, ...(await pollReports(deps, service, unasked)).reports]);
  const able = nodes.filter(({ nodeId }) => canAnswer(input, reports.get(nodeId)));
  for (const [nodeId, answer] of await askMembers(deps, service, able, quorum.release)) {
    if (typeof answer === 'string') reports.delete(nodeId);
    else reports.set(nodeId, answer);
  }
  return { ...input, reports };
}

/** Returns a function that adds `members` if the planner waits for them. A `status` that hangs delays no other poll. */
export function createMemberObserver(deps: DeploymentsDeps, rules: DeploymentStrategy['rules']) {
  let last: { id: string; atMs: number; members: Member[] } | null = null;
  return async (observation: ServiceObservation, record: DeploymentRecord): Promise<ServiceObservation> => {
    const { quorum } = record.deployment;
    if (quorum === undefined) return observation;
    const step = planStep(rules, observation, record);
    if (step.kind !== 'await' || ![step.key, ...awaited(rules, observation, record)].includes(asksMembers))
      return observation;
    // With a slow `status` before each hold, a group's holds would expire faster than they are taken.
    if (last?.id === record.id && deps.clock.nowMs() - last.atMs < reuseMs) {
      const known = { ...observation, members: last.members };
      if (onlyHoldsGroup(known, record, planStep(rules, known, record))) return known;
    }
    const busy = busyNodes(observation);
    const asked = observation.nodes.filter(
      ({ nodeId, status }) => quorum.members.includes(nodeId) && status !== 'offline' && !busy.has(nodeId),
    );
    const answers = await askMembers(deps, record.service, asked, quorum.release);
    const whySilent = (nodeId: string): string => {
      if (busy.has(nodeId)) return 'it is being changed';
      return findNode(observation, nodeId) === undefined ? 'no node of the cluster' : 'offline';
    };
    const members = judgeMembers(record, quorum.members, (nodeId) => answers.get(nodeId) ?? whySilent(nodeId));
    if (busy.size === 0) last = { id: record.id, atMs: deps.clock.nowMs(), members };
    return { ...observation, members, answeredAtMs: deps.clock.nowMs() };
  };
}
