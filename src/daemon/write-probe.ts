/**
 * An optional probe that writes to the store continuously and measures the gaps between writes, as users would see
 * them.
 */

import { keys } from '../base/store-keys.ts';
import {
  type GapMeasurement,
  readGapMeasurements,
  withGapMeasurement,
  writeGapMeasurements,
} from '../cluster/write-gaps.ts';
import type { Clock } from '../ports/clock.ts';
import type { Store } from '../ports/store.ts';

/** Limit of pending writes. They overlap, so that a lost write does not delay the next. */
const maxPendingWrites = 20;
/** Interval for recording the longest gap of a running update, in ms. */
const pollMs = 1_000;
/** If a write starts this many ms late, the process was paused, and the gap does not count against the store. */
const lateMs = 500;
/** Limit of gaps that are buffered between two scrapes. */
const maxGaps = 10_000;
/** The longest gap is reported for this many ms, so that a scrape every five minutes misses none. */
const longestForMs = 300_000;

export interface WriteProbe {
  /** Runs until `signal` aborts. Never rejects. */
  run(signal: AbortSignal): Promise<void>;
  /** The gaps between successful writes since the last call, in ms. */
  gaps(): number[];
  /** The longest gap of the last five minutes, including an ongoing one, in ms. Null before the first write. */
  longestMs(): number | null;
  /** Time since the last successful write, or null before the first. */
  lastMsAgo(): number | null;
}

export interface WriteProbeDeps {
  store: Pick<Store, 'get' | 'put'>;
  clock: Clock;
  nodeId: string;
  everyMs: number;
  /** Returns the id of the running update, or null. */
  running(): Promise<string | null>;
}

export function createWriteProbe({ store, clock, nodeId, everyMs, running }: WriteProbeDeps): WriteProbe {
  let gaps: number[] = [];
  let lastMs: number | null = null;
  let open = 0;
  /** The longest gap since the last poll. */
  let longest = 0;
  /** Gaps of the last five minutes, each shorter and more recent than the one before. */
  let peaks: { ms: number; endedMs: number }[] = [];

  const write = async (): Promise<void> => {
    if (open >= maxPendingWrites) return;
    open += 1;
    try {
      await store.put(keys.probe(nodeId), clock.wallIso());
      const now = clock.nowMs();
      if (lastMs !== null) {
        const gap = now - lastMs;
        gaps.push(gap);
        if (gaps.length > maxGaps) gaps.shift();
        longest = Math.max(longest, gap);
        peaks = [
          ...peaks.filter(({ ms, endedMs }) => ms > gap && now - endedMs < longestForMs),
          { ms: gap, endedMs: now },
        ];
      }
      lastMs = now;
    } catch {
      // The next successful write measures the gap.
    } finally {
      open -= 1;
    }
  };

  const writeAll = async (signal: AbortSignal): Promise<void> => {
    while (!signal.aborted) {
      const began = clock.nowMs();
      void write();
      await clock.sleep(everyMs, signal);
      if (clock.nowMs() - began > everyMs + lateMs) lastMs = null;
    }
  };

  const recordGaps = async (signal: AbortSignal): Promise<void> => {
    let measurements: GapMeasurement[] | null = null;
    while (!signal.aborted) {
      const seen = longest;
      longest = 0;
      try {
        measurements ??= await readGapMeasurements(store, nodeId);
        const updateId = await running();
        const known = measurements.find((measurement) => measurement.updateId === updateId)?.ms ?? 0;
        if (updateId !== null && seen > known) {
          const more = withGapMeasurement(measurements, { updateId, ms: seen });
          await writeGapMeasurements(store, nodeId, more);
          measurements = more;
        }
      } catch {
        // The store is unavailable. The gap is recorded when it returns.
        longest = Math.max(longest, seen);
      }
      await clock.sleep(pollMs, signal);
    }
  };

  return {
    run: async (signal) => void (await Promise.all([writeAll(signal), recordGaps(signal)])),
    gaps: () => {
      const collected = gaps;
      gaps = [];
      return collected;
    },
    longestMs: () => {
      if (lastMs === null) return null;
      const now = clock.nowMs();
      const recent = peaks.filter(({ endedMs }) => now - endedMs < longestForMs);
      return Math.max(now - lastMs, recent[0]?.ms ?? 0);
    },
    lastMsAgo: () => (lastMs === null ? null : clock.nowMs() - lastMs),
  };
}
