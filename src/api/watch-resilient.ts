/** Watches an update to its end, and reconnects when a node fails. The CLI and the MCP server show progress from it. */
import type { UpdateEvent } from '../cluster/update/record.ts';
import { asClusterError, ClusterError, isTransient } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';

/** Control's watch. A gRPC client also reports when a node has accepted it. */
export interface WatchSource {
  watch(updateId: string, after: number, signal: AbortSignal, onOpen?: () => void): AsyncIterable<UpdateEvent>;
}

export interface WatchOptions {
  clock: Clock;
  /** Number of the last event already seen. Default 0: from the beginning. */
  after?: number;
  /** The watch fails if no node responds for this long. Default: 60,000 ms. */
  patienceMs?: number;
  /** Called once each time the connection is lost. The update continues. */
  onLost?: (error: ClusterError) => void;
  /** Called when a node has accepted the watch again. */
  onFound?: () => void;
}

const firstPauseMs = 50;
const longestPauseMs = 1000;

/**
 * Yields every event after `after` once and in order, and ends after the event of kind 'ended' or when `signal` aborts.
 * Throws ClusterError 'unavailable' when no node answered for `patienceMs`; a refusal is thrown immediately.
 * @param updateId '' is the running or last update; the first event decides which, for all that follow
 */
export async function* watchResilient(
  source: WatchSource,
  updateId: string,
  signal: AbortSignal,
  options: WatchOptions,
): AsyncGenerator<UpdateEvent> {
  const { clock } = options;
  const patienceMs = options.patienceMs ?? 60_000;
  let id = updateId;
  let last = options.after ?? 0;
  let lostAtMs: number | null = null;
  let pauseMs = firstPauseMs;
  const found = (): void => {
    if (lostAtMs !== null) options.onFound?.();
    lostAtMs = null;
  };

  while (!signal.aborted) {
    let lost: ClusterError;
    try {
      for await (const event of source.watch(id, last, signal, found)) {
        found();
        pauseMs = firstPauseMs;
        if (event.number <= last) continue;
        id = event.updateId;
        last = event.number;
        yield event;
        if (event.kind === 'ended') return;
      }
      lost = new ClusterError('unavailable', 'the watch ended before the update did');
    } catch (thrown) {
      lost = asClusterError(thrown);
    }
    if (signal.aborted) return;
    if (!isTransient(lost.code)) throw lost; // A retry would get the same error from any node.
    if (lostAtMs === null) {
      lostAtMs = clock.nowMs();
      options.onLost?.(lost);
    }
    if (clock.nowMs() - lostAtMs >= patienceMs) throw givenUp(lost, id, patienceMs);
    await clock.sleep(pauseMs, signal);
    pauseMs = Math.min(pauseMs * 2, longestPauseMs);
  }
}

function givenUp(lost: ClusterError, id: string, patienceMs: number): ClusterError {
  return new ClusterError(
    'unavailable',
    `no node answered for ${Math.round(patienceMs / 1000)} s; stopped watching, but the update continues`,
    { seen: lost.message, next: `claudecluster updates watch ${id}`.trim() },
    lost,
  );
}
