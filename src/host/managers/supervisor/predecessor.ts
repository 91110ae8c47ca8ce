/** The supervisor that started this one, as this one sees it: over the channel that Node gives to a child. */
import type { ProcessIdentity } from '../../../base/boot.ts';
import { identify } from '../../../base/boot.ts';
import { ClusterError } from '../../../errors.ts';
import type { Exit } from './child.ts';
import { type DaemonNote, type FromSuccessor, parseToSuccessor } from './handover.ts';

/** The supervisor that started this one. */
export interface Predecessor {
  identity: ProcessIdentity;
  /** Returns whether it can still receive messages and resume control. */
  connected(): boolean;
  /** Resolves when the message is sent. Never throws, even if the predecessor has exited. */
  send(message: FromSuccessor): Promise<void>;
  /** Waits for the order to take over. Throws ClusterError 'service-manager' if the predecessor exits first. */
  go(): Promise<{ daemon: DaemonNote | null; starts: number }>;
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
  let go: ((word: { daemon: DaemonNote | null; starts: number } | null) => void) | null = null;
  let have: ((word: boolean) => void) | null = null;
  const goWord = new Promise<{ daemon: DaemonNote | null; starts: number } | null>((done) => {
    go = done;
  });
  channel.on('message', (message: unknown) => {
    const word = parseToSuccessor(message);
    if (word?.t === 'go') go?.({ daemon: word.daemon, starts: word.starts });
    if (word?.t === 'have') have?.(true);
    if (word?.t === 'exit') exits.set(word.pid, { exitCode: word.exitCode, signal: word.signal });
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
      const word = await goWord;
      if (word !== null) return word;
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
