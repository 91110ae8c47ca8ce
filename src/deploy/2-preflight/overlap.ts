/** The part of a deployment's plan that says where `web` starts beside the old process, with its notes and refusals. Pure. */

import { previousRelease } from '../../base/previous-release.ts';
import { type Refusal, refusal } from '../../base/refusal.ts';
import { lowestProtocol } from '../../cluster/update/features.ts';
import type { InstanceNotes } from '../../ports/deployment.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { webProcess } from '../../ports/services.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { namesStateDirectory } from '../../services/manifest-variables.ts';
import { fixedPortsOf } from '../../services/spec.ts';
import { type DeployInput, isUsersDeploy } from '../1-gather/input.ts';
import { findRelease } from '../model/definition.ts';
import { selects } from '../model/processes.ts';
import { nameSome } from '../model/task-rules.ts';
import type { DeployPlan, PlannedHost } from '../service-api.ts';
import { hostsWithoutRollback } from './one-way.ts';
import { cannotShareOverlay, mayMoveOverlayData } from './overlay-data.ts';
import { plannedWeb, sparesWeb } from './plan-processes.ts';
import { mayMoveFiles } from './writable.ts';

const restartsWeb = (input: DeployInput): boolean =>
  input.request.action !== 'stop' && input.request.action !== 'remove' && !sparesWeb(input);

/** Only a `deploy` takes `overlap: false` back. A lock that made it necessary is in the earlier releases too. */
export function inheritsInPlace(input: DeployInput): boolean {
  const { definition, reports, request } = input;
  if (isUsersDeploy(input) || definition === null) return false;
  if (definition.inPlace) return true;
  if (request.action !== 'rollback') return false;
  const running = new Set([definition.current, ...[...reports.values()].map(({ installed }) => installed)]);
  return [...running].some((release) => {
    const settings = findRelease(definition, release)?.settings;
    const { overlap, overlaps, domain, quorum } = settings ?? {};
    return overlap === false || (domain !== undefined && fixedPortsOf(settings).length === 0 && !quorum && !overlaps);
  });
}

export const overlapsIn = (input: DeployInput): boolean =>
  input.target.settings.overlaps === true &&
  restartsWeb(input) &&
  !inheritsInPlace(input) &&
  !mayMoveFiles(input) &&
  !mayMoveOverlayData(input) &&
  !cannotShareOverlay(input);

/**
 * Whether all hosts switch together. The previous release has served already, so no host has to prove it while the
 * others keep a bad one. After an aborted deployment, that release is still the current one.
 */
export function isUrgent(input: DeployInput): boolean {
  const { request, definition, target, blocked } = input;
  if (request.action !== 'rollback' || definition === null || blocked !== null || !overlapsIn(input)) return false;
  const hasCanary = request.options?.canary || request.options?.canaryMs;
  const hasAtOnce = [target, findRelease(definition, definition.current)].some((one) => one?.settings.atOnceGiven);
  return !hasCanary && !hasAtOnce && [definition.previous, definition.current].includes(target.version.buildHash);
}

const hasFailedBefore = ({ definition, target }: DeployInput): boolean =>
  definition?.runsAlone?.includes(target.version.buildHash) === true;

/** Whether the trials of the deployment may share their hosts with those of other services (design/rollouts.md). */
export function sharesHosts(input: DeployInput, { overlap, oneWay, order }: DeployPlan): boolean {
  const { request, target, blocked, members } = input;
  // Only a user repeats a deployment whose failure has proved nothing, so nothing loops.
  if (!overlap || !isUsersDeploy(input) || request.restore !== undefined) return false;
  // Workers restart in place.
  if (target.settings.processes !== undefined) return false;
  if (oneWay !== undefined || hostsWithoutRollback(input, order).length > 0) return false;
  // A leader of 0.9.0 would not remember that a release has to run alone.
  if (lowestProtocol(members) <= previousRelease.protocol) return false;
  return blocked === null && !hasFailedBefore(input);
}

/** Whether the proxy holds or forwards the requests while `web` restarts in place. */
export const isBehindProxy = ({ domains, target }: DeployInput): boolean =>
  domains !== undefined && target.settings.domain !== undefined;

/** Hosts may run different releases, so each task says whether its switch, and its revert, only move the traffic. */
export function besideNotesOf(input: DeployInput, node: NodeInfo, from: string, to: string): InstanceNotes {
  if (!overlapsIn(input) || to === emptyRelease) return {};
  const { definition, target } = input;
  const runsInSlot = (release: string): boolean | undefined => {
    const { settings } = (release === target.version.buildHash ? target : findRelease(definition, release)) ?? {};
    return settings && settings.overlaps === true && selects(settings, webProcess, node);
  };
  const back = from === emptyRelease ? undefined : runsInSlot(from);
  return { beside: runsInSlot(to) === true, ...(back !== undefined && { revertsBeside: back }) };
}

export function overlapNotes(input: DeployInput, { service, action, order, overlap }: DeployPlan): string[] {
  const changed = order.filter(({ does, from }) => does === 'change' && from !== null);
  if (changed.length === 0 || !restartsWeb(input) || action === 'start') return [];
  if (overlap) {
    const tight = changed.flatMap(({ nodeId }) => {
      const memory = input.facts.get(nodeId)?.memory;
      return memory !== undefined && memory.availableBytes < memory.webBytes ? nodeId : [];
    });
    const remedy = 'add memory, or set `overlap: false` to restart in place';
    const ofMemory = `There is too little free memory for a second instance on ${nameSome(tight)}: ${remedy}`;
    const ofTrial = 'This release has failed before, so its trial runs alone, and a failure blocks it';
    return [
      ...(tight.length > 0 ? [ofMemory] : []),
      ...(input.blocked === null && hasFailedBefore(input) ? [ofTrial] : []),
    ];
  }
  if (!isBehindProxy(input)) return [];
  const alone = order.filter(({ state, web = state }) => web === 'healthy').length < 2;
  const meanwhile = alone ? 'lets its requests wait' : 'sends its requests to other hosts';
  return [`${service} restarts in place, because ${whyInPlace(input)}; meanwhile the proxy ${meanwhile}`];
}

function whyInPlace(input: DeployInput): string {
  const { definition } = input;
  const { settings } = input.target;
  if (settings.unit !== undefined || definition?.adopted !== undefined) return 'it runs under an adopted unit';
  if (settings.quorum !== undefined) return 'it has `quorum`';
  if (settings.overlaps && mayMoveOverlayData(input)) return 'files may have to move out of its overlay';
  if (settings.overlaps && cannotShareOverlay(input)) return 'its overlay has data, a pid file or a lock';
  if (settings.overlaps && !inheritsInPlace(input)) return 'files may have to move from `writable` to `data`';
  if (settings.overlaps) return 'its latest deployment has `overlap: false`';
  if (settings.port !== null) return 'it has a fixed `port`';
  if (settings.publishedPorts !== undefined) return 'only one release can have the ports of `publicPorts`';
  if (settings.hasData && !settings.database) return 'it has `data` without `overlap: true`';
  const { run, expand, web } = input.comparison?.spec ?? {};
  const usesState = !settings.database && namesStateDirectory(run, { ...expand, ...web?.expand });
  return usesState ? 'it uses its state directory without `overlap: true`' : 'it has `overlap: false`';
}

/** A canary share needs both releases behind the proxy at the same time. */
export function refuseShare(input: DeployInput, order: PlannedHost[]): Refusal[] {
  const { service, action, options } = input.request;
  if (options?.canaryShare === undefined) return [];
  const refuse = (seen: string, wanted: string, next = 'leave out --canary-share'): Refusal[] => [
    refusal('canary-share', null, seen, wanted, next),
  ];
  const instead = 'use --canary instead, which pauses after the first host';
  if (action !== 'deploy') return refuse(`a canary share for ${action}`, 'a deployment');
  if (options.canary) return refuse('both --canary and --canary-share', 'one kind of canary', 'leave out one of them');
  if (!isBehindProxy(input))
    return refuse(`${service} has no domain`, 'a proxy that divides the clients', `add \`domain\`, or ${instead}`);
  if (!overlapsIn(input))
    return refuse(`${service} restarts in place, because ${whyInPlace(input)}`, 'two releases side by side', instead);
  const changed = order.filter(({ does }) => does === 'change');
  const isNoChange = changed.length === 0 && input.definition?.current != null;
  if (isNoChange || changed.some((host) => host.from !== null && plannedWeb(host) === 'healthy')) {
    const direct = changed.some(({ from }) => from && !findRelease(input.definition, from.buildHash)?.settings.domain);
    return direct ? refuse(`the running release of ${service} has no domain`, 'clients that use the proxy') : [];
  }
  return refuse(`no host serves a previous release of ${service}`, 'a release for the other clients');
}
