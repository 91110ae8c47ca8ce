/**
 * Recognises that a trial failed because of a dependency: the release never crashed, and the rollback target failed its
 * first checks in the same way and then recovered without a restart.
 */
import type { CheckSign } from '../../../ports/services.ts';
import { guardFactsOf } from '../../../services/blame/excuses.ts';
import type { ServiceRollback } from '../../../services/messages.ts';
import type { ServiceProcess } from '../../../services/service-host.ts';
import type { CheckOutcome } from './probe.ts';

export interface OutageDetector {
  /** Takes each health check of a running process. */
  checked(process: ServiceProcess, outcome: CheckOutcome, atMs: number): void;
  /** The deployment whose rollback an outage explains, while the process that showed it runs. */
  explained(process: ServiceProcess | null): string | undefined;
}

/** A number is an HTTP status. */
type Way = string | number;

interface Start extends Pick<ServiceProcess, 'incarnation' | 'release'> {
  /** The release of the process before it. */
  follows: string | undefined;
  /** When it first and last failed in each way. null from its first passed check on. */
  failures: Map<Way, { firstMs: number; lastMs: number }> | null;
  explains?: string;
}

/** Every process is silent while it starts, and for longer on a busy host. */
const slowStartMs = 5_000;
const keptReleases = 8;

/** A failure without a code is the same only if its whole text is. */
const wayOf = ({ cause }: CheckSign, seen: string): Way => cause ?? seen;

export function createOutageDetector(readRollback: () => ServiceRollback | null): OutageDetector {
  let start: Start | null = null;
  /** By release, the shortest time for which a start has failed in each way. That much is its normal warm-up. */
  const warmUps = new Map<string, Map<Way, number>>();

  const explains = ({ release, follows }: Start, lastedMs: Map<Way, number>): string | undefined => {
    const rollback = lastedMs.size === 0 ? null : readRollback();
    if (rollback === null || rollback.release !== follows || rollback.knownGood !== release) return undefined;
    if (rollback.starts !== 1 || rollback.exitCode !== null || rollback.signal !== null) return undefined;
    // Those three fields describe `web`, and another process may have crashed.
    if (rollback.cause === 'boots') return undefined;
    const way = wayOf(guardFactsOf(rollback).failedCheck ?? {}, rollback.lastCheck);
    const known = warmUps.get(release);
    const usualMs = known?.get(way) ?? 0;
    const silentMs = known === undefined ? Number.POSITIVE_INFINITY : slowStartMs;
    const limitMs = 3 * usualMs + (typeof way === 'number' ? 0 : silentMs);
    return (lastedMs.get(way) ?? 0) > limitMs ? rollback.updateId : undefined;
  };

  const noteWarmUp = (release: string, lastedMs: Map<Way, number>): void => {
    const before = warmUps.get(release) ?? lastedMs;
    warmUps.delete(release);
    warmUps.set(release, new Map([...lastedMs].map(([way, ms]) => [way, Math.min(ms, before.get(way) ?? 0)])));
    for (const oldest of [...warmUps.keys()].slice(0, -keptReleases)) warmUps.delete(oldest);
  };

  return {
    checked({ incarnation, release, startedAtMs }, outcome, atMs) {
      if (start?.incarnation !== incarnation) {
        // A daemon that finds a process long after its start knows nothing of its warm-up.
        const isSeenFromStart = atMs - startedAtMs < 2 * slowStartMs;
        start = { incarnation, release, follows: start?.release, failures: isSeenFromStart ? new Map() : null };
      }
      const { failures } = start;
      if (failures === null) return;
      if (!outcome.passed) {
        const way = wayOf(outcome, outcome.seen);
        failures.set(way, { firstMs: failures.get(way)?.firstMs ?? atMs, lastMs: atMs });
        return;
      }
      const lastedMs = new Map([...failures].map(([way, { firstMs, lastMs }]) => [way, lastMs - firstMs]));
      const updateId = explains(start, lastedMs);
      start = { ...start, failures: null, ...(updateId && { explains: updateId }) };
      noteWarmUp(release, lastedMs);
    },
    explained: (process) => (start?.incarnation === process?.incarnation ? start?.explains : undefined),
  };
}
