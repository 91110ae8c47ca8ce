/** What the guard knows about the smoke test of a trial in place. The daemon runs it, and says so in its notes. */
import { orElse } from '../../../base/files.ts';
import type { SmokeState } from '../../../ports/smoke.ts';
import { openTrial } from '../../trial/trial-view.ts';
import { parseNote, specOf } from '../files.ts';
import type { ServiceGuardDeps } from '../ports.ts';

/** Visitors must not wait for a daemon that is away. Their requests then judge the release, ms. */
const daemonAwayMs = 10_000;

/** Returns null unless the open trial has a smoke test with a result, or one that visitors must wait for. Never throws. */
export function readSmokeState({ base, bootId, clock, unit }: ServiceGuardDeps): SmokeState | null {
  const trial = openTrial(base);
  const note = trial && orElse(() => parseNote(unit.readNote()), null);
  if (note?.smoke === undefined || note.smoke.updateId !== trial?.updateId) return null;
  const { state, mayLeak } = note.smoke;
  // No rollback undoes a leak, so these visitors wait until the daemon returns or the trial ends.
  if (mayLeak) return state;
  if (unit.proxy === undefined || note.bootId !== bootId) return null;
  return state === 'passed' || state === 'failed' || clock.nowMs() - note.atMs < daemonAwayMs ? state : null;
}

export const awaitsSmoke = (deps: ServiceGuardDeps): boolean => (readSmokeState(deps) ?? 'passed') !== 'passed';

/**
 * Returns the fixed port that other machines must not reach yet, because the release on trial may serve a private file
 * there. Returns undefined without an open trial. The members of a `quorum` need each other to become healthy.
 */
function portToWithhold({ base, unit }: ServiceGuardDeps): number | null | undefined {
  const trial = openTrial(base);
  if (trial === null) return undefined;
  const smoke = orElse(() => parseNote(unit.readNote()), null)?.smoke;
  const spec = smoke?.updateId === trial.updateId && smoke.mayLeak ? specOf(base, trial.release) : null;
  return spec === null || spec.quorum !== undefined ? null : spec.port;
}

/**
 * No proxy holds back the visitors of a fixed port, so the firewall does. After a rollback the port stays closed until
 * the next start, because the process that has failed may still run. Never throws.
 */
export function withholdVisitors(deps: ServiceGuardDeps, moment: 'on-trial' | 'before-start'): void {
  if (deps.unit.withhold === undefined) return;
  const port = portToWithhold(deps);
  if (port !== undefined || moment === 'before-start') deps.unit.withhold(port ?? null);
}
