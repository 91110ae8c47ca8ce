/**
 * Reports readiness, status and watchdog pings to systemd (`Type=notify`). Node.js has no Unix datagram sockets, so
 * this runs `systemd-notify`, which waits for delivery. Without systemd it does nothing.
 */

import { execFile } from 'node:child_process';
import { programLimitMs } from '../base/program-limit.ts';
import { createQueue } from '../base/queue.ts';

export interface SystemdNotifier {
  /** Reports that the daemon is serving. */
  ready(): void;
  /** One line for `systemctl status`. */
  status(text: string): void;
}

const disabled: SystemdNotifier = { ready: () => undefined, status: () => undefined };

/** Longest status, characters. */
const maxStatusLength = 200;

/** @param env has NOTIFY_SOCKET from systemd, and WATCHDOG_USEC if the unit has a watchdog */
export function createSystemdNotifier(env: NodeJS.ProcessEnv, program = 'systemd-notify'): SystemdNotifier {
  if (!env.NOTIFY_SOCKET) return disabled;
  let lastStatus = '';
  // Send messages one at a time, to keep their order.
  const queue = createQueue();
  const send = (...words: string[]): void => {
    void queue.run(
      () => new Promise<void>((done) => void execFile(program, words, { timeout: programLimitMs }, () => done())),
    );
  };
  const watchdogMs = Number(env.WATCHDOG_USEC) / 1_000;
  // A blocked event loop sends no pings, so systemd restarts the daemon.
  if (watchdogMs > 0) setInterval(send, watchdogMs / 3, 'WATCHDOG=1').unref();
  return {
    ready: () => send('--ready'),
    status: (text) => {
      const line = text.replace(/\s+/g, ' ').slice(0, maxStatusLength);
      if (line === lastStatus) return;
      lastStatus = line;
      send(`--status=${line}`);
    },
  };
}
