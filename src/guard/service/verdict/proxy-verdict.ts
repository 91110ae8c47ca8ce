/**
 * Ends a trial whose process the proxy has taken out. The daemon and the leader usually act first. Without them,
 * requests would wait until the trial's deadline.
 */
import type { GuardDeps } from '../../trial/guard.ts';
import { openTrial } from '../../trial/trial-view.ts';
import { specOf } from '../files.ts';
import type { ServiceGuardDeps } from '../ports.ts';
import { readTrialProcess } from '../slots/slots.ts';

export interface ProxyVerdict {
  /** Asks the proxy in the background, because a proxy that hangs must not delay a deadline (P3). */
  poll(): void;
  /** Why the open trial must end. Never throws. */
  failure(): GuardDeps['rollback'];
}

const everyMs = 500;
/** The daemon's verdict says more, and a process that has only refused one connection is back by then. */
const graceMs = 3_000;

/** Returns the incarnation that runs on trial. A member's health depends on the others, so only the leader judges it. */
function findCandidate(deps: ServiceGuardDeps): string | null {
  const trial = openTrial(deps.base);
  if (trial === null) return null;
  const web = readTrialProcess(deps, trial);
  return web?.state === 'running' && !specOf(deps.base, trial.release)?.quorum ? web.incarnation : null;
}

export function createProxyVerdict(deps: ServiceGuardDeps): ProxyVerdict {
  const { clock, unit } = deps;
  let dueMs = 0;
  /** The first and the last of the readings in a row that showed this process as out. */
  let out: { incarnation: string; firstMs: number; lastMs: number } | null = null;

  const ask = async (): Promise<void> => {
    const incarnation = findCandidate(deps);
    const isOut = incarnation !== null && (await unit.proxy?.hasTakenOut?.(incarnation));
    const lastMs = clock.nowMs();
    const firstMs = out?.incarnation === incarnation ? out.firstMs : lastMs;
    out = isOut ? { incarnation, firstMs, lastMs } : null;
  };

  return {
    poll() {
      if (unit.proxy === undefined || clock.nowMs() < dueMs) return;
      dueMs = Number.POSITIVE_INFINITY;
      void ask()
        .catch(() => {
          out = null;
        })
        .then(() => {
          dueMs = clock.nowMs() + everyMs;
        });
    },
    failure() {
      if (out === null || out.lastMs - out.firstMs < graceMs || findCandidate(deps) !== out.incarnation)
        return undefined;
      return { cause: 'unhealthy', why: "it turned unhealthy after it got the traffic: it fails the proxy's checks" };
    },
  };
}
