/**
 * The Node.js IPC channel between a supervisor and its successor: the messages and both ends. The two run different
 * releases (P11), so unknown messages are ignored and new fields are optional.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { z } from 'zod';
import { identify, type ProcessIdentity } from '../../base/boot.ts';
import { quietly } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import type { Exit } from './daemon-process.ts';

const exitFields = { exitCode: z.number().nullable(), signal: z.string().nullable() };

/** Identifies the running daemon, so that another process can adopt it. */
const daemonRecord = z.looseObject({
  pid: z.int().min(2),
  startTime: z.string(),
  bootId: z.string(),
  release: z.string().nullable(),
  run: z.string(),
  /** CLOCK_MONOTONIC, ms: the same for every process of this boot. */
  startedAtMs: z.number(),
});
export type DaemonRecord = Pick<
  z.infer<typeof daemonRecord>,
  'pid' | 'startTime' | 'bootId' | 'release' | 'run' | 'startedAtMs'
>;

const toSuccessor = z.discriminatedUnion('t', [
  /** Tells the successor to take over this daemon and its start count. */
  z.looseObject({ t: z.literal('go'), daemon: daemonRecord.nullable(), starts: z.number() }),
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
  z.looseObject({ t: z.literal('beat'), withinMs: z.number(), daemon: daemonRecord.nullable(), starts: z.number() }),
  /** Another release is now installed. The successor returns control, and exits after `have`. */
  z.looseObject({ t: z.literal('back'), daemon: daemonRecord.nullable(), starts: z.number() }),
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

/** The supervisor that started this one. */
export interface Predecessor {
  identity: ProcessIdentity;
  /** Returns whether it can still receive messages and resume control. */
  connected(): boolean;
  /** Resolves when the message is sent. Never throws, even if the predecessor has exited. */
  send(message: FromSuccessor): Promise<void>;
  /** Waits for the order to take over. Throws ClusterError 'service-manager' if the predecessor exits first. */
  go(): Promise<{ daemon: DaemonRecord | null; starts: number }>;
  /** Waits until it has resumed control. Returns false if it exits or `signal` aborts first. */
  have(signal: AbortSignal): Promise<boolean>;
  /** Returns the exit status that it reported for a daemon that it started. */
  exitOf(pid: number): Exit | null;
  /** Closes the channel, which would keep this process alive. */
  close(): void;
}

/** The part of NodeJS.Process that is used. */
type Channel = Pick<NodeJS.Process, 'on' | 'send' | 'disconnect' | 'connected' | 'ppid'>;

/** Throws ClusterError 'usage' in a process that no supervisor started. */
export function predecessorOf(channel: Channel): Predecessor {
  const identity = identify(channel.ppid);
  if (!channel.connected || identity === null) {
    throw new ClusterError('usage', '--take-over is only for a supervisor started by another supervisor', {
      seen: 'the parent process is not a supervisor',
      next: 'omit --take-over',
    });
  }
  const exits = new Map<number, Exit>();
  let go: ((received: { daemon: DaemonRecord | null; starts: number } | null) => void) | null = null;
  let have: ((received: boolean) => void) | null = null;
  const goMessage = new Promise<{ daemon: DaemonRecord | null; starts: number } | null>((done) => {
    go = done;
  });
  channel.on('message', (message: unknown) => {
    const received = parseToSuccessor(message);
    if (received?.t === 'go') go?.({ daemon: received.daemon, starts: received.starts });
    if (received?.t === 'have') have?.(true);
    if (received?.t === 'exit') exits.set(received.pid, { exitCode: received.exitCode, signal: received.signal });
  });
  channel.on('disconnect', () => {
    go?.(null);
    have?.(false);
  });
  return {
    identity,
    connected: () => channel.connected,
    send: (message) =>
      new Promise((done) => {
        if (!channel.connected || channel.send === undefined) return done();
        channel.send(message, undefined, undefined, () => done());
      }),
    async go() {
      const received = await goMessage;
      if (received !== null) return received;
      throw new ClusterError('service-manager', 'the previous supervisor exited before the handover', {
        next: 'start a supervisor: claudecluster supervise --config FILE',
      });
    },
    have: (signal) =>
      new Promise((done) => {
        have = done;
        signal.addEventListener('abort', () => done(false), { once: true });
      }),
    exitOf: (pid) => exits.get(pid) ?? null,
    close: () => {
      if (channel.connected) channel.disconnect?.();
    },
  };
}

/** The supervisor process that takes over from this one. */
export interface Successor {
  /** The buildHash of its release. */
  release: string;
  pid: number;
  identity: ProcessIdentity | null;
  /** It waits for `go`. */
  ready(): boolean;
  /** The number of heartbeats so far. The first one confirms the takeover. */
  beats(): number;
  /** The maximum time until its next heartbeat, in ms. */
  withinMs(): number;
  /** The daemon and the start count that it last reported. */
  daemon(): DaemonRecord | null;
  starts(): number;
  wantsBack(): boolean;
  /** True once it has stopped on request. */
  stopped(): boolean;
  /** Describes how it exited; '' while it runs. */
  ended(): string;
  send(message: ToSuccessor): void;
  /** Asks it to stop the daemon and exit. */
  stop(): void;
  /** Kills it and waits for its exit. The daemon keeps running. */
  kill(): Promise<void>;
}

export interface SuccessorStart {
  release: string;
  /** The Node.js arguments: the release's index.js and its arguments. */
  args: string[];
  cwd: string;
  /** The initial daemon and start count. */
  daemon: DaemonRecord | null;
  starts: number;
  /** Called for each message, and when it exits. */
  onChange(): void;
}

/** Starts a successor. It shares our output and process group, so a signal to the group reaches both. */
export function startSuccessor(start: SuccessorStart): Successor {
  const child = spawn(process.execPath, start.args, { cwd: start.cwd, stdio: ['ignore', 'inherit', 'inherit', 'ipc'] });
  let ready = false;
  let beats = 0;
  let withinMs = 0;
  let { daemon, starts } = start;
  let wantsBack = false;
  let stopped = false;
  let ended = '';
  const gone = endOf(child).then((how) => {
    ended = how;
    start.onChange();
  });
  const receive = (received: FromSuccessor): void => {
    if (received.t === 'ready') ready = true;
    if (received.t === 'stopped') stopped = true;
    if (received.t === 'back') wantsBack = true;
    if (received.t === 'beat') {
      beats += 1;
      withinMs = received.withinMs;
    }
    if (received.t === 'beat' || received.t === 'back') {
      daemon = received.daemon;
      starts = received.starts;
    }
    start.onChange();
  };
  child.on('message', (message) => {
    const received = parseFromSuccessor(message);
    if (received !== null) receive(received);
  });
  const pid = child.pid ?? 0;
  return {
    release: start.release,
    pid,
    identity: identify(pid),
    ready: () => ready,
    beats: () => beats,
    withinMs: () => withinMs,
    daemon: () => daemon,
    starts: () => starts,
    wantsBack: () => wantsBack,
    stopped: () => stopped,
    ended: () => ended,
    send: (message) => {
      if (child.connected) child.send(message, () => {});
    },
    stop: () => void child.kill('SIGTERM'),
    async kill() {
      child.kill('SIGKILL');
      await gone;
    },
  };
}

function endOf(child: ChildProcess): Promise<string> {
  return new Promise((done) => {
    child.once('error', (error) => {
      // A failed send also emits 'error'. Only a failed spawn means that there is no process.
      if (child.pid === undefined) done(error.message);
      else quietly(() => child.disconnect());
    });
    child.once('exit', (code, signal) => done(signal ?? `exit code ${code}`));
  });
}
