/** Computes the plan of a deployment before any host is touched. Pure. */

import { createHash } from 'node:crypto';
import { type Refusal, refusal } from '../../base/refusal.ts';
import { sum } from '../../base/sum.ts';
import type { RotationTiming } from '../../ports/deployment.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { type JobKind, webProcess } from '../../ports/services.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import type { InstanceReport } from '../../services/messages.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { awaitsPin } from '../1-gather/data-hosts.ts';
import {
  type DeployInput,
  givesUpMissingData,
  isUsersDeploy,
  jobsOf,
  lacksSecrets,
  releaseFor,
  scopeOfInput,
} from '../1-gather/input.ts';
import { addressesOf } from '../domains/addresses.ts';
import { hasInstance, isOnline, summaryOf } from '../hosts.ts';
import { manageable } from '../model/adopted.ts';
import { findRelease, refOf } from '../model/definition.ts';
import { hasWeb, reportedWeb, selects } from '../model/processes.ts';
import { isDown } from '../model/record.ts';
import { staysStopped } from '../model/task-rules.ts';
import { orderMembers, plannedQuorum, quorumOfInput } from '../quorum/preflight.ts';
import { withRehearsal } from '../rehearsal/plan-rehearsal.ts';
import { isRenewal } from '../secrets/renewal.ts';
import type { DeployPlan, PlannedHost } from '../service-api.ts';
import { plannedSnapshots, snapshotNotes } from '../snapshots/plan-migration.ts';
import { missingDataNotes, missingDataOf, missingDataOn } from './data-notes.ts';
import { bytesToSend, expectedMsOf } from './estimate.ts';
import { isForeign } from './host-system.ts';
import { notesOf, procedureOf } from './notes.ts';
import { floorOn, isBelowFloor, plannedOneWay } from './one-way.ts';
import { isBehindProxy, isUrgent, overlapsIn } from './overlap.ts';
import { plannedProcesses, plannedWeb, runsProcess, sparesWeb } from './plan-processes.ts';
import { refuseDeployment } from './refusals.ts';

/** The defaults if a load balancer asks for readiness. */
export const balanced: RotationTiming = { drainMs: 5_000, settleMs: 10_000 };

/** How many hosts change at a time. */
interface Pace {
  /** Whether `web` starts beside the old process. */
  overlap: boolean;
  /** Undefined if no host leaves the rotation of a load balancer. */
  rotation: RotationTiming | undefined;
  atOnce: number;
  /** The same, counting only the hosts with `web`. */
  webAtOnce: number;
  /** Whether `atOnce` is lower than the manifest asks, so that one host stays in rotation. */
  isLimited: boolean;
}

/** What the hosts' order and pace mean for the service's visitors. */
export interface ServingFacts extends Pick<Pace, 'overlap' | 'webAtOnce'> {
  /** The service stops, or is removed. */
  ends: boolean;
  isBalanced: boolean;
  /** The hosts whose `web` is healthy now, and those of them on which it restarts. */
  healthy: number;
  healthyRestarted: number;
  /** The hosts that have a `web` afterwards: it restarts there, or is healthy and left alone. */
  staying: number;
  /** A held port or the proxy keeps connections waiting during a restart. */
  holdsConnections: boolean;
}

/** `keepServing` is the number of healthy instances that serve at any time. */
export type Serving =
  { kind: 'no-warning'; keepServing: number } | { kind: 'single-host' | 'all-at-once'; keepServing: 0 };

/** What a deployment does besides changing its hosts. */
interface Work {
  jobs: JobKind[];
  snapshots: Pick<DeployPlan, 'snapshotHosts' | 'snapshotsAfter'>;
  deletes: NonNullable<DeployPlan['deletes']>;
}

export function preflight(input: DeployInput): DeployPlan {
  const { request, target, definition } = input;
  const candidates = candidatesOf(input);
  const order = orderOf(input, candidates);
  const pace = paceOf(input, candidates, order);
  const serving = decideServing(servingFactsOf(input, order, pace));
  const work = workOf(input, order);
  const { atOnce, overlap } = pace;
  // A host drains and settles only if another one can take its requests.
  const timedRotation = countHealthy(order) > 1 ? pace.rotation : undefined;
  const draft: DeployPlan = {
    service: request.service,
    action: request.action,
    isNew: definition?.current == null,
    target: refOf(target.version),
    planHash: planHashOf(input, order, pace, work),
    order,
    atOnce,
    keepServing: serving.keepServing,
    sizeBytes: target.settings.sizeBytes,
    sendBytes: sum(bytesToSend(input, order.filter(changes))),
    expectedMs: expectedMsOf(input, { order, atOnce, jobs: work.jobs, overlap }, timedRotation),
    refusals: refuseDeployment(input, order),
    notes: [],
    ...optionalFieldsOf(input, order, pace, work),
  };
  const procedure = [...procedureOf(input, draft), ...paceNotes(draft, pace, serving)];
  const notes = [
    ...notesOf(input, draft),
    ...snapshotNotes(input, draft),
    ...missingDataNotes(input, draft),
    ...procedure,
  ];
  const refusals = [...draft.refusals, ...refuseChangedPlan(input, draft)];
  // A migration is rehearsed only if nothing else refuses the plan, so this comes last.
  return withRehearsal(input, { ...draft, notes, refusals, ...(procedure.length > 0 && { procedure }) });
}

/** Returns the nodes that the deployment may touch. A change of secrets that is only stored touches none. */
function candidatesOf(input: DeployInput): NodeInfo[] {
  const { request, definition } = input;
  if (input.obstacles.length > 0) return [];
  const runsNowhere = definition?.current == null || definition.stopped;
  if (request.action === 'secrets' && (runsNowhere || isRenewal(input))) return [];
  return manageable(scopeOfInput(input), input.members);
}

function orderOf(input: DeployInput, candidates: NodeInfo[]): PlannedHost[] {
  const withWeb = webHostsOf(input);
  // Only a host that has requests can prove the release for the others.
  const isBusy = ({ nodeId }: PlannedHost): number => Number(input.busy?.includes(nodeId) ?? false);
  const ranked = candidates
    .filter(({ nodeId }) => input.stragglers?.has(nodeId) ?? true)
    .flatMap((node) => plannedHost(input, node) ?? [])
    .sort((one, two) => rankOf(one, withWeb) - rankOf(two, withWeb) || isBusy(two) - isBusy(one));
  return orderMembers(input, ranked);
}

function paceOf(input: DeployInput, candidates: NodeInfo[], order: PlannedHost[]): Pace {
  const overlap = overlapsIn(input);
  // A host that only moves its traffic stays in rotation.
  const allStay = overlap && order.every(({ does }) => does !== 'retire');
  const rotation = allStay ? undefined : rotationOf(input);
  const placed = placedOnline(input, candidates).length;
  const atOnce = limitedAtOnce(input, placed, rotation);
  return {
    overlap,
    rotation,
    atOnce,
    webAtOnce: webAtOnceOf(input, rotation) ?? atOnce,
    isLimited: atOnce < Math.min(atOnceOf(input, placed), placed),
  };
}

function servingFactsOf(input: DeployInput, order: PlannedHost[], pace: Pace): ServingFacts {
  const withWeb = webHostsOf(input);
  const isSpared = sparesWeb(input);
  const restarted = isSpared ? [] : order.filter((host) => changes(host) && withWeb.has(host.nodeId));
  const leftAlone = isSpared ? order : order.filter(({ does }) => does === 'nothing');
  return {
    ends: endsService(input),
    overlap: pace.overlap,
    webAtOnce: pace.webAtOnce,
    isBalanced: pace.rotation !== undefined,
    healthy: countHealthy(order),
    healthyRestarted: countHealthy(restarted),
    staying: restarted.length + countHealthy(leftAlone),
    holdsConnections: holdsPort(input, restarted) || isBehindProxy(input),
  };
}

/** Decides how many instances keep serving, and whether the plan warns of an interruption. */
export function decideServing(facts: ServingFacts): Serving {
  const { healthy, healthyRestarted, staying, webAtOnce } = facts;
  if (facts.ends) return { kind: 'no-warning', keepServing: 0 };
  // Behind a load balancer, one healthy host stays in rotation.
  const atOnce = facts.isBalanced ? Math.max(1, Math.min(webAtOnce, healthy - 1)) : webAtOnce;
  const downAtOnce = facts.overlap ? 0 : Math.min(atOnce, healthyRestarted);
  const keepServing = Math.min(staying, healthy - downAtOnce);

  const restartsAll = healthyRestarted > 0 && staying <= webAtOnce;
  if (keepServing !== 0 || !restartsAll || facts.holdsConnections) return { kind: 'no-warning', keepServing };
  return { kind: staying === 1 ? 'single-host' : 'all-at-once', keepServing };
}

function workOf(input: DeployInput, order: PlannedHost[]): Work {
  const jobs = jobsOf(input, order);
  const snapshots = plannedSnapshots(input, order, jobs);
  // A host that cannot take its last snapshot keeps its data.
  const unsaved = new Set(snapshots.snapshotsAfter?.flatMap(({ nodeId, why }) => (why ? nodeId : [])));
  const deletes = deletesOf(input).filter(({ nodeId }) => !unsaved.has(nodeId));
  return { jobs, snapshots, deletes };
}

/** Returns the fields that only some plans have, in the order that `--json` prints them. */
function optionalFieldsOf(input: DeployInput, order: PlannedHost[], pace: Pace, work: Work): Partial<DeployPlan> {
  const { request, domains, moves } = input;
  const { overlap, rotation } = pace;
  const { jobs, snapshots, deletes } = work;
  const { image } = input.target.settings;
  const process = request.options?.process;
  const firstAttempts = input.firstAttempts?.filter(({ job }) => jobs.includes(job)) ?? [];
  const processes = plannedProcesses(input);
  const oneWay = plannedOneWay(input, order);
  const placed = input.members.filter((node) => matchesPlacement(input.hosts, node));
  return {
    ...(deletes.length > 0 && { deletes }),
    ...(jobs.length > 0 && { jobs }),
    ...(rotation && { rotation }),
    ...snapshots,
    ...plannedRepair(input),
    ...(firstAttempts.length > 0 && { firstAttempts }),
    ...plannedQuorum(input, order),
    ...(processes && { processes }),
    ...(process && { process }),
    ...(image && { image }),
    ...(oneWay && { oneWay }),
    ...(moves && { moves }),
    ...((overlap || domains) && { overlap }),
    ...(isUrgent(input) && { urgent: true }),
    ...(domains && !endsService(input) && addressesOf(request.service, input, placed)),
  };
}

/** Each of these options enters the hash by its name, if it is set. */
const hashedFlags = ['acceptDowntime', 'membersChanged', 'skipSnapshot', 'skipRehearsal', 'acceptBreaking'] as const;

/**
 * Hashes what a user confirms. A leader of another release may check `--plan HASH`, so the parts and their order must
 * not change: add a new part at the end, and only to the plans that use it.
 *
 * Health is not part of the hash: instances that crash in a loop must not invalidate the plan of their fix.
 */
function planHashOf(input: DeployInput, order: PlannedHost[], { overlap }: Pace, work: Work): string {
  const { target, domains, redirects, moves } = input;
  const { service, action, options = {} } = input.request;
  const parts: unknown[] = [
    service,
    action,
    target.version.buildHash,
    order.map(({ nodeId, from, does }) => `${nodeId} ${from?.buildHash} ${does}`).sort(),
    options.onFailure ?? 'revert',
    options.canary ?? false,
    options.canaryMs ?? 0,
    work.jobs,
    work.deletes,
    options.keepData ?? false,
  ];
  if (options.process !== undefined) parts.push(options.process);
  if (domains !== undefined || overlap) parts.push(domains, overlap);
  if (redirects) parts.push(...redirects);
  if (moves) parts.push(...moves);
  if (options.canaryShare || options.ignoreErrors) parts.push(options.canaryShare ?? 0, options.ignoreErrors ?? false);
  parts.push(...hashedFlags.filter((flag) => options[flag]));
  if (work.snapshots.snapshotsAfter) parts.push('snapshotsAfter');
  if (options.acceptEmptyData) parts.push(missingDataOf(input, order));
  return createHash('sha256').update(JSON.stringify(parts)).digest('hex');
}

function paceNotes({ service, processes }: DeployPlan, pace: Pace, serving: Serving): string[] {
  const notes: string[] = [];
  if (pace.isLimited) notes.push(`\`atOnce\` is limited to ${pace.atOnce}, so that one host stays in rotation`);
  if (serving.kind === 'no-warning') return notes;
  const what = processes === undefined ? service : `the web process of ${service}`;
  const cause =
    serving.kind === 'single-host' ? `${what} runs on a single host` : `\`atOnce\` covers all hosts of ${what}`;
  return [...notes, `${cause}, so it is interrupted while it restarts`];
}

/** Refuses a plan other than the one that the user has confirmed. */
function refuseChangedPlan({ request }: DeployInput, { planHash }: DeployPlan): Refusal[] {
  if (request.planHash === undefined || planHash.startsWith(request.planHash)) return [];
  const seen = `plan ${planHash.slice(0, 12)}`;
  return [refusal('plan-changed', null, seen, `plan ${request.planHash}`, 'review the new plan with --dry-run')];
}

const changes = ({ does }: PlannedHost): boolean => does === 'change';

const countHealthy = (hosts: PlannedHost[]): number => hosts.filter((host) => plannedWeb(host) === 'healthy').length;

const endsService = ({ request: { action } }: DeployInput): boolean => action === 'stop' || action === 'remove';

function plannedRepair(input: DeployInput): Pick<DeployPlan, 'repaired' | 'damaged'> {
  if (!isUsersDeploy(input)) return {};
  const { request, members, target, comparison, self } = input;
  const damaged = members
    .filter((node) => isOnline(node) && summaryOf(node, request.service)?.damaged?.includes(target.version.buildHash))
    .map(({ nodeId }) => nodeId);
  return { ...(comparison?.repaired && { repaired: [self] }), ...(damaged.length > 0 && { damaged }) };
}

/** Connections wait during the restart only if both releases have the same held port. */
function holdsPort({ definition, target }: DeployInput, changed: PlannedHost[]): boolean {
  const { socket, port } = target.settings;
  const before = changed.flatMap(({ from }) => (from === null ? [] : [findRelease(definition, from.buildHash)]));
  return socket === true && before.every((one) => one?.settings.socket === true && one.settings.port === port);
}

/** A percentage counts the online hosts, because the others may not serve. */
function atOnceOf(input: DeployInput, hosts: number): number {
  const { action } = input.request;
  const { atOnce, atOncePercent, atOnceGiven } = input.target.settings;
  const overlap = overlapsIn(input);
  if (quorumOfInput(input) !== undefined) return 1;
  if (overlap && !atOnceGiven) return Math.max(1, hosts);
  if (!overlap && action !== 'deploy' && action !== 'rollback') return 1;
  return atOncePercent === undefined ? atOnce : Math.max(1, Math.floor((hosts * atOncePercent) / 100));
}

/** Behind a load balancer, one of the `placed` hosts stays in rotation. */
function limitedAtOnce(input: DeployInput, placed: number, rotation: RotationTiming | undefined): number {
  const wanted = atOnceOf(input, placed);
  return rotation === undefined || overlapsIn(input) ? wanted : Math.max(1, Math.min(wanted, placed - 1));
}

const placedOnline = ({ hosts }: DeployInput, nodes: NodeInfo[]): NodeInfo[] =>
  nodes.filter((node) => isOnline(node) && matchesPlacement(hosts, node));

/** The nodes that run the target's `web` if they are hosts of the service. */
export const webHostsOf = ({ members, target }: DeployInput): Set<string> =>
  new Set(members.filter((node) => selects(target.settings, webProcess, node)).map(({ nodeId }) => nodeId));

/** Returns undefined unless `web` has `hosts` of its own. */
export function webAtOnceOf(input: DeployInput, rotation: RotationTiming | undefined): number | undefined {
  const { settings } = input.target;
  if (settings.processes?.[webProcess]?.hosts === undefined) return undefined;
  const withWeb = placedOnline(input, input.members).filter((node) => selects(settings, webProcess, node));
  return limitedAtOnce(input, withWeb.length, rotation);
}

/** Returns undefined if no `web` stops, or if neither the hosts nor the manifest suggest a load balancer. */
export function rotationOf(input: DeployInput): RotationTiming | undefined {
  const { request, target, definition, reports } = input;
  const anyWeb = hasWeb(target.settings) || [...reports.values()].some((report) => reportedWeb(report) !== 'absent');
  if (!anyWeb || sparesWeb(input)) return undefined;
  const isAsked = [...reports.values()].some(({ rotation }) => rotation?.asked === true);
  const { settings } = (request.action === 'remove' ? findRelease(definition, definition?.current) : null) ?? target;
  const { drainMs = isAsked ? balanced.drainMs : 0, settleMs = isAsked ? balanced.settleMs : 0 } = settings;
  return isAsked || drainMs + settleMs > 0 ? { drainMs, settleMs } : undefined;
}

function deletesOf({ request, members, facts, definition }: DeployInput): NonNullable<DeployPlan['deletes']> {
  if (request.action !== 'remove' || request.options?.keepData === true || definition?.adopted !== undefined) return [];
  return members
    .map(({ nodeId }) => ({ nodeId, paths: facts.get(nodeId)?.data ?? [] }))
    .filter(({ paths }) => paths.length > 0);
}

/**
 * Hosts whose `web` is down come first, then those that get it, so that capacity grows before it shrinks. Hosts without
 * `web` follow those with it.
 */
function rankOf(host: PlannedHost, withWeb: ReadonlySet<string>): number {
  if (host.does === 'retire') return 6;
  if (host.does === 'later') return 7;
  const rank = (state: PlannedHost['state']): number => (isDown(state) ? 0 : state === 'absent' ? 1 : 2);
  return withWeb.has(host.nodeId) ? rank(plannedWeb(host)) : 3 + rank(host.state);
}

/** Returns null for a node that has nothing to do with the service. */
function plannedHost(input: DeployInput, node: NodeInfo): PlannedHost | null {
  const { nodeId } = node;
  const { action, service, options: { process } = {} } = input.request;
  const isPlaced = matchesPlacement(input.hosts, node);
  const report = input.reports.get(nodeId);
  const isAffected = process === undefined || runsProcess(input, process, node, report);
  if (report === undefined) {
    const isHost = isPlaced || hasInstance(node, service);
    return isHost && isAffected ? { nodeId, from: null, state: 'offline', does: 'later' } : null;
  }
  // The source of a move runs nothing, and must not hold up or fail the start on its target. It retires later.
  if (report.sealed && !isPlaced && action !== 'remove' && input.stragglers === null) return null;
  const { state, web = state } = report;
  const committed = report.trial?.knownGood ?? report.installed;
  // Only a deployment can change `hosts`, so a new host of another architecture must not block anything else.
  const restores = (action === 'rollback' || action === 'start') && !isForeign(input.target, node);
  const mayGrow = isUsersDeploy(input) || !awaitsPin(input.definition);
  const installs = isPlaced && mayGrow && (action === 'deploy' || restores);
  if (committed === emptyRelease && !installs) return null;
  const known = findRelease(input.definition, committed)?.version ?? { ...report.release, buildHash: committed };
  // It would not start again, and the release that replaces it may need these secrets.
  const mustKeepRunning = action === 'secrets' && isBelowFloor(known, floorOn(input, nodeId));
  return {
    nodeId,
    from: committed === emptyRelease ? null : refOf(known),
    state,
    ...(web !== state && { web }),
    does: isAffected && !mustKeepRunning ? changeOf(input, report, nodeId, isPlaced) : 'nothing',
  };
}

function changeOf(input: DeployInput, report: InstanceReport, nodeId: string, isPlaced: boolean): PlannedHost['does'] {
  const {
    request: { action },
    definition,
  } = input;
  if (action === 'secrets') return isPlaced && report.state !== 'stopped' ? 'change' : 'nothing';
  if (action === 'remove') return 'retire';
  if (action === 'restart') return 'change';
  // An instance that was stopped manually would start again at the next boot.
  if (action === 'stop') return staysStopped(report) && definition?.stopped === true ? 'nothing' : 'change';
  // A stopped release cannot pass a trial, so the hosts switch at the next start.
  if (action === 'rollback' && definition?.stopped === true) return 'nothing';
  if (!isPlaced) return 'retire';
  const isAtTarget =
    report.installed === releaseFor(input, report) && report.trial === null && !lacksSecrets(input, report);
  // Some of its processes may have been stopped manually. The host starts only those that do not run.
  if (action === 'start' && report.state === 'unhealthy' && report.web !== undefined) return 'change';
  // The host has not tried to start it in this boot.
  if (action === 'start' && report.incarnation === '') return 'change';
  if (givesUpMissingData(input) && missingDataOn(input, nodeId)) return 'change';
  return isAtTarget && (report.state !== 'stopped' || action === 'rollback') ? 'nothing' : 'change';
}
