/**
 * Translates between the slots' files and their named states (design/traffic.md). Pure. No other module interprets the
 * stored flags, which stay as they are because a host's daemon and its package can be of different releases.
 */
import type { Slot } from '../../../ports/services.ts';
import type { ServiceProcess } from '../../../services/service-host.ts';
import type { SlotStateName } from '../../../services/slot-transitions.ts';
import type { ProcessRecord } from '../files.ts';
import type { Holdings } from '../ports.ts';

/** A release with a revision of the secrets. */
export type Version = Pick<ServiceProcess, 'release' | 'secrets'>;

/** What a slot must run. Its record is up to date while it has this `series`. */
export interface SlotOrder extends Version {
  slot: Slot;
  series: string;
}

/** What a deployment has asked of the slot beside. */
export interface BesideOrder extends SlotOrder {
  id: string;
  bootId: string;
  updateId: string;
  bootsMax: number;
  askedAtMs: number;
  /** The crashes that a process had when this order took it over. */
  crashesBefore: number;
  /** What the process that serves held before this one started. */
  heldBefore?: Holdings | undefined;
}

/** `beside.json`. The type is private, so that the compiler keeps callers from reading its flags. */
interface StoredOrder extends BesideOrder {
  vouched?: {
    updateId: string;
    incarnation: string;
    crashes: number;
    isUnchecked?: true;
    replaces: string;
    replacesChecked?: boolean;
  };
  endingSinceMs?: number;
  isStopping?: true;
  mayReturn?: true;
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

/**
 * `record` is the slot's latest start. Until the slot has restarted, it can be older than the order. `checked` is the
 * incarnation that is known to be healthy.
 */
export type SlotState = { slot: Slot; record: ProcessRecord | null } & (
  | { name: 'empty' | 'leaving' }
  | { name: 'serving'; order: SlotOrder; checked: string | undefined }
  | { name: 'candidate' | 'recalled' | 'canary' | 'chosen'; order: BesideOrder }
  | { name: 'retiring' | 'draining'; record: ProcessRecord; sinceMs: number }
  | { name: 'stopping'; record: ProcessRecord; sinceMs: number; cause: 'replaced' | 'discarded' }
  | { name: 'standby' | 'rejected' | 'exited' | 'unwanted'; record: ProcessRecord }
);

/** The proxy gives a checked incarnation traffic at once, and checks any other one first. */
export type Health = 'checked' | 'unchecked';

/** The latest choice of a process for the traffic. It outlasts the switch, so that its trial can judge and undo it. */
export type Handover = {
  order: BesideOrder;
  updateId: string;
  /** The crashes of the slot until then. */
  crashes: number;
  replaced: { incarnation: string; health: Health };
} & ({ name: Health; process: ProcessRecord } | { name: 'lost' });

export interface SlotStates extends Record<Slot, SlotState> {
  start: ProcessRecord | null;
  /** The order for the slot beside, unless that slot has served since. */
  openOrder: BesideOrder | null;
  /** The process that served before the latest switch, while it runs and has not been told to stop. */
  former: (ProcessRecord & SlotOrder) | null;
  handover: Handover | null;
}

export const otherSlot = (slot: Slot): Slot => (slot === 'web.1' ? 'web.2' : 'web.1');

/** Where a start of the instance runs `web`. While it is 'leaving', the next start waits until the slots have ended. */
export function placeOf(start: ProcessRecord | null): 'in-place' | 'in-slot' | 'leaving' {
  if (start?.isLeaving) return 'leaving';
  return start?.slot === undefined ? 'in-place' : 'in-slot';
}

/** The slot that the latest start of the instance has given the traffic. It is serving or leaving. */
export function mainSlotOf(states: SlotStates): SlotState | undefined {
  return [states['web.1'], states['web.2']].find(({ name }) => name === 'serving' || name === 'leaving');
}

export function openOrderOf({ start, order }: Pick<SlotFiles, 'start' | 'order'>): BesideOrder | null {
  return order === null || order.id === start?.taken || order.slot === start?.slot ? null : order;
}

export function slotStatesOf(files: SlotFiles): SlotStates {
  const former = formerOf(files);
  return {
    'web.1': stateOf(files, 'web.1', former),
    'web.2': stateOf(files, 'web.2', former),
    start: files.start,
    openOrder: openOrderOf(files),
    former,
    handover: handoverOf(files),
  };
}

function stateOf(files: SlotFiles, slot: Slot, former: SlotOrder | null): SlotState {
  const { start } = files;
  const record = files.records[slot];
  if (start?.slot === slot) {
    if (start.isLeaving) return { name: 'leaving', slot, record };
    const { release, secrets = '', slotSeries: series = '' } = start;
    return { name: 'serving', slot, record, order: { slot, release, secrets, series }, checked: start.checked };
  }

  const order = openOrderOf(files)?.slot === slot ? files.order : null;
  const hasServed = former?.slot === slot;
  if (order !== null && order.endingSinceMs === undefined && files.hasWeb) {
    if (order.vouched !== undefined) return { name: 'chosen', slot, record, order };
    if (order.wasShared) return { name: 'canary', slot, record, order };
    return { name: hasServed ? 'recalled' : 'candidate', slot, record, order };
  }

  if (record === null) return { name: 'empty', slot, record };
  if (order?.endingSinceMs !== undefined) {
    const sinceMs = order.endingSinceMs;
    if (order.isStopping)
      return { name: 'stopping', slot, record, sinceMs, cause: order.mayReturn ? 'replaced' : 'discarded' };
    return { name: order.mayReturn && hasServed ? 'retiring' : 'draining', slot, record, sinceMs };
  }
  if (order !== null || placeOf(start) !== 'in-slot') return { name: 'unwanted', slot, record };
  if (!hasServed) return { name: record.state === 'running' ? 'unwanted' : 'exited', slot, record };
  // The latest order brought this process the traffic, and now the other slot has it again.
  const hasLostTraffic = files.order?.id === start?.taken && files.order?.series === former.series;
  return { name: hasLostTraffic ? 'rejected' : 'standby', slot, record };
}

function formerOf(files: SlotFiles): SlotStates['former'] {
  const { start } = files;
  if (start?.slot === undefined || start.formerSeries === undefined || start.isLeaving) return null;
  const slot = otherSlot(start.slot);
  const series = start.formerSeries;
  const order: StoredOrder | null = openOrderOf(files);
  if (order !== null && (order.series !== series || order.isStopping)) return null;
  const record = files.records[slot];
  return record?.series === series && record.state === 'running' ? { ...record, slot, series } : null;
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
