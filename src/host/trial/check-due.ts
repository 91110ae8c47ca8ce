/** Tells a deadline watcher when to run the guard. */
import { lstatSync } from 'node:fs';
import { lockHolder } from '../../base/lock.ts';
import { nodePaths } from '../../base/paths.ts';
import type { Clock } from '../../ports/clock.ts';
import { readOrEmpty } from './guard.ts';
import { deadlines, parseTrial, progressOf, progressPath, type Trial } from './trial-file.ts';
import { readTrialView } from './trial-view.ts';

/** Returns the ms until the next guard check (0 means now), or null if there is nothing to watch. */
export function checkDueInMs(base: string, clock: Clock, bootId: string): number | null {
  const paths = nodePaths(base);
  if (readOrEmpty(paths.trialEnding) !== null || readOrEmpty(paths.probationEnding) !== null) return 0;
  const text = readOrEmpty(paths.trial);
  const busy = lockHolder(paths.commandLock) !== null;
  if (text === null) return pathExists(paths.distBak) && !busy ? 0 : null;
  const trial = parseTrial(text);
  if (trial === null || startUncounted(base, trial, { bootId, nowMs: clock.nowMs() })) return 0;
  const view = readTrialView(base, clock, bootId);
  if (view === null) return null;
  if (!view.switched) return busy ? null : 0;
  return view.healthyInMs === null ? view.commitInMs : Math.min(view.healthyInMs, view.commitInMs);
}

/** Detects that the guard could not record this boot's start. Deadlines from another boot would never expire. */
function startUncounted(base: string, trial: Trial, now: { bootId: string; nowMs: number }): boolean {
  const progress = progressOf(trial, readOrEmpty(progressPath(base)));
  return progress !== 'unreadable' && deadlines(trial, progress, now).timeBaseLost;
}

function pathExists(path: string): boolean {
  try {
    lstatSync(path);
    return true;
  } catch {
    return false;
  }
}
