/** Computes the plan of a deployment before any host is touched, and the initial record from that plan. Pure. */

import { createHash } from 'node:crypto';
import { deploymentId } from '../base/service-names.ts';
import { servicesProtocol } from '../cluster/update/features.ts';
import { refusal } from '../cluster/update/refusals.ts';
import type { Deployment, ReleaseTiming, RotationTiming } from '../ports/deployment.ts';
import type { NodeInfo } from '../ports/membership.ts';
import { webProcess } from '../ports/services.ts';
import { commitMarginMs, defaultRolloutOptions, newRollout, newTask, type RolloutOptions } from '../rollout/record.ts';
import { emptyRelease, emptyReleaseRef } from '../services/base-directory.ts';
import type { InstanceReport } from '../services/messages.ts';
import { matchesPlacement } from '../services/spec.ts';
import { manageable } from './adopted.ts';
import { usesAssignments } from './assignments/stored.ts';
import { findRelease, refOf } from './definition.ts';
import { urlsOf } from './domains/addresses.ts';
import { bytesToSend, expectedMsOf } from './estimate.ts';
import { isForeign } from './host-system.ts';
import { hasInstance, isOnline, summaryOf } from './hosts.ts';
import {
  type DeployInput,
  jobsOf,
  judgesRequests,
  lacksSecrets,
  migratedByOf,
  releaseFor,
  scopeOfInput,
} from './input.ts';
import { plannedRollbacks } from './local-rollbacks.ts';
import { notesOf } from './notes.ts';
import { floorOn, hostsWithoutRollback, isBelowFloor, oneWayPartsOf, plannedOneWay } from './one-way.ts';
import { besideNotesOf, isBehindProxy, overlapsIn } from './overlap.ts';
import { sum } from './pace.ts';
import { plannedProcesses, plannedWeb, runsProcess, sparesWeb } from './plan-processes.ts';
import { hasWeb, needsAssignment, reportedWeb, selects, summarisedWeb } from './processes.ts';
import { orderMembers, plannedQuorum, quorumOfInput } from './quorum/preflight.ts';
import { type DeploymentRecord, type HostTask, isDown } from './record.ts';
import { refuseDeployment } from './refusals.ts';
import { revisionBefore } from './secrets/recovered.ts';
import type { DeployPlan, PlannedHost } from './service-api.ts';
import { allowsRevert, defaultTiming, staysStopped } from './task-rules.ts';

/** The defaults if a load balancer asks for readiness. */
const balanced: RotationTiming = { drainMs: 5_000, settleMs: 10_000 };
/** Bounds `Deployment.serving` and `passingSince`. */
const maxServing = 8;

export function preflight(input: DeployInput): DeployPlan {
  const { request, target, definition, stragglers } = input;
  const { service, action, options = {} } = request;
  const onlyStores = action === 'secrets' && (definition?.current == null || definition.stopped);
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
  const deletes = deletesOf(input);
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
    ...(options.canaryShare || options.ignoreErrors ? [options.canaryShare ?? 0, options.ignoreErrors ?? false] : []),
    ...(['acceptDowntime', 'membersChanged'] as const).filter((option) => options[option]),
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
    ...plannedQuorum(input, order),
    ...(processes && { processes }),
    ...(process && { process }),
    ...(oneWay && { oneWay }),
    ...((overlap || domains) && { overlap }),
    ...(domains &&
      !ends && {
        urls: urlsOf(
          domains,
          input.members.filter((node) => matchesPlacement(input.hosts, node)),
        ),
      }),
  };
  plan.notes = notesOf(input, plan);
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
  return plan;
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
const webHostsOf = ({ members, target }: DeployInput): Set<string> =>
  new Set(members.filter((node) => selects(target.settings, webProcess, node)).map(({ nodeId }) => nodeId));

/** Returns undefined unless `web` has `hosts` of its own. */
function webAtOnceOf(input: DeployInput, rotation: RotationTiming | undefined): number | undefined {
  const { settings } = input.target;
  if (settings.processes?.[webProcess]?.hosts === undefined) return undefined;
  const withWeb = placedOnline(input, input.members).filter((node) => selects(settings, webProcess, node));
  return limitedAtOnce(input, withWeb.length, rotation);
}

/** Returns undefined if no `web` stops, or if neither the hosts nor the manifest suggest a load balancer. */
function rotationOf(input: DeployInput): RotationTiming | undefined {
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
  const installs = isPlaced && (action === 'deploy' || restores);
  if (committed === emptyRelease && !installs) return null;
  const known = findRelease(input.definition, committed)?.version ?? { ...report.release, buildHash: committed };
  // It would not start again, and the release that replaces it may need these secrets.
  const mustKeepRunning = action === 'secrets' && isBelowFloor(known, floorOn(input, nodeId));
  return {
    nodeId,
    from: committed === emptyRelease ? null : refOf(known),
    state,
    ...(web !== state && { web }),
    does: isAffected && !mustKeepRunning ? changeOf(input, report, isPlaced) : 'nothing',
  };
}

function changeOf(input: DeployInput, report: InstanceReport, isPlaced: boolean): PlannedHost['does'] {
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
  return isAtTarget && (report.state !== 'stopped' || action === 'rollback') ? 'nothing' : 'change';
}

export function newDeployment(
  input: DeployInput,
  plan: DeployPlan,
  start: { startedAt: string; suffix: string; epoch: number },
): DeploymentRecord {
  const {
    request: { service, action, by },
    target: { version, settings },
    definition,
    hosts,
    sources,
    members,
  } = input;
  const replaced = plan.order.flatMap(({ from }) =>
    from === null ? [] : [findRelease(definition, from.buildHash)?.settings ?? defaultTiming],
  );
  const longest = (time: keyof ReleaseTiming): number =>
    Math.max(...(replaced.length > 0 ? replaced : [settings]).map((one) => one[time]));
  const timingBefore = { readyMs: longest('readyMs'), soakMs: longest('soakMs'), stopMs: longest('stopMs') };
  const kind = input.stragglers === null ? 'update' : 'straggler';
  const { startedAt, suffix, epoch } = start;
  const id = deploymentId(service, startedAt, suffix);
  const head = { service, id, target: version, protocol: servicesProtocol, planHash: plan.planHash };
  // An offline node may run the service without matching `hosts`.
  const later = [...members.filter((node) => !isOnline(node)), ...plan.order.filter(({ does }) => does === 'later')];
  return {
    ...newRollout({ ...head, kind, startedBy: by, startedAt, leader: input.self, epoch }),
    options: {
      ...optionsOf(input, plan, timingBefore),
      ...(hostsWithoutRollback(input, plan.order).length > 0 && { onFailure: 'abort' }),
    },
    tasks: tasksOf(input, plan),
    deployment: {
      action,
      isFirst: plan.isNew,
      hosts,
      soakMs: settings.soakMs,
      settings,
      timingBefore,
      sources,
      later: [...new Set(later.map(({ nodeId }) => nodeId))],
      ...(definition?.current === version.buildHash ? { isCurrent: true } : {}),
      ...optionalPartsOf(input, plan),
    },
  };
}

function optionalPartsOf(input: DeployInput, plan: DeployPlan): Partial<Deployment> {
  const { action, jobs, order, sendBytes } = plan;
  // The plan may not show it, but a revert to a release that does not overlap drains its hosts.
  const rotation = rotationOf(input);
  const parts: Partial<Deployment> = { ...plannedRollbacks(input.reports), ...oneWayPartsOf(input, plan) };
  if (input.domains !== undefined) parts.domains = input.domains;
  if (plan.urls !== undefined) parts.urls = plan.urls;
  if (plan.overlap) parts.overlap = true;
  const quorum = quorumOfInput(input);
  if (quorum !== undefined) parts.quorum = quorum;
  const { canaryShare, ignoreErrors } = input.request.options ?? {};
  if (judgesRequests(input)) parts.judged = true;
  if (ignoreErrors) parts.ignoreErrors = true;
  if (canaryShare !== undefined) parts.canaryShare = canaryShare;
  if (sendBytes) parts.sendBytes = sendBytes;
  if (plan.process !== undefined) parts.process = plan.process;
  if (needsAssignment(input.target.settings) || usesAssignments(input.definition)) parts.assigns = true;
  const webAtOnce = webAtOnceOf(input, rotation);
  if (webAtOnce !== undefined) parts.webAtOnce = webAtOnce;
  const migratedBy = migratedByOf(input);
  if (migratedBy !== undefined) parts.migratedBy = migratedBy;
  if (rotation !== undefined) parts.rotation = rotation;
  if (rotation !== undefined) parts.serving = servingBeside(input, order);
  const passing = order.flatMap(({ nodeId }): [string, number][] => {
    const { passingSince: since, web } = input.reports.get(nodeId) ?? {};
    return since === undefined || web === 'absent' ? [] : [[nodeId, since]];
  });
  if (passing.length > 0) parts.passingSince = passing.slice(-maxServing);
  if (jobs !== undefined) parts.jobsDue = jobs;
  if (jobs?.includes('afterCommand')) parts.behind = [...offlineHosts(input, order), ...abandonedHosts(input, order)];
  // A restart has no trial, so it keeps the secrets of the host.
  if (input.secrets !== null && action !== 'restart')
    parts.secrets = { revision: input.secrets.revision, before: revisionBefore(input) };
  if (input.target.isOriginal === true) parts.isOriginal = true;
  if (action === 'remove' && input.request.options?.keepData === true) parts.keepData = true;
  return parts;
}

/** Returns the hosts that do not respond and may run the service, also those that `hosts` no longer matches. */
function offlineHosts({ members, definition }: DeployInput, order: PlannedHost[]): string[] {
  const installedOn = new Set(definition?.installedOn);
  const unseen = members.filter((node) => installedOn.has(node.nodeId) && !isOnline(node));
  return [...new Set([...order.filter(({ does }) => does === 'later'), ...unseen].map(({ nodeId }) => nodeId))];
}

/**
 * Returns the online nodes that may run a release of an unfinished deployment. They get no task, because they have no
 * committed release and `hosts` does not match them. A catch-up continues until this deployment replaces it.
 */
function abandonedHosts({ members, reports, running, request }: DeployInput, order: PlannedHost[]): string[] {
  const planned = new Set(order.map(({ nodeId }) => nodeId));
  const catchingUp = new Set(running?.tasks.filter(({ to }) => to !== emptyRelease).map(({ nodeId }) => nodeId));
  const mayRun = (node: NodeInfo): boolean => {
    const report = reports.get(node.nodeId);
    const { beside } = report ?? summaryOf(node, request.service) ?? {};
    return catchingUp.has(node.nodeId) || beside !== undefined || (report?.installed ?? emptyRelease) !== emptyRelease;
  };
  return members
    .filter((node) => isOnline(node) && !planned.has(node.nodeId) && mayRun(node))
    .map(({ nodeId }) => nodeId);
}

function servingBeside(input: DeployInput, order: PlannedHost[]): string[] {
  const { members, stragglers, request } = input;
  if (stragglers === null) {
    const withWeb = webHostsOf(input);
    return offlineHosts(input, order)
      .filter((nodeId) => withWeb.has(nodeId))
      .slice(0, maxServing);
  }
  return members
    .filter((node) => !stragglers.has(node.nodeId) && summarisedWeb(summaryOf(node, request.service)) === 'healthy')
    .slice(0, maxServing)
    .map(({ nodeId }) => nodeId);
}

function optionsOf(
  { request: { action, options = {} }, target: { settings }, stragglers }: DeployInput,
  plan: DeployPlan,
  before: ReleaseTiming,
): RolloutOptions {
  const stopMs = Math.max(settings.stopMs, before.stopMs);
  const canRevert = stragglers === null && allowsRevert(action);
  const { canaryMs = 0, canary = canaryMs > 0, onFailure = 'revert' } = options;
  return {
    ...defaultRolloutOptions,
    rollbackTimeoutMs:
      stopMs + Math.max(settings.readyMs, before.readyMs) + (plan.rotation?.drainMs ?? 0) + commitMarginMs,
    // A first release that fails is always stopped everywhere.
    onFailure: canRevert && (plan.isNew || onFailure === 'revert') ? 'revert' : 'abort',
    canary: canary || options.canaryShare !== undefined,
    canaryMs,
    maxUnavailableWorkers: plan.atOnce,
  };
}

function tasksOf(input: DeployInput, { order, action }: DeployPlan): HostTask[] {
  const nodes = new Map(input.members.map((node) => [node.nodeId, node]));
  return order.flatMap(({ nodeId, state, does, from: installed }) => {
    if (state === 'offline') return [];
    const from = installed ?? emptyReleaseRef;
    const report = input.reports.get(nodeId);
    const release = ['restart', 'stop', 'secrets'].includes(action) ? from.buildHash : releaseFor(input, report);
    const to = does === 'retire' ? emptyRelease : release;
    // A start or a restart delivers the secrets again, which repairs a damaged copy.
    const isIntact = state !== 'stopped' || !input.secrets?.revision;
    const hasSecrets = action === 'restart' ? report?.secrets === undefined : isIntact && !lacksSecrets(input, report);
    const isOnDisk = to === emptyRelease || (to === from.buildHash && hasSecrets);
    const secrets = report?.secrets === undefined ? {} : { secretsBefore: report.secrets.committed };
    const phase = does === 'nothing' ? 'skipped' : isOnDisk ? 'staged' : 'pending';
    const node = nodes.get(nodeId);
    const task = newTask({ nodeId, address: node?.address ?? '', from, to, phase });
    const beside = node && besideNotesOf(input, node, from.buildHash, to);
    return [{ ...task, ...secrets, ...beside, stateBefore: state, ...(report?.web && { webBefore: report.web }) }];
  });
}
