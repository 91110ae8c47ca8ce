/** Builds the initial record of a deployment from its plan. Pure. */

import { previousRelease } from '../../base/previous-release.ts';
import { deploymentId } from '../../base/service-names.ts';
import type { Deployment, ReleaseTiming } from '../../ports/deployment.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import {
  commitMarginMs,
  defaultRolloutOptions,
  newRollout,
  newTask,
  type RolloutOptions,
} from '../../rollout/record.ts';
import { emptyRelease, emptyReleaseRef } from '../../services/base-directory.ts';
import {
  type DeployInput,
  givesUpMissingData,
  judgesRequests,
  lacksSecrets,
  migratedByOf,
  releaseFor,
} from '../1-gather/input.ts';
import { usesAssignments } from '../assignments/stored.ts';
import { plannedAccess } from '../domains/access.ts';
import { plannedAssets } from '../domains/assets.ts';
import { namesOf } from '../domains/rules.ts';
import { isOnline, summaryOf } from '../hosts.ts';
import { partOf } from '../model/data-changes.ts';
import { findRelease } from '../model/definition.ts';
import { breaksOlderReleases } from '../model/jobs.ts';
import { plannedRollbacks } from '../model/local-rollbacks.ts';
import { needsAssignment, summarisedWeb } from '../model/processes.ts';
import type { DeploymentRecord, HostTask } from '../model/record.ts';
import { allowsRevert, defaultTiming } from '../model/task-rules.ts';
import { quorumOfInput } from '../quorum/preflight.ts';
import { revisionBefore } from '../secrets/recovered.ts';
import { isRenewal } from '../secrets/renewal.ts';
import type { DeployPlan, PlannedHost } from '../service-api.ts';
import { portNotesOf } from './image-twins.ts';
import { hostsWithoutRollback, oneWayPartsOf } from './one-way.ts';
import { besideNotesOf, inheritsInPlace, sharesHosts } from './overlap.ts';
import { leavesOverlayData } from './overlay-data.ts';
import { plannedPages } from './pages.ts';
import { rotationOf, webAtOnceOf, webHostsOf } from './preflight.ts';

/** Bounds `Deployment.serving` and `passingSince`. */
const maxServing = 8;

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
  const head = { service, id, target: version, protocol: previousRelease.protocol, planHash: plan.planHash };
  // An offline node may run the service without matching `hosts`.
  const later = [...members.filter((node) => !isOnline(node)), ...plan.order.filter(({ does }) => does === 'later')];
  // A new host may have committed since its report, and only a host that has missed a stop is stopped later.
  const unplanned = action === 'stop' && kind === 'update' ? abandonedHosts(input, plan.order) : [];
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
      later: [...new Set([...later.map(({ nodeId }) => nodeId), ...unplanned])],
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
  Object.assign(parts, namesOf(input), plannedAssets(input, plan), plannedPages(input, plan), plannedAccess(input));
  if (plan.urls !== undefined) parts.urls = plan.urls;
  if (input.request.restore !== undefined) parts.restore = input.request.restore;
  const caughtUp = input.stragglers === null ? [] : order.filter(({ does }) => does === 'retire' || does === 'change');
  const seals = caughtUp.map(({ nodeId }) => input.reports.get(nodeId)?.sealed?.move);
  const whole = partOf(input.definition, input.request.restore, seals);
  if (whole !== undefined) parts.partOf = whole;
  if (plan.moves) parts.moves = plan.moves;
  if (plan.overlap) parts.overlap = true;
  if (sharesHosts(input, plan)) parts.sharesHosts = true;
  if (plan.urgent) parts.urgent = true;
  if (inheritsInPlace(input)) parts.inPlace = true;
  const quorum = quorumOfInput(input);
  if (quorum !== undefined) parts.quorum = quorum;
  const { canaryShare, ignoreErrors, acceptBreaking } = input.request.options ?? {};
  if (judgesRequests(input)) parts.judged = true;
  if (ignoreErrors) parts.ignoreErrors = true;
  if (acceptBreaking) parts.acceptBreaking = true;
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
  if (plan.snapshotHosts) parts.snapshots = plan.snapshotHosts.map((nodeId) => ({ nodeId }));
  if (plan.snapshotsAfter) parts.snapshotsAfter = plan.snapshotsAfter;
  if (plan.localCopies) parts.localCopies = true;
  if (plan.firstAttempts) parts.firstAttempts = plan.firstAttempts;
  if (action === 'remove' && input.definition?.snapshots) parts.snapshotsKeptIn = input.definition.snapshots.repository;
  if (breaksOlderReleases(jobs)) parts.behind = [...offlineHosts(input, order), ...abandonedHosts(input, order)];
  // A restart has no trial, so it keeps the secrets of the host.
  if (input.secrets !== null && action !== 'restart')
    parts.secrets = { revision: input.secrets.revision, before: revisionBefore(input) };
  if (isRenewal(input)) parts.renewsLogin = true;
  if (input.target.isOriginal === true) parts.isOriginal = true;
  if (action === 'remove' && input.request.options?.keepData === true) parts.keepData = true;
  if (givesUpMissingData(input)) parts.acceptEmptyData = true;
  if (input.request.options?.acceptEmptyData && leavesOverlayData(input)) parts.leavesOverlays = true;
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
 * committed release and the plan installs none there. A catch-up continues until this deployment replaces it.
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

function tasksOf(input: DeployInput, { order, action, urgent }: DeployPlan): HostTask[] {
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
    const node = nodes.get(nodeId);
    const beside = node && besideNotesOf(input, node, from.buildHash, to);
    // The start beside verifies the copy anyway.
    const hasRelease = to === from.buildHash || (urgent && beside?.beside && report?.staged.includes(to));
    const isOnDisk = to === emptyRelease || (hasRelease && hasSecrets);
    const secrets = report?.secrets === undefined ? {} : { secretsBefore: report.secrets.committed };
    const phase = does === 'nothing' ? 'skipped' : isOnDisk ? 'staged' : 'pending';
    const task = newTask({ nodeId, address: node?.address ?? '', from, to, phase });
    const ports = node && does === 'change' ? portNotesOf(input, node) : {};
    const before = { stateBefore: state, ...(report?.web && { webBefore: report.web }) };
    return [{ ...task, ...secrets, ...beside, ...ports, ...before }];
  });
}
