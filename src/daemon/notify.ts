/**
 * Reports readiness, status and watchdog pings to systemd (`Type=notify`). Node.js has no Unix datagram sockets, so
 * this runs `systemd-notify`, which waits for delivery. Without systemd it does nothing.
 */
import { execFile } from 'node:child_process';

export interface Notifier {
  /** Reports that the daemon is serving. */
  ready(): void;
  /** One line for `systemctl status`. */
  status(text: string): void;
}

const silent: Notifier = { ready: () => undefined, status: () => undefined };

/** Longest status, characters. */
const statusMost = 200;

/** @param env has NOTIFY_SOCKET from systemd, and WATCHDOG_USEC if the unit has a watchdog */
export function createNotifier(env: NodeJS.ProcessEnv, program = 'systemd-notify'): Notifier {
  if (!env.NOTIFY_SOCKET) return silent;
  let said = '';
  // Send messages one at a time, to keep their order.
  let last: Promise<void> = Promise.resolve();
  const say = (...words: string[]): void => {
    last = last.then(() => new Promise((done) => void execFile(program, words, { timeout: 10_000 }, () => done())));
  };
  const watchdogMs = Number(env.WATCHDOG_USEC) / 1_000;
  // A blocked event loop sends no pings, so systemd restarts the daemon.
  if (watchdogMs > 0) setInterval(say, watchdogMs / 3, 'WATCHDOG=1').unref();
  return {
    ready: () => say('--ready'),
    status: (text) => {
      const line = text.replace(/\s+/g, ' ').slice(0, statusMost);
      if (line === said) return;
      said = line;
      say(`--status=${line}`);
    },
  };
}
