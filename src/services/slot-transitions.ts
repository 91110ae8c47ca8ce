/**
 * The life of a process in one of the two slots of `web` (design/traffic.md). The guard takes the outcome of each request
 * from this table, the daemon derives from it what to check and to report, and the simulation rejects any other change.
 */

export type SlotStateName =
  /** The slot has no process, and none is ordered. */
  | 'empty'
  /** A deployment starts and checks it. It gets no requests. */
  | 'candidate'
  /** A candidate that has been given a share of the clients. */
  | 'canary'
  /** It gets the traffic as soon as its version is installed. */
  | 'chosen'
  | 'serving'
  /** It served until the latest switch, and keeps running for a rollback. */
  | 'standby'
  /** It served until the latest switch, and a revert has made it a candidate again. */
  | 'recalled'
  /** It got the traffic, and lost it in a rollback. */
  | 'rejected'
  /** A standby that finishes its requests. A revert can still recall it. */
  | 'retiring'
  /** Any other process that finishes its requests. */
  | 'draining'
  /** It has been told to stop. */
  | 'stopping'
  /** It ended beside, and does not start again. */
  | 'exited'
  /** It was serving, and must end before the instance stops or starts in place. */
  | 'leaving'
  /** It was beside, and the instance has no use for it any more. */
  | 'unwanted';

/** What the guard can be asked to do with the process beside. `finish` waits for its open requests, and `stop` does not. */
export type SlotRequest = 'reuse' | 'share' | 'choose' | 'finish' | 'stop';

/** The other events are starts of the instance, the end of the process, and assignments that move `web`. */
type SlotEvent = SlotRequest | 'switch' | 'rollback' | 'leave' | 'exit' | 'withdraw' | 'reassign';

interface Transition {
  on: SlotEvent;
  from: readonly SlotStateName[];
  to: SlotStateName;
}

const ordered = ['candidate', 'recalled', 'canary', 'chosen'] as const;
const replaced = ['standby', 'rejected'] as const;
const ending = ['retiring', 'draining', 'stopping', 'unwanted'] as const;

/** A new process begins as a candidate, or as serving if it starts in place. */
const transitions: readonly Transition[] = [
  { on: 'reuse', from: ['candidate', 'canary', 'chosen'], to: 'candidate' },
  { on: 'reuse', from: ['standby', 'retiring', 'recalled'], to: 'recalled' },
  { on: 'share', from: ['candidate', 'recalled', 'canary'], to: 'canary' },
  { on: 'share', from: ['chosen'], to: 'chosen' },
  { on: 'choose', from: [...ordered, ...replaced], to: 'chosen' },
  { on: 'finish', from: ['standby', 'retiring'], to: 'retiring' },
  { on: 'finish', from: ['recalled', 'canary', 'chosen', 'rejected', 'draining'], to: 'draining' },
  { on: 'finish', from: ['candidate', 'exited', 'unwanted', 'stopping'], to: 'stopping' },
  { on: 'stop', from: [...ordered, ...replaced, ...ending, 'exited'], to: 'stopping' },

  { on: 'switch', from: ['chosen'], to: 'serving' },
  { on: 'switch', from: ['serving'], to: 'standby' },
  { on: 'rollback', from: ['standby', 'recalled', 'retiring', 'draining'], to: 'serving' },
  { on: 'rollback', from: ['serving'], to: 'rejected' },
  { on: 'leave', from: ['serving'], to: 'leaving' },
  { on: 'leave', from: [...replaced, 'exited', 'leaving'], to: 'unwanted' },
  { on: 'exit', from: [...replaced, 'serving', 'unwanted', 'leaving'], to: 'exited' },
  { on: 'exit', from: ['recalled'], to: 'candidate' },
  { on: 'exit', from: ['retiring'], to: 'draining' },
  { on: 'withdraw', from: ordered, to: 'unwanted' },
  // A process that has served keeps its series through a crash, and an order outlasts an assignment without `web`.
  { on: 'reuse', from: ['candidate', 'canary', 'chosen'], to: 'recalled' },
  ...ordered.map((to): Transition => ({ on: 'reassign', from: ['unwanted'], to })),
];

/** The state that the request leads to, or null if the process cannot take it. */
export function stateAfter(state: SlotStateName, request: SlotRequest): SlotStateName | null {
  return transitions.find(({ on, from }) => on === request && from.includes(state))?.to ?? null;
}

export const allows = (state: SlotStateName, request: SlotRequest): boolean => stateAfter(state, request) !== null;

/** Whether any event takes one process from the first state to the second. */
export function isTransition(before: SlotStateName, after: SlotStateName): boolean {
  return transitions.some(({ from, to }) => to === after && from.includes(before));
}

/** Whether the process beside is on its way out: it may still run, but no deployment can switch to it. */
export function isEnding({ slotState }: { slotState: SlotStateName }): boolean {
  return slotState !== 'exited' && !allows(slotState, 'choose');
}
