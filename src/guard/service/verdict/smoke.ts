/** What the guard knows about the smoke test of a trial in place. The daemon runs it, and says so in its notes. */
import { orElse } from '../../../base/files.ts';
import type { SmokeState } from '../../../ports/smoke.ts';
import { openTrial } from '../../trial/trial-view.ts';
import { parseNote } from '../files.ts';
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
