/** Computes the plan of a deployment before any host is touched, and the initial record from that plan. Pure. */
import { createHash } from 'node:crypto';
import { deploymentId } from '../../base/service-names.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { InstanceReport } from '../../ports/services.ts';
import { emptyRelease, emptyReleaseRef } from '../../services/base.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { servicesProtocol } from '../update/features.ts';
import { commitMarginMs, defaultOptions, type UpdateOptions } from '../update/options.ts';
import { newRecord, newTask, type UpdateStart } from '../update/preflight.ts';
import { isDown, type NodeTask, type ReleaseTiming, type UpdateRecord } from '../update/record.ts';
import { refusal } from '../update/refusals.ts';
import { findRelease, refOf } from './definition.ts';
import { hasInstance, isOnline } from './deps.ts';
import { type DeployInput, refuseDeployment } from './refusals.ts';
import type { DeployPlan, PlannedHost } from './service-api.ts';
import { defaultTiming, limitsOf } from './tasks.ts';

/** The assumed time to stop and start an instance, for the estimate, ms. */
const typicalRestartMs = 2_000;

export function preflight(input: DeployInput): DeployPlan {
  const { request, target, definition, stragglers } = input;
  const { service, action, options = {} } = request;
  const candidates =
    input.obstacles.length > 0 ? [] : input.members.filter(({ nodeId }) => stragglers?.has(nodeId) ?? true);
  const order = candidates
    .flatMap((node) => plannedHost(input, node) ?? [])
    .sort((one, two) => rankOf(one) - rankOf(two));
  const changed = order.filter(({ does }) => does === 'change');
  const atOnce = action === 'deploy' || action === 'rollback' ? target.settings.atOnce : 1;
  const ends = action === 'stop' || action === 'remove';
  const healthy = (hosts: PlannedHost[]): number => hosts.filter(({ state }) => state === 'healthy').length;
  const retiring = order.filter(({ does }) => does === 'retire').length;
  const staying = changed.length + healthy(order.filter(({ does }) => does === 'nothing'));
  // Health is not part of the hash: instances that crash in a loop must not invalidate the plan of their fix.
  const hashed = [
    service,
    action,
    target.version.buildHash,
    order.map(({ nodeId, from, does }) => `${nodeId} ${from?.buildHash} ${does}`).sort(),
    options.onFailure ?? 'revert',
    options.canary ?? false,
    options.canaryMs ?? 0,
  ];
  const plan: DeployPlan = {
    service,
    action,
    isNew: definition?.current == null,
    target: refOf(target.version),
    planHash: createHash('sha256').update(JSON.stringify(hashed)).digest('hex'),
    order,
    atOnce,
    keepServing: ends ? 0 : Math.min(staying, healthy(order) - Math.min(atOnce, healthy(changed))),
    sizeBytes: target.settings.sizeBytes,
    expectedMs:
      Math.ceil(changed.length / atOnce) * (typicalRestartMs + (ends ? 0 : target.settings.soakMs)) +
      retiring * typicalRestartMs,
    refusals: refuseDeployment(input, order),
    notes: notesOf(input, order),
  };
  if (!ends && healthy(changed) > 0 && staying <= atOnce && plan.keepServing === 0) {
    const cause = staying === 1 ? `${service} runs on a single host` : `\`atOnce\` covers all hosts of ${service}`;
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

/** Instances that are down come first, then new hosts, so that capacity grows before it shrinks. */
function rankOf({ does, state }: PlannedHost): number {
  if (does === 'retire') return 3;
  if (does === 'later') return 4;
  if (isDown(state)) return 0;
  return state === 'absent' ? 1 : 2;
}

/** Returns null for a node that has nothing to do with the service. */
function plannedHost(input: DeployInput, node: NodeInfo): PlannedHost | null {
  const { nodeId } = node;
  const { action, service } = input.request;
  const isPlaced = matchesPlacement(input.hosts, node);
  const report = input.reports.get(nodeId);
  if (report === undefined)
    return isPlaced || hasInstance(node, service) ? { nodeId, from: null, state: 'offline', does: 'later' } : null;
  const { state } = report;
  const committed = report.trial?.knownGood ?? report.installed;
  const installs = isPlaced && ['deploy', 'rollback', 'start'].includes(action);
  if (committed === emptyRelease && !installs) return null;
  const known = findRelease(input.definition, committed)?.version ?? { ...report.release, buildHash: committed };
  return {
    nodeId,
    from: committed === emptyRelease ? null : refOf(known),
    state,
    does: changeOf(input, report, isPlaced),
  };
}

function changeOf(
  { request: { action }, definition, target }: DeployInput,
  report: InstanceReport,
  isPlaced: boolean,
): PlannedHost['does'] {
  if (action === 'remove') return 'retire';
  if (action === 'restart') return 'change';
  // An instance that was stopped by hand would start again at the next boot.
  if (action === 'stop') return report.state === 'stopped' && definition?.stopped === true ? 'nothing' : 'change';
  // A stopped release cannot pass a trial, so the hosts switch at the next start.
  if (action === 'rollback' && definition?.stopped === true) return 'nothing';
  if (!isPlaced) return 'retire';
  const isAtTarget = report.installed === target.version.buildHash && report.trial === null;
  return isAtTarget && (report.state !== 'stopped' || action === 'rollback') ? 'nothing' : 'change';
}

function notesOf({ request: { service, action }, definition, target }: DeployInput, order: PlannedHost[]): string[] {
  const notes: string[] = [];
  const later = order.filter(({ does }) => does === 'later').map(({ nodeId }) => nodeId);
  if (later.length > 0)
    notes.push(
      `offline, and ${action === 'restart' ? 'not restarted' : 'brought up to date later'}: ${later.join(', ')}`,
    );
  if (definition?.stopped !== true) return notes;
  if (action === 'deploy') notes.push(`${service} is stopped, and this deployment starts it`);
  if (action === 'rollback')
    notes.push(`${service} stays stopped; \`claudecluster start ${service}\` starts ${target.version.version}`);
  return notes;
}

export function newDeployment(
  input: DeployInput,
  plan: DeployPlan,
  start: Pick<UpdateStart, 'startedAt' | 'suffix' | 'epoch'>,
): UpdateRecord {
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
  const head = { order: [], target: version, protocol: servicesProtocol, planHash: plan.planHash };
  // An offline node may run the service without matching `hosts`.
  const later = [...members.filter((node) => !isOnline(node)), ...plan.order.filter(({ does }) => does === 'later')];
  return {
    ...newRecord(head, optionsOf(input, plan, timingBefore), { ...start, service, by, kind, leader: input.self }),
    id: deploymentId(service, start.startedAt, start.suffix),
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
    },
  };
}

function optionsOf(
  { request: { action, options = {} }, target: { settings }, stragglers }: DeployInput,
  plan: DeployPlan,
  before: ReleaseTiming,
): UpdateOptions {
  const stopMs = Math.max(settings.stopMs, before.stopMs);
  const canRevert = stragglers === null && (action === 'deploy' || action === 'rollback');
  const { canaryMs = 0, canary = canaryMs > 0, onFailure = 'revert' } = options;
  return {
    ...defaultOptions,
    ...limitsOf({ ...settings, stopMs }),
    rollbackTimeoutMs: stopMs + Math.max(settings.readyMs, before.readyMs) + commitMarginMs,
    // A first release that fails is always stopped everywhere.
    onFailure: canRevert && (plan.isNew || onFailure === 'revert') ? 'revert' : 'abort',
    canary,
    canaryMs,
    skipOffline: true,
    maxUnavailableWorkers: plan.atOnce,
  };
}

function tasksOf({ members }: DeployInput, { order, action, target }: DeployPlan): NodeTask[] {
  const addresses = new Map(members.map(({ nodeId, address }) => [nodeId, address]));
  return order.flatMap(({ nodeId, state, does, from: installed }) => {
    if (state === 'offline') return [];
    const from = installed ?? emptyReleaseRef;
    const release = action === 'restart' || action === 'stop' ? from : target;
    const to = does === 'retire' ? emptyRelease : release.buildHash;
    const skip = does === 'nothing';
    const task = newTask({ nodeId, address: addresses.get(nodeId) ?? '', role: 'worker', from, skip, left: '' }, to);
    const isOnDisk = to === emptyRelease || to === from.buildHash;
    return [{ ...task, stateBefore: state, phase: isOnDisk && !skip ? 'staged' : task.phase }];
  });
}
