/** Refusals, told once in four hours each: whoever is refused a thousand times a second neither fills the disk nor pushes out what matters. */
import type { AuditEvent } from './line.ts';

export interface Refusals {
  /** Returns the events to write now. A repeated refusal is not among them. */
  add(event: AuditEvent): AuditEvent[];
  /** Returns the repeat count of each refusal when the window has ended, or immediately with `all`. */
  settle(all?: boolean): AuditEvent[];
}

export interface RefusalsDeps {
  nowMs(): number;
  wallIso(): string;
}

const togetherMs = 4 * 3_600_000;
/** How many kinds of refusal are written per window. Further kinds share one count. */
export const kindsMost = 20;

const kindOf = ({ who, peer, method, outcome }: AuditEvent): string =>
  [who || peer.replace(/:\d+$/, ''), method, outcome].join(' ');

export function createRefusals({ nowMs, wallIso }: RefusalsDeps): Refusals {
  let sinceMs = nowMs();
  let since = wallIso();
  const kinds = new Map<string, { event: AuditEvent; more: number }>();
  let others = 0;
  const settle = (all = false): AuditEvent[] => {
    if (!all && nowMs() - sinceMs < togetherMs) return [];
    const told = [...kinds.values()].filter(({ more }) => more > 0);
    const left = {
      who: '',
      fingerprint: '',
      peer: '',
      method: '',
      what: 'refusals of other kinds',
      outcome: 'refused',
    };
    const said = [
      ...told.map(({ event, more }) => ({ ...event, times: more, since })),
      ...(others === 0 ? [] : [{ ...left, times: others, since }]),
    ];
    kinds.clear();
    others = 0;
    sinceMs = nowMs();
    since = wallIso();
    return said;
  };
  return {
    settle,
    add(event) {
      const before = settle();
      const kind = kindOf(event);
      const known = kinds.get(kind);
      if (known !== undefined) known.more += 1;
      else if (kinds.size >= kindsMost) others += 1;
      else {
        kinds.set(kind, { event, more: 0 });
        return [...before, event];
      }
      return before;
    },
  };
}
