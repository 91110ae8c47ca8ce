/**
 * Recognises that a trial failed because of a dependency: the release never crashed, and the rollback target failed its
 * first checks in the same way and then recovered without a restart.
 */
import type { ServiceRollback } from '../../../services/messages.ts';
import type { ServiceProcess } from '../../../services/service-host.ts';
import type { CheckOutcome } from './probe.ts';

export interface OutageDetector {
  /** Takes each health check of a running process. */
  checked(process: ServiceProcess, outcome: CheckOutcome, atMs: number): void;
  /** The deployment whose rollback an outage explains, while the process that showed it runs. */
  explained(process: ServiceProcess | null): string | undefined;
}

interface Start extends Pick<ServiceProcess, 'incarnation' | 'release'> {
  /** The release of the process before it. */
  follows: string | undefined;
  /** When it first and last failed in each way. null from its first passed check on. */
  failures: Map<string, { firstMs: number; lastMs: number }> | null;
  explains?: string;
}

/** Every process is silent while it starts, and for longer on a busy host. */
const slowStartMs = 5_000;
const keptReleases = 8;

/**
 * The guard's rollback record has the trial's last check only as text, so checks are compared in that form.
 * This drops the Host, which depends on the manifest, and the other ports, which depend on the moment.
 */
const wayOf = (seen: string): string => seen.replace(/( for Host |; ).*/, '');

export function createOutageDetector(readRollback: () => ServiceRollback | null): OutageDetector {
  let start: Start | null = null;
  /** By release, the shortest time for which a start has failed in each way. That much is its normal warm-up. */
  const warmUps = new Map<string, Map<string, number>>();

  const explains = ({ release, follows }: Start, lastedMs: Map<string, number>): string | undefined => {
    const rollback = lastedMs.size === 0 ? null : readRollback();
    if (rollback === null || rollback.release !== follows || rollback.knownGood !== release) return undefined;
    if (rollback.starts !== 1 || rollback.exitCode !== null || rollback.signal !== null) return undefined;
    // Those three fields describe `web`, and another process may have crashed.
    if (rollback.cause === 'boots') return undefined;
    const way = wayOf(rollback.lastCheck);
    const known = warmUps.get(release);
    const usualMs = known?.get(way) ?? 0;
    const silentMs = known === undefined ? Number.POSITIVE_INFINITY : slowStartMs;
    const limitMs = 3 * usualMs + (way.startsWith('HTTP status') ? 0 : silentMs);
    return (lastedMs.get(way) ?? 0) > limitMs ? rollback.updateId : undefined;
  };

  const noteWarmUp = (release: string, lastedMs: Map<string, number>): void => {
    const before = warmUps.get(release) ?? lastedMs;
    warmUps.delete(release);
    warmUps.set(release, new Map([...lastedMs].map(([way, ms]) => [way, Math.min(ms, before.get(way) ?? 0)])));
    for (const oldest of [...warmUps.keys()].slice(0, -keptReleases)) warmUps.delete(oldest);
  };

  return {
    checked({ incarnation, release, startedAtMs }, { passed, seen }, atMs) {
      if (start?.incarnation !== incarnation) {
        // A daemon that finds a process long after its start knows nothing of its warm-up.
        const isSeenFromStart = atMs - startedAtMs < 2 * slowStartMs;
        start = { incarnation, release, follows: start?.release, failures: isSeenFromStart ? new Map() : null };
      }
      const { failures } = start;
      if (failures === null) return;
      if (!passed) {
        failures.set(wayOf(seen), { firstMs: failures.get(wayOf(seen))?.firstMs ?? atMs, lastMs: atMs });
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
