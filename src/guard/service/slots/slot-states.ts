/**
 * Decides the named state of one slot of `web` from plain facts (design/traffic.md). Pure. stored-slots.ts derives the
 * facts from the files.
 *
 * A new state gets its name and its transitions in services/slot-transitions.ts, and its rule in `decideState`.
 */
import type { Slot } from '../../../ports/services.ts';
import type { ServiceProcess } from '../../../services/service-host.ts';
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

/** One slot as the files of this boot describe it. */
export interface StateFacts {
  slot: Slot;
  /** The slot's latest start. */
  record: ProcessRecord | null;
  /** Null unless the latest start of the instance has given this slot the traffic. */
  main: MainRole | null;
  /** Null unless the open order is for this slot. */
  asked: Asked | null;
  /** Whether the release of the open order runs `web` on this host. */
  hasWeb: boolean;
  /** The instance has given one of the slots the traffic, and is not leaving it. */
  isInstanceInSlot: boolean;
  /** How the slot's running process lost the traffic. Null if it never had it, or has been told to stop. */
  lostTrafficBy: 'switch' | 'rollback' | null;
}

export type MainRole = { kind: 'serve'; order: SlotOrder; checked: string | undefined } | { kind: 'leave' };

/** The latest request for the process beside. */
export type Asked =
  | { kind: 'run' | 'share' | 'choose'; order: BesideOrder }
  /** With `mayReturn`, the process was retiring, and a revert could recall it until it is told to stop. */
  | { kind: 'finish' | 'stop'; sinceMs: number; mayReturn: boolean };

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

/** The first rule that applies decides. */
export function decideState(facts: StateFacts): SlotState {
  const { slot, record, main, asked, lostTrafficBy } = facts;
  const hasServed = lostTrafficBy !== null;

  // The instance has given this slot the traffic.
  if (main?.kind === 'leave') return { name: 'leaving', slot, record };
  if (main?.kind === 'serve') return { name: 'serving', slot, record, order: main.order, checked: main.checked };

  // A deployment wants a process here. These states need no record, because the slot may not have started yet.
  if (facts.hasWeb) {
    if (asked?.kind === 'choose') return { name: 'chosen', slot, record, order: asked.order };
    if (asked?.kind === 'share') return { name: 'canary', slot, record, order: asked.order };
    if (asked?.kind === 'run') return { name: hasServed ? 'recalled' : 'candidate', slot, record, order: asked.order };
  }

  if (record === null) return { name: 'empty', slot, record };

  // A deployment ends the process.
  if (asked?.kind === 'stop') {
    const cause = asked.mayReturn ? 'replaced' : 'discarded';
    return { name: 'stopping', slot, record, sinceMs: asked.sinceMs, cause };
  }
  if (asked?.kind === 'finish') {
    const name = asked.mayReturn && hasServed ? 'retiring' : 'draining';
    return { name, slot, record, sinceMs: asked.sinceMs };
  }

  // An assignment has taken `web` from this host, or the instance no longer uses the slots.
  if (asked !== null || !facts.isInstanceInSlot) return { name: 'unwanted', slot, record };

  if (lostTrafficBy === 'switch') return { name: 'standby', slot, record };
  if (lostTrafficBy === 'rollback') return { name: 'rejected', slot, record };
  return { name: record.state === 'running' ? 'unwanted' : 'exited', slot, record };
}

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

/** The slot that the latest start of the instance has given the traffic. It is serving or leaving. */
export function mainSlotOf(states: SlotStates): SlotState | undefined {
  return [states['web.1'], states['web.2']].find(({ name }) => name === 'serving' || name === 'leaving');
}
