/**
 * Reads the files of the two slots of `web`, and answers questions about them (design/traffic.md). It changes nothing, so
 * the daemon uses it too. Data flows through its siblings in this order:
 * - stored-slots.ts turns the files' flags into plain facts
 * - slot-states.ts decides each slot's named state from those facts
 * - slot-choice.ts decides from the states which version should run, and in which slot
 *
 * These have the effects:
 * - slot-requests.ts and share.ts carry out the daemon's requests, by the table in services/slot-transitions.ts
 * - ../start/slot-start.ts starts a slot, and traffic.ts routes the requests
 * - old-process.ts follows the old process after its deployment
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isBuildHash } from '../../../base/build-hash.ts';
import { nodePaths } from '../../../base/paths.ts';
import { isCount, isRevision, isText, readFields } from '../../../base/strict-fields.ts';
import { type Slot, slots } from '../../../ports/services.ts';
import { isWebHere } from '../../../services/assignment.ts';
import type { BesideProcess } from '../../../services/service-host.ts';
import { allows } from '../../../services/slot-transitions.ts';
import { isSlot } from '../../../services/spec.ts';
import { endedTrialFile, type Trial } from '../../trial/trial-file.ts';
import { type ProcessRecord, processFile, readProcess, readRecord, runFile, specOf } from '../files.ts';
import type { InstanceFiles } from '../ports.ts';
import {
  type BesideOrder,
  type Handover,
  mainSlotOf,
  type SlotOrder,
  type SlotState,
  type SlotStates,
  type Version,
} from './slot-states.ts';
import { openOrderOf, placeOf, slotStatesOf } from './stored-slots.ts';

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
  if (!isOrderedBeside(state)) return endingProcessOf(state, states.openOrder);
  const share = mayHaveShare(state) ? readLiveShare(files) : null;
  return { ...orderedProcessOf(state), ...(share && { share: share.percent }) };
}

type OrderedBeside = Extract<SlotState, { order: BesideOrder }>;

const isOrderedBeside = (state: SlotState): state is OrderedBeside => state.name !== 'serving' && 'order' in state;

/** The process that a deployment wants. Until the slot has started for this order, it counts as restarting. Pure. */
function orderedProcessOf({ slot, name, order, record: latest }: OrderedBeside): BesideProcess {
  const { series, release, secrets = '', updateId, askedAtMs, crashesBefore } = order;
  const record = latest?.series === series ? latest : null;
  const restarting = {
    incarnation: '',
    state: 'exited',
    why: 'restarting',
    whyCode: 'restarting',
    port: null,
  } as const;
  const process = record ?? { ...restarting, release, secrets, startedAtMs: askedAtMs };
  const crashes = Math.max(0, (record?.crashes ?? 0) - crashesBefore);
  return { ...process, slot, slotState: name, updateId, askedAtMs, crashes };
}

/** A process that will not be started again. It belongs to a deployment only if that has asked for its end. Pure. */
function endingProcessOf(state: SlotState, openOrder: BesideOrder | null): BesideProcess | null {
  const { slot, name, record } = state;
  if (record === null) return null;
  const { updateId, askedAtMs } =
    openOrder?.slot === slot ? openOrder : { updateId: '', askedAtMs: record.startedAtMs };
  const stopping = state.name === 'stopping' && { stoppingSinceMs: state.sinceMs };
  return { ...record, slot, slotState: name, updateId, askedAtMs, ...stopping };
}

/** A canary keeps its share while it is chosen. */
export const mayHaveShare = ({ name }: SlotState): boolean => name === 'canary' || name === 'chosen';

/** The handover with which this trial has moved the traffic. Null for a trial that starts its own process. */
export function readSwitch(files: InstanceFiles, trial: Trial): Handover | null {
  const handover = switchOf(readSlotStates(files), trial);
  if (handover === null) return null;
  const spec = specOf(files.base, trial.release);
  return spec === null || isWebHere(files.base, spec) ? handover : null;
}

/** Pure. */
function switchOf(states: SlotStates, trial: Trial): Handover | null {
  const { start, handover } = states;
  if (handover?.updateId !== trial.updateId || handover.order.release !== trial.release) return null;
  const hasTrialStarted = start?.trialId === trial.id;
  if (!hasTrialStarted) return handover;
  // An assignment may take `web` away during the trial, and bring it back.
  const main = mainSlotOf(states);
  const serves = main?.name === 'serving' && main.order.series === handover.order.series;
  return serves ? handover : null;
}

/** The `web` that a trial is about, with its crashes in that trial. A switch has one before `beforeStart` has run. */
export function readTrialProcess(files: InstanceFiles, trial: Trial): ProcessRecord | null {
  const handover = readSwitch(files, trial);
  if (handover === null) {
    const web = readProcess(files);
    return web?.trialId === trial.id ? web : null;
  }
  const record = recordOf(files, handover.order);
  return record === null ? null : sinceSwitch(record, handover, trial);
}

/** The process has run before the trial, and nothing from that time counts against it. Pure. */
function sinceSwitch(record: ProcessRecord, handover: Handover, trial: Trial): ProcessRecord {
  return {
    ...record,
    slot: handover.order.slot,
    trialId: trial.id,
    startedAtMs: Math.max(record.startedAtMs, trial.startedAtMs),
    crashes: record.crashes - handover.crashes,
    byHand: record.byHand && handover.name === 'lost',
    portWasTaken: false,
  };
}
