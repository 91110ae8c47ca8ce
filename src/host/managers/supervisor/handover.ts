/**
 * What a supervisor and the one that it started as its successor tell each other, over the channel that Node gives a
 * child. Two builds speak here (P11): what is not known is passed over, and new fields are optional.
 */
import { z } from 'zod';

const exitFields = { exitCode: z.number().nullable(), signal: z.string().nullable() };

/** Identifies the running daemon, so that another process can adopt it. */
const daemonNote = z.looseObject({
  pid: z.int().min(2),
  startTime: z.string(),
  bootId: z.string(),
  release: z.string().nullable(),
  run: z.string(),
  /** CLOCK_MONOTONIC, ms: the same for every process of this boot. */
  startedAtMs: z.number(),
});
export type DaemonNote = Pick<
  z.infer<typeof daemonNote>,
  'pid' | 'startTime' | 'bootId' | 'release' | 'run' | 'startedAtMs'
>;

const toSuccessor = z.discriminatedUnion('t', [
  /** Tells the successor to take over this daemon and its start count. */
  z.looseObject({ t: z.literal('go'), daemon: daemonNote.nullable(), starts: z.number() }),
  /** The predecessor has resumed control, so the successor may exit. */
  z.looseObject({ t: z.literal('have') }),
  /** The exit status of an adopted daemon, which only its parent receives. */
  z.looseObject({ t: z.literal('exit'), pid: z.number(), ...exitFields }),
]);
export type ToSuccessor = z.infer<typeof toSuccessor>;

const fromSuccessor = z.discriminatedUnion('t', [
  /** The successor has read its configuration and waits for `go`. */
  z.looseObject({ t: z.literal('ready') }),
  /** A heartbeat. The successor counts as hung unless the next one arrives within `withinMs`. */
  z.looseObject({ t: z.literal('beat'), withinMs: z.number(), daemon: daemonNote.nullable(), starts: z.number() }),
  /** Another release is now installed. The successor returns control, and exits after `have`. */
  z.looseObject({ t: z.literal('back'), daemon: daemonNote.nullable(), starts: z.number() }),
  /** The successor has stopped on request, and nothing is left to supervise. */
  z.looseObject({ t: z.literal('stopped') }),
]);
export type FromSuccessor = z.infer<typeof fromSuccessor>;

export function parseToSuccessor(message: unknown): ToSuccessor | null {
  return toSuccessor.safeParse(message).data ?? null;
}

export function parseFromSuccessor(message: unknown): FromSuccessor | null {
  return fromSuccessor.safeParse(message).data ?? null;
}
