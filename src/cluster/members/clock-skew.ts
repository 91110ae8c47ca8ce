/**
 * Computes clock skew between nodes. Voters put their time in their heartbeats; a worker compares its time with its
 * voter's. Pure.
 */
import type { NodeRecord } from './records.ts';

/** Smaller differences are ignored, because a heartbeat is read some time after it was written. */
const clockToleranceMs = 60_000;

/** Returns `isoA` minus `isoB` in ms, or undefined if either is missing or invalid. */
export function clockDifference(isoA: string | undefined, isoB: string | undefined): number | undefined {
  const ms = Date.parse(isoA ?? '') - Date.parse(isoB ?? '');
  return Number.isFinite(ms) ? ms : undefined;
}

/**
 * A worker reports its skew only beyond the tolerance, and in whole minutes, because every change rewrites its record.
 */
export function reportedClock(aheadMs: number | undefined): { clockAheadMs?: number } {
  if (aheadMs === undefined || Math.abs(aheadMs) <= clockToleranceMs) return {};
  return { clockAheadMs: Math.round(aheadMs / 60_000) * 60_000 };
}

/**
 * Returns how far each node's clock is ahead of the voters' median, in ms. Omits nodes that are within the tolerance or
 * report no time. The observer's clock is not the reference, because it may be the wrong one. Of two voters that
 * disagree, the one that is behind is reported, because it rejects new certificates as not yet valid.
 * @param seen each voter's clock minus the observer's, at the time its heartbeat was read
 */
export function clockSkews(records: readonly NodeRecord[], seen: ReadonlyMap<string, number>): Map<string, number> {
  const ofVoters = records.flatMap(({ nodeId, role }) => (role === 'voter' ? (seen.get(nodeId) ?? []) : []));
  const median = ofVoters.toSorted((one, two) => one - two)[Math.floor(ofVoters.length / 2)] ?? 0;
  const skews = new Map<string, number>();
  for (const { nodeId, via, clockAheadMs, heartbeatMs } of records) {
    const own = via === undefined ? seen.get(nodeId) : (seen.get(via) ?? median) + (clockAheadMs ?? 0);
    if (own === undefined || Math.abs(own - median) <= clockToleranceMs + 2 * heartbeatMs) continue;
    // A worker that reports no skew agrees with its voter. Report only the voter then.
    if (via === undefined || clockAheadMs !== undefined) skews.set(nodeId, own - median);
  }
  return skews;
}
