/**
 * Translates between the slots' files and plain facts. Pure. No other module interprets the stored flags, which stay as
 * they are because a host's daemon and its package can be of different releases.
 */
import type { Slot } from '../../../ports/services.ts';
import type { SlotStateName } from '../../../services/slot-transitions.ts';
import type { ProcessRecord } from '../files.ts';
import {
  type Asked,
  type BesideOrder,
  decideState,
  type Handover,
  type Health,
  type MainRole,
  otherSlot,
  type SlotOrder,
  type SlotStates,
  type StateFacts,
} from './slot-states.ts';

/** `beside.json`. The type is private, so that the compiler keeps callers from reading its flags. */
interface StoredOrder extends BesideOrder {
  /** The choice of the process for the traffic. */
  vouched?: {
    updateId: string;
    incarnation: string;
    crashes: number;
    /** The chosen process has not passed the daemon's check. */
    isUnchecked?: true;
    /** The incarnation that served then, and whether it had passed a check. */
    replaces: string;
    replacesChecked?: boolean;
  };
  /** When the process was asked to finish its requests, or to stop. */
  endingSinceMs?: number;
  /** It has been told to stop. */
  isStopping?: true;
  /** It was retiring. */
  mayReturn?: true;
  /** It has been given a share of the clients. */
  wasShared?: true;
}

/** The files of this boot. A missing or corrupt one is null. */
export interface SlotFiles {
  /** process.json, which `beforeStart` writes. It names the slot that serves. */
  start: ProcessRecord | null;
  /** beside.json, which the request queue writes. It stays after its order has been carried out. */
  order: StoredOrder | null;
  /** replica-web.N.json, which the slot's own starts and exits write. */
  records: Record<Slot, ProcessRecord | null>;
  /** Whether the release of the open order runs `web` on this host. */
  hasWeb: boolean;
}

/** Where a start of the instance runs `web`. While it is 'leaving', the next start waits until the slots have ended. */
export function placeOf(start: ProcessRecord | null): 'in-place' | 'in-slot' | 'leaving' {
  if (start?.isLeaving) return 'leaving';
  return start?.slot === undefined ? 'in-place' : 'in-slot';
}

/** An order is closed once its slot has served. `taken` remembers that after the traffic has moved on. */
export function openOrderOf({ start, order }: Pick<SlotFiles, 'start' | 'order'>): BesideOrder | null {
  if (order === null) return null;
  const hasServed = order.id === start?.taken || order.slot === start?.slot;
  return hasServed ? null : order;
}

export function slotStatesOf(files: SlotFiles): SlotStates {
  const former = formerOf(files);
  return {
    'web.1': decideState(stateFactsOf(files, 'web.1', former)),
    'web.2': decideState(stateFactsOf(files, 'web.2', former)),
    start: files.start,
    openOrder: openOrderOf(files),
    former,
    handover: handoverOf(files),
  };
}

function stateFactsOf(files: SlotFiles, slot: Slot, former: SlotOrder | null): StateFacts {
  const { start, records, hasWeb } = files;
  const order = openOrderOf(files);
  return {
    slot,
    record: records[slot],
    main: start?.slot === slot ? mainRoleOf(start, slot) : null,
    asked: order?.slot === slot ? askedOf(order) : null,
    hasWeb,
    isInstanceInSlot: placeOf(start) === 'in-slot',
    lostTrafficBy: former?.slot === slot ? lossOf(files, former) : null,
  };
}

function mainRoleOf(start: ProcessRecord, slot: Slot): MainRole {
  if (start.isLeaving) return { kind: 'leave' };
  const { release, secrets = '', slotSeries: series = '', checked } = start;
  return { kind: 'serve', order: { slot, release, secrets, series }, checked };
}

/** A request keeps the flags of earlier ones, so the latest in the life of a process comes first. */
function askedOf(order: StoredOrder): Asked {
  if (order.endingSinceMs !== undefined) {
    const kind = order.isStopping ? 'stop' : 'finish';
    return { kind, sinceMs: order.endingSinceMs, mayReturn: order.mayReturn === true };
  }
  if (order.vouched !== undefined) return { kind: 'choose', order };
  return { kind: order.wasShared ? 'share' : 'run', order };
}

/** If the latest order has brought the former process the traffic, only a rollback can have taken it away. */
function lossOf({ start, order }: SlotFiles, former: SlotOrder): 'switch' | 'rollback' {
  const wasOrdered = order?.id === start?.taken && order?.series === former.series;
  return wasOrdered ? 'rollback' : 'switch';
}

function formerOf(files: SlotFiles): SlotStates['former'] {
  const { start } = files;
  if (start?.slot === undefined || start.formerSeries === undefined || start.isLeaving) return null;
  const slot = otherSlot(start.slot);
  const series = start.formerSeries;

  const order: StoredOrder | null = openOrderOf(files);
  const isOrderedAway = order !== null && (order.series !== series || order.isStopping === true);
  if (isOrderedAway) return null;

  const record = files.records[slot];
  const stillRuns = record?.series === series && record.state === 'running';
  return stillRuns ? { ...record, slot, series } : null;
}

function handoverOf({ order, records }: SlotFiles): Handover | null {
  if (order?.vouched === undefined) return null;
  const { updateId, incarnation, crashes, isUnchecked, replaces, replacesChecked } = order.vouched;
  const replaced = { incarnation: replaces, health: replacesChecked ? 'checked' : 'unchecked' } as const;
  const choice = { order, updateId, crashes, replaced };
  const process = records[order.slot];
  const runs = process?.series === order.series && process.state === 'running' && process.incarnation === incarnation;
  return runs ? { ...choice, name: isUnchecked ? 'unchecked' : 'checked', process } : { ...choice, name: 'lost' };
}

// The functions below return the file that stores a state.

/** The slot that a start of the instance gives the traffic. */
export interface ServingSlot {
  slot: Slot;
  series: string;
  checked: string | undefined;
}

/** The fields of the next process.json that concern the slots. `serving` is null if `web` runs in no slot. */
export function slotFieldsOf(
  previous: ProcessRecord | null,
  order: BesideOrder | null,
  serving: ServingSlot | null,
): Partial<ProcessRecord> {
  const fields: Partial<ProcessRecord> = {};
  if (serving !== null) {
    fields.slot = serving.slot;
    fields.slotSeries = serving.series;
    const formerSeries = previous?.slot === serving.slot ? previous.formerSeries : previous?.slotSeries;
    if (formerSeries !== undefined && placeOf(previous) === 'in-slot') fields.formerSeries = formerSeries;
    if (serving.checked !== undefined) fields.checked = serving.checked;
  }
  // An order is closed for good once its slot has served.
  const taken = order !== null && order.slot === serving?.slot ? order.id : previous?.taken;
  if (taken !== undefined) fields.taken = taken;
  return fields;
}

export const asLeaving = (start: ProcessRecord): ProcessRecord => ({ ...start, isLeaving: true });

export function asCanary(order: BesideOrder): BesideOrder {
  const stored: StoredOrder = { ...order, wasShared: true };
  return stored;
}

export function asChosen(
  order: BesideOrder,
  choice: { updateId: string; process: ProcessRecord; health: Health; serving: ProcessRecord | null },
): BesideOrder {
  const { incarnation, crashes } = choice.process;
  const { incarnation: replaces = '', checked } = choice.serving ?? {};
  const vouched = { updateId: choice.updateId, incarnation, crashes, replaces, replacesChecked: checked === replaces };
  const stored: StoredOrder = {
    ...order,
    vouched: choice.health === 'checked' ? vouched : { ...vouched, isUnchecked: true },
  };
  return stored;
}

export function asEnding(
  order: StoredOrder,
  state: Extract<SlotStateName, 'retiring' | 'draining' | 'stopping'>,
  sinceMs: number,
): BesideOrder {
  const { vouched: _vouched, ...rest } = order;
  const stored: StoredOrder = { ...rest, endingSinceMs: sinceMs };
  if (state === 'retiring') stored.mayReturn = true;
  if (state === 'stopping') stored.isStopping = true;
  return stored;
}
