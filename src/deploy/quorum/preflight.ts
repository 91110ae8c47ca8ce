/** The part of a deployment's plan that concerns a quorum: the order, its refusals and its notes. Pure. */

import { type Refusal, refusal } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import type { Deployment } from '../../ports/deployment.ts';
import { quorumOf } from '../../rollout/quorum.ts';
import type { InstanceReport, MemberReport } from '../../services/messages.ts';
import { type DeployInput, isUsersDeploy } from '../1-gather/input.ts';
import { sparesWeb } from '../2-preflight/plan-processes.ts';
import { isOnline, summaryOf } from '../hosts.ts';
import { findRelease, type KnownRelease } from '../model/definition.ts';
import { reportedWeb } from '../model/processes.ts';
import { nameSome } from '../model/task-rules.ts';
import type { DeployPlan, PlannedHost } from '../service-api.ts';
import {
  findMember,
  judgeMembers,
  type Member,
  membersInOutage,
  membersOf,
  objectionTo,
  othersHaveQuorum,
  turnOf,
} from './members.ts';

const hashOf = ({ version }: KnownRelease): string => version.buildHash;

/** Returns the releases with `quorum` among the target and those on the members, the target first. */
function quorumReleases({ definition, target, reports, members, request }: DeployInput): KnownRelease[] {
  const installed = members.flatMap((node) => {
    const report = reports.get(node.nodeId);
    return [report?.installed ?? summaryOf(node, request.service)?.release, report?.trial?.knownGood];
  });
  const others = [definition?.current, ...installed].flatMap((hash) => findRelease(definition, hash) ?? []);
  return [target, ...new Set(others)].filter(({ settings }) => settings.quorum !== undefined);
}

const stopsAll = ({ request: { action } }: DeployInput): boolean => action === 'stop' || action === 'remove';

/** Returns undefined unless the deployment must keep a quorum. */
export function quorumOfInput(input: DeployInput): Deployment['quorum'] {
  const known = quorumReleases(input);
  if (known[0] === undefined || input.obstacles.length > 0 || stopsAll(input) || sparesWeb(input)) return undefined;
  return {
    members: membersOf(input.hosts, input.members),
    release: hashOf(known[0]),
    releases: [...new Set(known.map(hashOf))],
    stepDownIn: [...new Set(known.filter(({ settings }) => settings.quorum?.stepDown).map(hashOf))],
    ...(input.request.options?.acceptDowntime && { acceptDowntime: true }),
  };
}

/** Before staging, only a host whose own release has `quorum` can run `status`. */
export function canAnswer({ definition }: DeployInput, report: InstanceReport | undefined): boolean {
  return findRelease(definition, report?.installed)?.settings.quorum !== undefined;
}

const assumedUp: MemberReport = {
  status: { leader: false, caughtUp: true },
  problem: '',
  caughtUpForMs: 0,
  behindForMs: 0,
};

/** Whether the member runs, and only the gate after staging can ask it. */
function isAssumed(input: DeployInput, nodeId: string): boolean {
  const report = input.reports.get(nodeId);
  return report !== undefined && reportedWeb(report) === 'healthy' && !canAnswer(input, report);
}

function judgeAtStart(input: DeployInput): Member[] {
  const { request, running, hosts, members, reports } = input;
  return judgeMembers({ service: request.service, id: running?.id ?? '' }, membersOf(hosts, members), (nodeId) => {
    const report = reports.get(nodeId);
    if (report !== undefined) return isAssumed(input, nodeId) ? { ...report, member: assumedUp } : report;
    const node = members.find((one) => one.nodeId === nodeId);
    if (node === undefined) return 'no node of the cluster';
    return isOnline(node) ? 'its daemon does not respond' : 'offline';
  });
}

function roleOf(input: DeployInput, { nodeId, state, leads }: Member): NonNullable<PlannedHost['member']> {
  if (leads) return 'leader';
  if (state === 'down' || state === 'failing') return 'down';
  return state === 'up' && !isAssumed(input, nodeId) ? 'follower' : 'unknown';
}

/** Returns the hosts with their roles, in the order that the present roles suggest. */
export function orderMembers(input: DeployInput, order: PlannedHost[]): PlannedHost[] {
  if (quorumReleases(input).length === 0 || sparesWeb(input)) return order;
  const members = judgeAtStart(input);
  const isLast = ({ does }: PlannedHost): boolean => does === 'later' || (does === 'retire' && !stopsAll(input));
  const turn = (host: PlannedHost): number => (isLast(host) ? 9 : turnOf(findMember(members, host.nodeId)));
  return order
    .map((host) => {
      const member = findMember(members, host.nodeId);
      return member === undefined ? host : { ...host, member: roleOf(input, member) };
    })
    .sort((one, two) => turn(one) - turn(two) || (one.nodeId < two.nodeId ? -1 : 1));
}

const changes = ({ does }: PlannedHost): boolean => does === 'change' || does === 'retire';

export function plannedQuorum(input: DeployInput, order: PlannedHost[]): Pick<DeployPlan, 'quorum'> {
  const quorum = quorumOfInput(input);
  if (quorum === undefined) return {};
  const { members, release, releases = [], stepDownIn = [] } = quorum;
  // Members that are failing now will count as down by the time that they are changed.
  const out = membersInOutage(judgeAtStart(input), true).map(({ nodeId }) => nodeId);
  const together = out.filter((nodeId) => order.some((host) => host.nodeId === nodeId && changes(host)));
  const running = order.find(({ member }) => member === 'leader')?.from?.buildHash ?? '';
  const stepDown = stepDownIn.includes(releases.includes(running) ? running : release);
  return { quorum: { members: members.length, needed: quorumOf(members.length), stepDown, together } };
}

export function refuseQuorum(input: DeployInput, order: PlannedHost[]): Refusal[] {
  const quorum = quorumOfInput(input);
  if (quorum === undefined || !order.some(changes)) return [];
  const first = [...refuseOtherMembers(input, quorum.members), ...refuseSlots(input)];
  return first.length > 0 || quorum.acceptDowntime ? first : refuseStops(input, order);
}

function refuseOtherMembers(input: DeployInput, members: string[]): Refusal[] {
  const { definition, request } = input;
  const { service, options, isOperator } = request;
  if (definition === null || !isUsersDeploy(input) || !findRelease(definition, definition.current)?.settings.quorum)
    return [];
  const before = membersOf(definition.hosts, input.members);
  if (before.join() === members.join() || (options?.membersChanged && isOperator)) return [];
  const seen = `\`hosts\` changes the members of ${service} from ${nameSome(before)} to ${nameSome(members)}`;
  const command = deployCommand(service, '--members-changed');
  if (options?.membersChanged)
    return [refusal('denied', null, seen, 'an operator', `ask an operator to run ${command}`)];
  const next = `change the members by ${service}'s own procedure first; then an operator runs ${command}`;
  return [refusal('members-changed', null, seen, 'the same members', next)];
}

/** A release without `quorum` could start a second process on a member's data. */
function refuseSlots({ target, request }: DeployInput): Refusal[] {
  if (!target.settings.overlaps) return [];
  const seen = `${request.service} ${target.version.version} would start beside the running members`;
  const next = 'deploy a release with `quorum` or with `overlap: false` first';
  return [refusal('quorum-unsafe', null, seen, 'a restart in place', next)];
}

/** Follows the plan, and assumes that each changed member comes up. The gate checks that before the next one stops. */
function refuseStops(input: DeployInput, order: PlannedHost[]): Refusal[] {
  const { service, action } = input.request;
  let members = judgeAtStart(input);
  const isOutage = membersInOutage(members, true).length > 0;
  const recover = (which: (member: Member) => boolean): void => {
    members = members.map((one) => (which(one) ? { ...one, state: 'up', problem: null, objects: false } : one));
  };
  const found: Refusal[] = [];
  for (const { nodeId, from, member } of order.filter(changes)) {
    const isOut = member === 'down' || from === null;
    const seen = isOut || action === 'start' ? null : objectionTo(members, nodeId);
    if (seen !== null) {
      found.push(refuseStop(input, members, nodeId, seen));
      continue;
    }
    // The others may only be waiting for this one.
    if (isOut || findMember(members, nodeId)?.state === 'behind')
      recover((one) => one.state === 'up' || (isOut && isOutage && isRunning(input, one)));
    recover((one) => one.nodeId === nodeId);
  }
  const responding = members.filter(({ nodeId }) => input.reports.has(nodeId));
  if (input.definition?.current == null && responding.length < quorumOf(members.length)) {
    const silent = members.filter((one) => !responding.includes(one)).map(({ nodeId }) => nodeId);
    const seen = `the members of ${service} cannot form a quorum without ${nameSome(silent)}`;
    return [refusal('quorum-unsafe', silent[0] ?? null, seen, 'a majority of the hosts', 'start their daemons')];
  }
  // Each straggler is refused by itself, so that it does not delay the others.
  return input.stragglers === null ? found.slice(0, 1) : found;
}

const isRunning = ({ reports }: DeployInput, { nodeId, state }: Member): boolean =>
  reports.has(nodeId) && state !== 'down';

function refuseStop({ request, stragglers }: DeployInput, members: Member[], nodeId: string, seen: string): Refusal {
  const { service } = request;
  const missing = members.find((one) => one.nodeId !== nodeId && one.problem !== null);
  const culprit = othersHaveQuorum(members, nodeId) || stragglers !== null ? nodeId : (missing?.nodeId ?? null);
  const next =
    members.length === 2 && missing === undefined
      ? 'two members have no quorum without each other: add a third one, or pass --accept-downtime'
      : `restore the member (see \`claudecluster services show ${service}\`), or pass --accept-downtime in an emergency`;
  return refusal('quorum-unsafe', culprit, seen, `${service} to keep its quorum without ${nodeId}`, next);
}

export function quorumNotes(input: DeployInput, { service, order, quorum }: DeployPlan): string[] {
  if (quorum === undefined || !order.some(changes)) return [];
  const notes: string[] = [];
  const assumed = order.filter(({ nodeId }) => isAssumed(input, nodeId)).map(({ nodeId }) => nodeId);
  if (assumed.length > 0)
    notes.push(`${nameSome(assumed)} cannot run \`status\` yet, so roles and quorum are checked after staging`);
  const down = order.filter((host) => host.member === 'down' && changes(host)).map(({ nodeId }) => nodeId);
  if (down.length > 0 && quorum.together.length === 0)
    notes.push(`Down, and changed first: ${nameSome(down)}. No other member stops unless ${service} keeps its quorum`);
  if (quorum.members === 1 && down.length === 0)
    notes.push(`${service} has one member, so it has no quorum while that restarts`);
  return notes;
}
