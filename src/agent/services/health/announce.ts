/** Sends an extra heartbeat when an instance changes. A flapping service cannot flood the store with them (P12). */
import { within } from '../../../base/within.ts';
import type { Clock } from '../../../ports/clock.ts';

export interface Announcer {
  changed(): void;
  /** Begins a new window, because the leader waits for the effect of its command. */
  expectChange(): void;
  /** Waits briefly until a heartbeat has all changes, so that the cluster's view is as new as a command's answer. */
  flush(): Promise<void>;
}

/** Further changes within a window travel with the regular heartbeats. */
const perWindow = 5;
const windowMs = 10_000;
const flushMs = 500;

/** @param touch resolves when a heartbeat that began after the call is recorded */
export function createAnnouncer(clock: Clock, touch: () => Promise<void>): Announcer {
  let window = { untilMs: 0, sent: 0 };
  let isUnsent = false;
  let sending: Promise<void> | null = null;
  const send = (): void => {
    isUnsent = false;
    const mine = touch().then(() => {
      if (sending !== mine) return;
      sending = null;
      sendIfAllowed();
    });
    sending = mine;
  };
  const sendIfAllowed = (): void => {
    if (clock.nowMs() >= window.untilMs) window = { untilMs: clock.nowMs() + windowMs, sent: 0 };
    if (!isUnsent || window.sent >= perWindow || sending !== null) return;
    window.sent += 1;
    send();
  };
  let waitedFor: Promise<void> | null = null;
  return {
    changed() {
      isUnsent = true;
      sendIfAllowed();
    },
    expectChange() {
      window.untilMs = 0;
    },
    async flush() {
      if (isUnsent) send();
      const mine = sending;
      // Without a quorum no heartbeat is recorded, and only the first answer waits for it.
      if (mine === null || mine === waitedFor) return;
      await within(clock, flushMs, mine);
      waitedFor = mine;
    },
  };
}
