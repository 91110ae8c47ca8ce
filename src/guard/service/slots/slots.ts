/**
 * Reads what the two slots of `web` should run, and what they do run (design/traffic.md). It changes nothing, so the
 * daemon uses it too. Its siblings:
 * - services/slot-transitions.ts names the states of a slot, and has the table of their transitions
 * - slot-states.ts derives those states from the files
 * - slot-requests.ts and share.ts carry out the daemon's requests
 * - slot-start.ts decides what a slot runs when it starts
 * - old-process.ts follows the old process after its deployment
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isBuildHash } from '../../../base/build-hash.ts';
import { nodePaths } from '../../../base/paths.ts';
import { isCount, isRevision, isText, readFields } from '../../../base/strict-fields.ts';
import { type ServiceSpec, type Slot, slots } from '../../../ports/services.ts';
import { isWebHere } from '../../../services/assignment.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import type { BesideProcess, ServiceProcess } from '../../../services/service-host.ts';
import { allows } from '../../../services/slot-transitions.ts';
import { isSlot, overlaps } from '../../../services/spec.ts';
import { endedTrialFile, type Trial } from '../../trial/trial-file.ts';
import { openTrial, readInstalled } from '../../trial/trial-view.ts';
import {
  isStopped,
  type ProcessRecord,
  processFile,
  readProcess,
  readRecord,
  readRevisions,
  runFile,
  specOf,
} from '../files.ts';
import type { InstanceFiles } from '../ports.ts';
import { isBarred } from '../start/floor.ts';
import {
  type BesideOrder,
  type Handover,
  mainSlotOf,
  openOrderOf,
  otherSlot,
  placeOf,
  type SlotOrder,
  type SlotState,
  type SlotStates,
  slotStatesOf,
  type Version,
} from './slot-states.ts';

/** `share.json`. */
export interface Share {
  orderId: string;
  incarnation: string;
  percent: number;
  /** The crashes of its slot until then. */
  crashes: number;
  /** The watcher has taken the share away. */
  failure?: { cause: string; why: string; atMs: number };
}

export const isSameVersion = (one: Version, other: Version): boolean =>
  one.release === other.release && (one.secrets ?? '') === (other.secrets ?? '');

/** The slots that have a record, including one that is corrupt or from another boot. */
export const recordedSlots = (files: InstanceFiles): Slot[] =>
  slots.filter((slot) => existsSync(runFile(files, processFile(slot))));

/** The latest start of each slot in this boot. */
export function readSlots(files: InstanceFiles): Map<Slot, ProcessRecord> {
  return new Map(
    slots.flatMap((slot) => {
      const record = readProcess(files, slot);
      return record === null ? [] : [[slot, record] as const];
    }),
  );
}

/** Whether the latest start of the instance relies on `followWeb` to start or stop a slot. */
export const usesSlots = (files: InstanceFiles): boolean => placeOf(readRecord(files)) !== 'in-place';

/** The latest order in this boot, even if it has been carried out. */
export function readOrder(files: InstanceFiles): BesideOrder | null {
  const fields = readFields(runFile(files, 'beside.json'));
  const { id, series, updateId, bootsMax, askedAtMs, crashesBefore } = fields;
  const isValid =
    fields.bootId === files.bootId &&
    isSlot(fields.slot) &&
    isBuildHash(fields.release) &&
    isRevision(fields.secrets) &&
    [id, series, updateId].every((one) => isText(one)) &&
    [bootsMax, askedAtMs, crashesBefore].every(isCount);
  return isValid ? (fields as unknown as BesideOrder) : null;
}

/** Never throws. */
export function readSlotStates(files: InstanceFiles): SlotStates {
  const start = readRecord(files);
  const order = readOrder(files);
  const records = { 'web.1': readRecord(files, 'web.1'), 'web.2': readRecord(files, 'web.2') };
  const open = openOrderOf({ start, order });
  const spec = open === null ? null : specOf(files.base, open.release);
  return slotStatesOf({ start, order, records, hasWeb: spec !== null && isWebHere(files.base, spec) });
}

/** The slot that has a process or an order, and does not serve. Without a slot that serves, the order comes first. */
export function besideOf(states: SlotStates): SlotState | undefined {
  const taken = slots.map((slot) => states[slot]).filter(({ name }) => allows(name, 'stop'));
  return taken.find((state) => 'order' in state) ?? taken[0];
}

/** The order for the slot beside, unless that slot has served since. */
export const readOpenOrder = (files: InstanceFiles): BesideOrder | null =>
  openOrderOf({ start: readRecord(files), order: readOrder(files) });

/** The releases and the secrets that the slots run or are about to run. */
export function versionsInSlots(files: InstanceFiles): Version[] {
  return slots.flatMap((slot) => [readProcess(files, slot), orderFor(files, slot)]).filter((one) => one !== null);
}

/** The slot's record, if it belongs to this order. */
export function recordOf(files: InstanceFiles, { slot, series }: SlotOrder): ProcessRecord | null {
  const record = readProcess(files, slot);
  return record?.series === series ? record : null;
}

/** What the slot runs at its next start, or null if it must not start. */
export function orderFor(files: InstanceFiles, slot: Slot): SlotOrder | BesideOrder | null {
  const state = readSlotStates(files)[slot];
  return 'order' in state ? state.order : null;
}

/** The slots whose process runs, although it will not be started again. */
export const unorderedSlots = (files: InstanceFiles): Slot[] =>
  [...readSlots(files)].flatMap(([slot, { state }]) => (state === 'running' && !orderFor(files, slot) ? slot : []));

/** The process that the traffic was moved to and then taken from again, while it runs. */
export function readRejected(files: InstanceFiles): (ProcessRecord & SlotOrder) | null {
  const states = readSlotStates(files);
  return besideOf(states)?.name === 'rejected' ? states.former : null;
}

/** The share of the process beside. It lasts until that process serves, so that no client returns to the old release. */
export function readShare(files: InstanceFiles): (Share & { order: BesideOrder }) | null {
  const fields = readFields(runFile(files, 'share.json'));
  const isValid = isText(fields.incarnation) && isCount(fields.percent) && isCount(fields.crashes);
  const order = isValid && fields.bootId === files.bootId ? readOpenOrder(files) : null;
  if (order === null || order.id !== fields.orderId || orderFor(files, order.slot) === null) return null;
  // A trial that is rolled back before its start leaves the order open.
  const ended = [nodePaths(files.base).trialEnding, join(files.base, endedTrialFile)].map((path) => readFields(path));
  if (ended.some(({ updateId, release }) => updateId === order.updateId && release === order.release)) return null;
  return { ...(fields as unknown as Share), order };
}

/** The slot that gets a part of the clients now. */
export function readLiveShare(files: InstanceFiles): { upstream: Slot; percent: number } | null {
  const share = readShare(files);
  const record = share === null || share.failure !== undefined ? null : recordOf(files, share.order);
  if (record?.state !== 'running' || record.incarnation !== share?.incarnation) return null;
  return { upstream: share.order.slot, percent: share.percent };
}

/** See `ServiceHost.beside`. Never throws. */
export function readBeside(files: InstanceFiles): BesideProcess | null {
  const states = readSlotStates(files);
  const state = besideOf(states);
  if (state === undefined) return null;
  const { slot, name: slotState } = state;
  if (state.name !== 'serving' && 'order' in state) {
    const { series, release, secrets = '', updateId, askedAtMs, crashesBefore } = state.order;
    const record = state.record?.series === series ? state.record : null;
    const waiting = { incarnation: '', release, secrets, state: 'exited', why: 'restarting', port: null } as const;
    const crashes = Math.max(0, (record?.crashes ?? 0) - crashesBefore);
    const share = mayHaveShare(state) ? readLiveShare(files) : null;
    const asked = { slot, slotState, updateId, askedAtMs, crashes, ...(share && { share: share.percent }) };
    return { ...(record ?? { ...waiting, startedAtMs: askedAtMs }), ...asked };
  }
  if (state.record === null) return null;
  const order = states.openOrder?.slot === slot ? states.openOrder : null;
  const asked = { updateId: order?.updateId ?? '', askedAtMs: order?.askedAtMs ?? state.record.startedAtMs };
  return {
    ...state.record,
    slot,
    slotState,
    ...asked,
    ...(state.name === 'stopping' && { stoppingSinceMs: state.sinceMs }),
  };
}

/** A canary keeps its share while it is chosen. */
export const mayHaveShare = ({ name }: SlotState): boolean => name === 'canary' || name === 'chosen';

/** The handover with which this trial has moved the traffic. Null for a trial that starts its own process. */
export function readSwitch(files: InstanceFiles, trial: Trial): Handover | null {
  const states = readSlotStates(files);
  const { start, handover } = states;
  if (handover?.updateId !== trial.updateId || handover.order.release !== trial.release) return null;
  // An assignment may take `web` away during the trial, and bring it back.
  const main = mainSlotOf(states);
  const serves = main?.name === 'serving' && main.order.series === handover.order.series;
  if (start?.trialId === trial.id && !serves) return null;
  const spec = specOf(files.base, trial.release);
  return spec === null || isWebHere(files.base, spec) ? handover : null;
}

/** The `web` that a trial is about, with its crashes in that trial. A switch has one before `beforeStart` has run. */
export function readTrialProcess(files: InstanceFiles, trial: Trial): ProcessRecord | null {
  const handover = readSwitch(files, trial);
  const record = handover === null ? readProcess(files) : recordOf(files, handover.order);
  if (handover === null || record === null) return record?.trialId === trial.id ? record : null;
  const crashes = record.crashes - handover.crashes;
  const startedAtMs = Math.max(record.startedAtMs, trial.startedAtMs);
  const history = { crashes, byHand: record.byHand && handover.name === 'lost', portWasTaken: false };
  return { ...record, ...history, slot: handover.order.slot, trialId: trial.id, startedAtMs };
}

/** What `web` should run on this host. */
export interface Target extends Version {
  /** null: it runs nothing. */
  spec: ServiceSpec | null;
}

export function targetOf(base: string, release: string, secrets: string): Target {
  const spec = isStopped(base, release, secrets) ? null : specOf(base, release);
  return { release, secrets, spec: spec !== null && isWebHere(base, spec) ? spec : null };
}

/** The installed version, or the known-good one as soon as the trial cannot be committed any more, unless it is barred. */
export function readTarget(files: InstanceFiles): Target {
  const { base } = files;
  const start = readRecord(files);
  const trial = openTrial(base);
  const isLost =
    trial !== null &&
    (existsSync(nodePaths(base).trialEnding) ||
      start?.fellBackFrom === trial.id ||
      readSwitch(files, trial)?.name === 'lost');
  const { installed, committed } = readRevisions(base);
  if (isLost && trial.release !== trial.knownGood && isBarred(base, trial.knownGood))
    return targetOf(base, trial.release, trial.secrets ?? committed);
  if (isLost) return targetOf(base, trial.knownGood, committed);
  return targetOf(base, readInstalled(base) ?? start?.release ?? emptyRelease, installed);
}

export function isOnTrial({ base }: InstanceFiles, { release, secrets }: Target): boolean {
  const trial = openTrial(base);
  return trial?.release === release && (trial.secrets ?? secrets) === secrets;
}

/** The slot that serves a target. `checked` is the incarnation that is known to be healthy. */
export type SlotChoice =
  /** The slot starts a new process, after its present one has stopped. */
  | { kind: 'restart'; slot: Slot }
  /** The chosen process gets the traffic, the serving one keeps it, or the former one gets it back. */
  | { kind: 'switch' | 'keep' | 'rollback'; slot: Slot; series: string; checked: string | undefined };

/** Whether a restart has been requested for this start of `web`. See `markOutgoing`. */
export const isOutgoing = (files: InstanceFiles, web: ServiceProcess | null): boolean =>
  web?.state === 'running' && readFields(runFile(files, 'restarts.json')).outgoing === web.incarnation;

/** Prefers a process that already runs the target. Returns null if the target runs in no slot. */
export function chooseSlot(files: InstanceFiles, target: Target): SlotChoice | null {
  if (target.spec === null || !overlaps(target.spec)) return null;
  const states = readSlotStates(files);
  const mustRestart = isOutgoing(files, readProcess(files));
  const onTrial = isOnTrial(files, target);
  return decideSlot({ states, target, mustRestart, onTrial });
}

export interface SlotFacts {
  states: SlotStates;
  target: Version;
  /** A restart has been requested for the process that serves. */
  mustRestart: boolean;
  /** The target is the version of the open trial. */
  onTrial: boolean;
}

/** The first rule that applies decides. Pure. */
export function decideSlot({ states, target, mustRestart, onTrial }: SlotFacts): SlotChoice {
  const { openOrder, handover, former } = states;
  const beside = besideOf(states)?.name;
  const main = mainSlotOf(states);

  if (beside === 'chosen' && handover !== null && handover.name !== 'lost' && isSameVersion(handover.order, target)) {
    const checked = handover.name === 'checked' ? handover.process.incarnation : undefined;
    return { kind: 'switch', slot: handover.order.slot, series: handover.order.series, checked };
  }

  if (main === undefined) {
    const freeSlot = openOrder === null ? 'web.1' : otherSlot(openOrder.slot);
    return { kind: 'restart', slot: freeSlot };
  }

  const inPlace: SlotChoice = { kind: 'restart', slot: main.slot };
  if (main.name !== 'serving') return inPlace;
  if (isSameVersion(main.order, target)) {
    // Only a damaged record lacks the series.
    if (mustRestart || main.order.series === '') return inPlace;
    return { kind: 'keep', slot: main.slot, series: main.order.series, checked: main.checked };
  }

  // A trial gets a running process only if that process is chosen.
  if (onTrial || beside === 'rejected') return inPlace;
  if (former === null || !isSameVersion(former, target)) return inPlace;
  // One that was restarted in its slot may never have been healthy, so the proxy checks it first.
  const checked = handover?.replaced.health === 'checked' ? handover.replaced.incarnation : undefined;
  return { kind: 'rollback', slot: former.slot, series: former.series, checked };
}
