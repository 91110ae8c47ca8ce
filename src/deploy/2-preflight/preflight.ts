/** Computes the plan of a deployment before any host is touched. Pure. */

import { createHash } from 'node:crypto';
import { refusal } from '../../base/refusal.ts';
import type { RotationTiming } from '../../ports/deployment.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { webProcess } from '../../ports/services.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import type { InstanceReport } from '../../services/messages.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { awaitsPin } from '../1-gather/data-hosts.ts';
import { type DeployInput, isUsersDeploy, jobsOf, lacksSecrets, releaseFor, scopeOfInput } from '../1-gather/input.ts';
import { addressesOf } from '../domains/addresses.ts';
import { hasInstance, isOnline, summaryOf } from '../hosts.ts';
import { manageable } from '../model/adopted.ts';
import { findRelease, refOf } from '../model/definition.ts';
import { sum } from '../model/pace.ts';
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
import { notesOf } from './notes.ts';
import { floorOn, isBelowFloor, plannedOneWay } from './one-way.ts';
import { isBehindProxy, isUrgent, overlapsIn } from './overlap.ts';
import { plannedProcesses, plannedWeb, runsProcess, sparesWeb } from './plan-processes.ts';
import { refuseDeployment } from './refusals.ts';

/** The defaults if a load balancer asks for readiness. */
export const balanced: RotationTiming = { drainMs: 5_000, settleMs: 10_000 };

export function preflight(input: DeployInput): DeployPlan {
  const { request, target, definition, stragglers } = input;
  const { service, action, options = {} } = request;
  const onlyStores = action === 'secrets' && (definition?.current == null || definition.stopped || isRenewal(input));
  const candidates = input.obstacles.length > 0 || onlyStores ? [] : manageable(scopeOfInput(input), input.members);
  const withWeb = webHostsOf(input);
  // Only a host that has requests can prove the release for the others.
  const isBusy = ({ nodeId }: PlannedHost): number => Number(input.busy?.includes(nodeId) ?? false);
  const ranked = candidates
    .filter(({ nodeId }) => stragglers?.has(nodeId) ?? true)
    .flatMap((node) => plannedHost(input, node) ?? [])
    .sort((one, two) => rankOf(one, withWeb) - rankOf(two, withWeb) || isBusy(two) - isBusy(one));
  const order = orderMembers(input, ranked);
  const changed = order.filter(({ does }) => does === 'change');
  const { domains } = input;
  const overlap = overlapsIn(input);
  // A host that only moves its traffic stays in rotation.
  const rotation = overlap && order.every(({ does }) => does !== 'retire') ? undefined : rotationOf(input);
  const placed = placedOnline(input, candidates).length;
  const atOnce = limitedAtOnce(input, placed, rotation);
  const webAtOnce = webAtOnceOf(input, rotation) ?? atOnce;
  const restarted = sparesWeb(input) ? [] : changed.filter(({ nodeId }) => withWeb.has(nodeId));
  const jobs = jobsOf(input, order);
  const snapshots = plannedSnapshots(input, order, jobs);
  const firstAttempts = input.firstAttempts?.filter(({ job }) => jobs.includes(job)) ?? [];
  const unsaved = new Set(snapshots.snapshotsAfter?.flatMap(({ nodeId, why }) => (why ? nodeId : [])));
  const deletes = deletesOf(input).filter(({ nodeId }) => !unsaved.has(nodeId));
  const ends = action === 'stop' || action === 'remove';
  const healthy = (hosts: PlannedHost[]): number => hosts.filter((host) => plannedWeb(host) === 'healthy').length;
  const staying = restarted.length + healthy(order.filter(({ does }) => does === 'nothing' || sparesWeb(input)));
  const processes = plannedProcesses(input);
  const { process } = options;
  const oneWay = plannedOneWay(input, order);
  // Health is not part of the hash: instances that crash in a loop must not invalidate the plan of their fix.
  const hashed = [
    service,
    action,
    target.version.buildHash,
    order.map(({ nodeId, from, does }) => `${nodeId} ${from?.buildHash} ${does}`).sort(),
    options.onFailure ?? 'revert',
    options.canary ?? false,
    options.canaryMs ?? 0,
    jobs,
    deletes,
    options.keepData ?? false,
    ...(process === undefined ? [] : [process]),
    ...(domains === undefined && !overlap ? [] : [domains, overlap]),
    ...(input.redirects ?? []),
    ...(input.moves ?? []),
    ...(options.canaryShare || options.ignoreErrors ? [options.canaryShare ?? 0, options.ignoreErrors ?? false] : []),
    ...(['acceptDowntime', 'membersChanged', 'skipSnapshot', 'skipRehearsal', 'acceptBreaking'] as const).filter(
      (option) => options[option],
    ),
    ...(snapshots.snapshotsAfter ? ['snapshotsAfter'] : []),
    ...(options.acceptEmptyData ? [missingDataOf(input, order)] : []),
  ];
  const servingAtOnce = rotation === undefined ? webAtOnce : Math.max(1, Math.min(webAtOnce, healthy(order) - 1));
  const plan: DeployPlan = {
    service,
    action,
    isNew: definition?.current == null,
    target: refOf(target.version),
    planHash: createHash('sha256').update(JSON.stringify(hashed)).digest('hex'),
    order,
    atOnce,
    keepServing: ends
      ? 0
      : Math.min(staying, healthy(order) - Math.min(overlap ? 0 : servingAtOnce, healthy(restarted))),
    sizeBytes: target.settings.sizeBytes,
    sendBytes: sum(bytesToSend(input, changed)),
    expectedMs: expectedMsOf(input, { order, atOnce, jobs, overlap }, healthy(order) > 1 ? rotation : undefined),
    refusals: refuseDeployment(input, order),
    notes: [],
    ...(deletes.length > 0 ? { deletes } : {}),
    ...(jobs.length > 0 ? { jobs } : {}),
    ...(rotation === undefined ? {} : { rotation }),
    ...snapshots,
    ...plannedRepair(input),
    ...(firstAttempts.length > 0 && { firstAttempts }),
    ...plannedQuorum(input, order),
    ...(processes && { processes }),
    ...(process && { process }),
    ...(target.settings.image && { image: target.settings.image }),
    ...(oneWay && { oneWay }),
    ...(input.moves && { moves: input.moves }),
    ...((overlap || domains) && { overlap }),
    ...(isUrgent(input) && { urgent: true }),
    ...(domains &&
      !ends &&
      addressesOf(
        service,
        input,
        input.members.filter((node) => matchesPlacement(input.hosts, node)),
      )),
  };
  plan.notes = [...notesOf(input, plan), ...snapshotNotes(input, plan), ...missingDataNotes(input, plan)];
  if (atOnce < Math.min(atOnceOf(input, placed), placed))
    plan.notes.push(`\`atOnce\` is limited to ${atOnce}, so that one host stays in rotation`);
  if (
    !ends &&
    healthy(restarted) > 0 &&
    staying <= webAtOnce &&
    plan.keepServing === 0 &&
    !holdsPort(input, restarted) &&
    !isBehindProxy(input)
  ) {
    const what = processes === undefined ? service : `the web process of ${service}`;
    const cause = staying === 1 ? `${what} runs on a single host` : `\`atOnce\` covers all hosts of ${what}`;
    plan.notes.push(`${cause}, so it is interrupted while it restarts`);
  }
  if (request.planHash !== undefined && !plan.planHash.startsWith(request.planHash)) {
    plan.refusals.push(
      refusal(
        'plan-changed',
        null,
        `plan ${plan.planHash.slice(0, 12)}`,
        `plan ${request.planHash}`,
        'review the new plan with --dry-run',
      ),
    );
  }
  return withRehearsal(input, plan);
}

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
  if (input.request.options?.acceptEmptyData && missingDataOn(input, nodeId)) return 'change';
  return isAtTarget && (report.state !== 'stopped' || action === 'rollback') ? 'nothing' : 'change';
}
