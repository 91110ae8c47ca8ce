/** Checks that this node could roll back a failed trial automatically. It is cheap enough for every health check. */
import { cachedFor } from '../../base/cached.ts';
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import { completeReleases } from './release-integrity.ts';
import { readInstalled } from './trial-view.ts';

export interface RollbackReadinessDeps {
  base: string;
  clock: Clock;
  /** Whether a service manager started this daemon. */
  supervised: boolean;
  /** Pings the service manager. Throws if it does not respond. */
  serviceManagerAnswers(): Promise<unknown>;
}

/** How long a result is cached. */
const cacheMs = 5_000;

/**
 * Creates the check. It resolves to '' if a rollback is possible, otherwise to the reason. Cached for 5 s. Never
 * rejects.
 */
export function createRollbackReadinessCheck(deps: RollbackReadinessDeps): () => Promise<string> {
  return cachedFor(deps.clock, cacheMs, () => checkReadiness(deps));
}

async function checkReadiness(deps: RollbackReadinessDeps): Promise<string> {
  try {
    const installed = readInstalled(deps.base);
    if (installed === null) return 'dist is not a link to a release, so there is no rollback target';
    if (!completeReleases(deps.base).includes(installed)) {
      return `releases/${installed} lacks index.js, guard.js or version.json, so it cannot be a rollback target`;
    }
    if (!deps.supervised) return 'no service manager: a failed trial could not be rolled back';
    await deps.serviceManagerAnswers();
    return '';
  } catch (thrown) {
    const { message, detail } = asClusterError(thrown);
    return `${message}: a failed trial could not be rolled back${detail.seen === undefined ? '' : ` (${detail.seen})`}`;
  }
}
