/**
 * Starts and stops the process beside, chooses it for the traffic, and makes the slots follow a start of the instance
 * (design/traffic.md).
 */

import { orElse, quietly, removeDurable } from '../../../base/files.ts';
import { readFields } from '../../../base/strict-fields.ts';
import { ClusterError } from '../../../errors.ts';
import type { ServiceSpec, Slot } from '../../../ports/services.ts';
import { readSpec } from '../../../release/service-tree.ts';
import { releasePath } from '../../../release/store.ts';
import { isWebHere } from '../../../services/assignment.ts';
import { createServiceBase } from '../../../services/base-directory.ts';
import { openRevision } from '../../../services/secrets/revisions.ts';
import type { HostRequest, ServiceProcess } from '../../../services/service-host.ts';
import { allows, stateAfter } from '../../../services/slot-transitions.ts';
import { overlaps } from '../../../services/spec.ts';
import { requireBuildHash } from '../../commands/context.ts';
import { saveEpoch } from '../../epoch.ts';
import { openTrial } from '../../trial/trial-view.ts';
import { requireData } from '../data/missing-data.ts';
import { readProcess, readRecord, readRevisions, runFile, specOf, writeRunFile } from '../files.ts';
import type { ServiceGuardDeps } from '../ports.ts';
import { verifiesQuickly, verifyForUse } from '../releases/verify.ts';
import { requireNotForbidden } from '../start/start-plan.ts';
import { endCounting } from '../verdict/counting.ts';
import { readCounted } from '../verdict/counts.ts';
import { recordBesideFailure } from '../verdict/run.ts';
import { chooseSlot, readTarget } from './slot-choice.ts';
import {
  type BesideOrder,
  type Health,
  otherSlot,
  type SlotOrder,
  type SlotState,
  type SlotStates,
  type Version,
} from './slot-states.ts';
import {
  besideOf,
  isSameVersion,
  mayHaveShare,
  orderFor,
  readBeside,
  readOpenOrder,
  readOrder,
  readSlotStates,
  recordedSlots,
  recordOf,
  unorderedSlots,
} from './slots.ts';
import { asChosen, asEnding, placeOf } from './stored-slots.ts';
import { drain, routeTraffic, tryRouting } from './traffic.ts';

type Request<V> = HostRequest & { verb: V };

/** A request waits at most this long, because the queue has others, ms. */
const requestWaitMs = 2_000;

/** Returns the settings of a verified release. Throws ClusterError 'release-invalid' if it is another service's. */
export function requireOwnRelease({ base, service }: ServiceGuardDeps, release: string): ServiceSpec | null {
  const spec = readSpec(releasePath(base, release));
  if (spec === null || spec.name === service) return spec;
  const detail = { seen: spec.name, wanted: service };
  throw new ClusterError('release-invalid', 'the release belongs to another service', detail);
}

/** See the command `startBeside`. Throws ClusterError, and errno errors. */
export async function startBeside(deps: ServiceGuardDeps, request: Request<'start-beside'>): Promise<void> {
  const { base, disk, service, clock } = deps;
  const { release, updateId, bootsMax } = request;
  requireBuildHash(release);
  createServiceBase(base, disk);
  saveEpoch({ base, disk, nodeId: 'this node' }, request.epoch);
  const trial = openTrial(base);
  if (trial !== null)
    throw new ClusterError('refused', `${service} is on trial on this node`, { seen: `deployment ${trial.updateId}` });
  // The switch and the commit compare it in any case.
  if (!deps.releases.isFresh?.(release) || !verifiesQuickly(deps)) await verifyForUse(deps, release);
  const spec = requireOwnRelease(deps, release);
  requireNotForbidden(deps, release);
  requireData(deps, release);
  if (spec === null || !overlaps(spec)) {
    const wanted = 'a release with `domain`, and without `port` or `overlap: false`';
    throw new ClusterError('refused', `this release of ${service} cannot run beside another`, { wanted });
  }
  const version = { release, secrets: request.secrets ?? readRevisions(base).committed };
  openRevision(deps, version.secrets);
  if (!isWebHere(base, spec)) return;
  if (!(await hasSwitched(deps)))
    throw new ClusterError('unavailable', `${service} is still moving its traffic on this node`, { next: 'try again' });
  await deps.unit.refresh?.().catch(() => {});
  const start = readRecord(deps);
  const last = readOrder(deps);
  // A late duplicate must not replace the rollback target.
  const isDone = last?.updateId === updateId && last.series === start?.slotSeries && isSameVersion(last, version);
  if (isDone) return;
  if (readCounted(deps)?.order.updateId !== updateId) endCounting(deps);
  const slot = start?.slot === undefined ? (readOpenOrder(deps)?.slot ?? 'web.2') : otherSlot(start.slot);
  const kept = findKept(deps, request, version);
  const order = { ...newOrder(deps, kept ?? { ...version, slot, series: clock.randomId(8) }), updateId, bootsMax };
  if (kept === null || kept.series !== last?.series || last.updateId !== updateId)
    writeOrder(deps, { ...order, heldBefore: orElse(() => deps.unit.holdings?.(start?.slot), undefined) });
  // If the proxy needs a reload for this release, it happens now and not at the switch.
  await tryRouting(deps);
  const findDue = (): Slot[] => (recordOf(deps, order) === null ? [slot] : []);
  if (findDue().length > 0) await deps.unit.restartReplicas?.([slot], findDue);
}

/** The process beside, if it may stay for this request. */
function findKept(deps: ServiceGuardDeps, request: Request<'start-beside'>, version: Version): SlotOrder | null {
  const states = readSlotStates(deps);
  const beside = besideOf(states);
  if (beside === undefined || !allows(beside.name, 'reuse')) return null;
  const { former, openOrder: order } = states;
  if (beside.name === 'standby' || beside.name === 'retiring')
    return former !== null && !request.fresh && isSameVersion(former, version) ? former : null;
  if (order === null || !isSameVersion(order, version)) return null;
  const record = recordOf(deps, order);
  const crashes = (record?.crashes ?? 0) - order.crashesBefore;
  if (record?.state === 'stopped' || crashes >= order.bootsMax) return null;
  return order.updateId === request.updateId || (!request.fresh && crashes === 0) ? order : null;
}

/** A rollback moves the traffic before process.json follows. Until then, the slot that seems to be beside serves. */
async function hasSwitched(deps: ServiceGuardDeps): Promise<boolean> {
  const { clock } = deps;
  for (const untilMs = clock.nowMs() + requestWaitMs; clock.nowMs() < untilMs; await clock.sleep(50)) {
    const choice = chooseSlot(deps, readTarget(deps));
    if (choice === null || choice.kind === 'restart' || choice.slot === readRecord(deps)?.slot) return true;
  }
  // The program that began the switch may have died.
  await deps.unit.restart();
  return false;
}

function newOrder(deps: ServiceGuardDeps, of: SlotOrder): BesideOrder {
  const { clock, bootId } = deps;
  const { slot, series, release, secrets = '' } = of;
  const asked = { id: clock.randomId(8), bootId, updateId: '', bootsMax: 1, askedAtMs: clock.nowMs() };
  return { slot, series, release, secrets, ...asked, crashesBefore: recordOf(deps, of)?.crashes ?? 0 };
}

/** The order in which the next state of the process beside is stored. One that has served gets a new order. */
function orderOf(deps: ServiceGuardDeps, states: SlotStates, { slot, record }: SlotState): BesideOrder | null {
  return states.openOrder ?? (record && newOrder(deps, { ...record, slot, series: record.series ?? '' }));
}

/** Throws ClusterError 'disk'. */
export function writeOrder(deps: ServiceGuardDeps, order: BesideOrder): void {
  writeRunFile(deps, 'beside.json', order);
  if (JSON.stringify(readOrder(deps)) === JSON.stringify(order)) return;
  const next = 'free up disk space or make the disk writable';
  throw new ClusterError('disk', `cannot record the second process of ${deps.service}`, { next });
}

/** See the command `stopBeside`. Throws ClusterError, and errno errors. */
export async function stopBeside(deps: ServiceGuardDeps, { updateId, cause }: Request<'stop-beside'>): Promise<void> {
  if (openTrial(deps.base) !== null || !(await hasSwitched(deps))) return;
  await deps.unit.refresh?.().catch(() => {});
  const states = readSlotStates(deps);
  const beside = besideOf(states);
  const order = beside && orderOf(deps, states, beside);
  if (!order) return;
  if (mayHaveShare(beside)) {
    quietly(() => removeDurable(runFile(deps, 'share.json'), deps.disk));
    await tryRouting(deps);
  }
  // The watcher knows better why a share has failed.
  const isRecorded = mayHaveShare(beside) && readFields(runFile(deps, 'last-beside.json')).trialId === order.id;
  if (cause !== undefined && states.openOrder !== null && !('sinceMs' in beside) && !isRecorded) {
    const why = cause === 'errors' && { why: 'it failed too many requests on all hosts together' };
    await recordBesideFailure(deps, order, { updateId, cause, ...why });
  }
  await finishBeside(deps);
}

/** Lets the process beside finish its requests, and stops it once it has none or `stop` has passed. */
async function finishBeside(deps: ServiceGuardDeps): Promise<void> {
  const { base, clock } = deps;
  const { name = 'empty' } = besideOf(readSlotStates(deps)) ?? {};
  // A process must not stop while the proxy still sends it requests.
  if (stateAfter(name, 'finish') !== 'stopping') await routeTraffic(deps);
  const ending = recordEnding(deps, 'finish');
  if (ending === null) return;
  if (ending.state === 'stopping') return stopSlot(deps, ending.slot);
  const leftMs = ending.sinceMs + (specOf(base, ending.release)?.stopMs ?? 0) - clock.nowMs();
  const isDrained = await drain(deps, ending.slot, Math.min(leftMs, requestWaitMs));
  if (isDrained || leftMs <= requestWaitMs) await endBeside(deps);
}

/** Stops the process beside at once. Throws ClusterError 'service-manager'. */
export async function endBeside(deps: ServiceGuardDeps): Promise<void> {
  const ending = recordEnding(deps, 'stop');
  if (ending !== null) await stopSlot(deps, ending.slot);
}

interface Ending {
  state: 'retiring' | 'draining' | 'stopping';
  slot: Slot;
  release: string;
  sinceMs: number;
}

/** Stores the state that the request leads to. Returns null if nothing is beside. */
function recordEnding(deps: ServiceGuardDeps, request: 'finish' | 'stop'): Ending | null {
  const states = readSlotStates(deps);
  const beside = besideOf(states);
  const order = beside && orderOf(deps, states, beside);
  if (!order) return null;
  const state = stateAfter(beside.name, request);
  if (state !== 'retiring' && state !== 'draining' && state !== 'stopping') return null;
  const sinceMs = 'sinceMs' in beside && beside.name === state ? beside.sinceMs : deps.clock.nowMs();
  if (state !== beside.name) writeRunFile(deps, 'beside.json', asEnding(order, state, sinceMs));
  return { state, slot: beside.slot, release: order.release, sinceMs };
}

async function stopSlot(deps: ServiceGuardDeps, slot: Slot): Promise<void> {
  // A full disk has no room for the state, and a slot without an order ends too.
  if (orderFor(deps, slot) !== null) removeDurable(runFile(deps, 'beside.json'), deps.disk);
  await deps.unit.restartReplicas?.([slot]);
}

/**
 * Lets the process beside have the traffic as soon as `version` is installed. Throws ClusterError 'refused' unless it is
 * this incarnation of that version, and runs.
 */
export function chooseBeside(
  deps: ServiceGuardDeps,
  updateId: string,
  version: Version,
  incarnation: string,
  health: Health = 'checked',
): void {
  const states = readSlotStates(deps);
  const beside = besideOf(states);
  const order = beside !== undefined && allows(beside.name, 'choose') ? orderOf(deps, states, beside) : null;
  const process = order && recordOf(deps, order);
  const runs = process?.state === 'running' && process.incarnation === incarnation && isSameVersion(process, version);
  if (order === null || !runs)
    throw notBesideError(
      deps.service,
      process,
      `incarnation ${incarnation} of release ${version.release.slice(0, 12)}`,
    );
  writeOrder(deps, asChosen(order, { updateId, process, health, serving: readProcess(deps) }));
}

export const notBesideError = (service: string, found: ServiceProcess | null, wanted: string): ClusterError =>
  new ClusterError('refused', `the process of ${service} that passed the health checks has ended`, {
    seen: found?.why || 'it was replaced or stopped',
    wanted: `${wanted}, running beside`,
    next: 'deploy again',
  });

/** Before a trial without `beside`. A process that has served this version gets the traffic, and any other one ends. */
export async function prepareWithoutBeside(deps: ServiceGuardDeps, updateId: string, version: Version): Promise<void> {
  const { former, handover } = readSlotStates(deps);
  if (former !== null && former.incarnation === handover?.replaced.incarnation && isSameVersion(former, version))
    return chooseBeside(deps, updateId, version, former.incarnation, handover.replaced.health);
  await endBeside(deps);
  if (readSlotStates(deps).handover !== null) removeDurable(runFile(deps, 'beside.json'), deps.disk);
}

/** Chooses the process that a restart of this deployment has replaced. Returns false if there is none. */
export function undoRestart(deps: ServiceGuardDeps, updateId: string): boolean {
  const { handover } = readSlotStates(deps);
  if (handover?.updateId !== updateId) return false;
  const { order, replaced } = handover;
  const slot = otherSlot(order.slot);
  const old = readProcess(deps, slot);
  if (old?.state !== 'running' || old.incarnation !== replaced.incarnation) return false;
  if (!isSameVersion(old, readTarget(deps)) || !isSameVersion(old, order)) return false;
  const back = newOrder(deps, { ...old, slot, series: old.series ?? '' });
  writeOrder(deps, asChosen(back, { updateId: '', process: old, health: replaced.health, serving: readProcess(deps) }));
  return true;
}

/** The slots that must start or end. One that runs the right thing is never among them. */
export function outdatedSlots(deps: ServiceGuardDeps): Slot[] {
  const serving = readRecord(deps)?.slot;
  const order = serving === undefined ? null : orderFor(deps, serving);
  const mustStart = order !== null && recordOf(deps, order)?.state !== 'running';
  return [...(mustStart ? [order.slot] : []), ...unwantedSlots(deps)];
}

/** The slots that must end. The process that served before stays, for a rollback. */
export function unwantedSlots(deps: ServiceGuardDeps): Slot[] {
  const states = readSlotStates(deps);
  return recordedSlots(deps).filter((slot) => !('order' in states[slot]) && states.former?.slot !== slot);
}

/** Routes the traffic, and continues a start that has waited. Call it after each start of a slot. Throws ClusterError. */
export async function followSlot(deps: ServiceGuardDeps): Promise<void> {
  await tryRouting(deps);
  const web = readProcess(deps);
  if (web === null) return;
  // In the second case, a guard may have died between its rollback and its restart.
  const isDue =
    placeOf(web) === 'leaving'
      ? unorderedSlots(deps).length === 0
      : web.slot !== undefined &&
        web.state === 'exited' &&
        openTrial(deps.base) === null &&
        !isSameVersion(web, readTarget(deps));
  if (isDue) await deps.unit.restart();
}

/** Ends the process beside before a removal, and waits briefly for that. */
export async function endBeforeRemoval(deps: ServiceGuardDeps): Promise<void> {
  const { clock } = deps;
  if (readBeside(deps) === null) return;
  await endBeside(deps);
  const untilMs = clock.nowMs() + requestWaitMs;
  while (readBeside(deps) !== null && clock.nowMs() < untilMs) await clock.sleep(50);
  if (readBeside(deps) === null) quietly(() => removeDurable(runFile(deps, 'beside.json'), deps.disk));
}
