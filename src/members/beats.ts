/** A sign of life again and again: at every heartbeat, at once when something changed, and soon again after one that failed. */
import { withSignals } from '../base/signals.ts';
import { asClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';

export interface BeatsOptions {
  clock: Clock;
  logger: Logger;
  nodeId: string;
  heartbeatMs: number;
  /** Records the heartbeat with this sequence number. Throws ClusterError if it may not have been recorded. */
  beat(seq: number): Promise<void>;
}

export interface Beats {
  start(): void;
  /**
   * Requests an immediate heartbeat. Resolves when one that began after this call is recorded, or when the loop stops.
   */
  touch(): Promise<void>;
  /** Returns the number of recorded heartbeats of this incarnation, and the ms since the last one (null: none yet). */
  written(): { seq: number; lastMsAgo: number | null };
  stop(): Promise<void>;
}

/** Maximum delay before a failed heartbeat is retried. */
const retryMs = 250;

export function createBeats(options: BeatsOptions): Beats {
  const { clock } = options;
  const stopping = new AbortController();
  const asked = createAsked();
  let wake = new AbortController();
  let written: { seq: number; atMs: number | null } = { seq: 0, atMs: null };
  let running: Promise<void> = Promise.resolve();

  const beat = async (): Promise<void> => {
    const asks = asked.soFar();
    // Failed heartbeats do not count, because a commit requires three recorded ones (P4).
    const seq = written.seq + 1;
    await options.beat(seq);
    written = { seq, atMs: clock.nowMs() };
    asked.answer(asks);
  };

  const newWake = (): AbortSignal => {
    wake = new AbortController();
    return wake.signal;
  };

  return {
    start() {
      running = takeTurns(options, { beat, stopping: stopping.signal, newWake });
    },
    touch() {
      if (stopping.signal.aborted) return Promise.resolve();
      const answered = asked.ask();
      wake.abort();
      return answered;
    },
    written: () => ({ seq: written.seq, lastMsAgo: written.atMs === null ? null : clock.nowMs() - written.atMs }),
    async stop() {
      stopping.abort();
      await running;
      asked.answer(asked.soFar());
    },
  };
}

interface TurnDeps {
  beat(): Promise<void>;
  stopping: AbortSignal;
  /** Returns the signal that interrupts the next pause. */
  newWake(): AbortSignal;
}

/** Sends heartbeats until stopped. A failure is retried soon and logged once. */
async function takeTurns({ clock, logger, nodeId, heartbeatMs }: BeatsOptions, deps: TurnDeps): Promise<void> {
  const { stopping } = deps;
  let failing = false;
  let nextMs = clock.nowMs();
  while (!stopping.aborted) {
    const wake = deps.newWake();
    try {
      await deps.beat();
      if (failing) logger.info({ nodeId }, 'heartbeats are written again');
      failing = false;
      nextMs = Math.max(nextMs + heartbeatMs, clock.nowMs());
    } catch (thrown) {
      const error = asClusterError(thrown);
      const words = { nodeId, error: error.message, ...error.detail };
      if (!failing) logger.warn(words, 'heartbeat not written');
      failing = true;
      nextMs = clock.nowMs() + Math.min(retryMs, heartbeatMs);
    }
    await withSignals([wake, stopping], (signal) => clock.sleep(nextMs - clock.nowMs(), signal));
    // An extra heartbeat restarts the interval, so that heartbeats do not bunch up.
    if (wake.aborted) nextMs = clock.nowMs();
  }
}

interface Asked {
  /** Resolves when a heartbeat that began after this was written, or at the stop. */
  ask(): Promise<void>;
  /** Returns the number of requests so far. */
  soFar(): number;
  /** Resolves the first `asks` requests, after a heartbeat that began later has been written. */
  answer(asks: number): void;
}

/** Tracks the callers that wait for an extra heartbeat. */
function createAsked(): Asked {
  let asked = 0;
  let waiting: { asked: number; done: () => void }[] = [];
  return {
    ask() {
      asked += 1;
      return new Promise<void>((done) => waiting.push({ asked, done }));
    },
    soFar: () => asked,
    answer(asks) {
      for (const one of waiting.filter((each) => each.asked <= asks)) one.done();
      waiting = waiting.filter((each) => each.asked > asks);
    },
  };
}
