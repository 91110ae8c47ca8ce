/** Runs the guard of the known-good release, and looks when that is due. */
import { lstatSync } from 'node:fs';
import { monotonicMs, readBootId } from '../../../base/boot.ts';
import { readLinkHash } from '../../../base/files.ts';
import { lockHolder } from '../../../base/lock.ts';
import { nodePaths } from '../../../base/paths.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { Logger } from '../../../ports/logger.ts';
import { completeReleases } from '../../../trial/complete.ts';
import { runGuard } from '../../../trial/guard.ts';
import { askGuard, type GuardAnswer, guardLimitMs } from '../../../trial/guard-process.ts';
import { deadlines, parseTrial, progressOf, progressPath, type Trial } from '../../../trial/trial-file.ts';
import { readTrialView } from '../../../trial/trial-view.ts';
import { guardCandidates, probationOn, textOf, whyNotTrusted } from './trusted-guard.ts';

export interface GuardRun extends GuardAnswer {
  /** Names the guard that responded, for the log. */
  by: string;
}

/**
 * Runs `guard.js start|check` of the first intact candidate that responds in time (`timeoutMs` plus time for hashing).
 * Falls back to the supervisor's built-in guard. Never rejects.
 */
export async function guardRun(
  base: string,
  verb: 'start' | 'check',
  timeoutMs: number,
  logger: Logger,
): Promise<GuardRun> {
  for (const candidate of guardCandidates(base).slice(0, 3)) {
    const { file } = candidate;
    const damaged = await whyNotTrusted(base, candidate);
    const answer = damaged === '' ? await askGuard(file, base, verb, guardLimitMs(base, timeoutMs)) : damaged;
    if (typeof answer !== 'string') return { ...answer, by: file };
    const what = damaged === '' ? 'a guard did not respond' : 'skipped the guard of a damaged release';
    logger.error({ guard: file, seen: answer }, `${what}; trying the next one`);
  }
  const reason = verb === 'start' ? 'start' : 'tick';
  const now = { bootId: readBootId(), nowMs: monotonicMs(), wallIso: new Date().toISOString() };
  const result = runGuard({ base, reason, ...now });
  const restart = verb === 'check' && (result.action === 'rolled-back' || result.action === 'disk-refused');
  return { result, restart, by: 'the supervisor itself' };
}

/** Passes damage that the guard found to the daemon in its environment, because a full disk cannot record it. */
export function damageTold({ damaged }: GuardAnswer['result']): Record<string, string | undefined> {
  return { CLAUDECLUSTER_DAMAGED: damaged?.why };
}

/** Returns the ms until the next guard check (0 means now), or null if there is nothing to watch. */
export function checkDueInMs(base: string, clock: Clock, bootId: string): number | null {
  const paths = nodePaths(base);
  if (textOf(paths.trialEnding) !== null || textOf(paths.probationEnding) !== null) return 0;
  const text = textOf(paths.trial);
  const busy = lockHolder(paths.verbLock) !== null;
  if (text === null) return isThere(paths.distBak) && !busy ? 0 : null;
  const trial = parseTrial(text);
  if (trial === null || startUncounted(base, trial, { bootId, nowMs: clock.nowMs() })) return 0;
  const view = readTrialView(base, clock, bootId);
  if (view === null) return null;
  if (!view.switched) return busy ? null : 0;
  return view.healthyInMs === null ? view.commitInMs : Math.min(view.healthyInMs, view.commitInMs);
}

/** Detects that the guard could not record this boot's start. Deadlines from another boot would never expire. */
function startUncounted(base: string, trial: Trial, now: { bootId: string; nowMs: number }): boolean {
  const progress = progressOf(trial, textOf(progressPath(base)));
  return progress !== 'unreadable' && deadlines(trial, progress, now).timeBaseLost;
}

function isThere(path: string): boolean {
  try {
    lstatSync(path);
    return true;
  } catch {
    return false;
  }
}

/** Returns whether the running release differs from the installed one, with no trial or node command in progress. */
export function runsOther(base: string, release: string | null): boolean {
  const paths = nodePaths(base);
  if (release === null || textOf(paths.trial) !== null || textOf(paths.trialEnding) !== null) return false;
  if (lockHolder(paths.verbLock) !== null) return false;
  // If the disk does not allow the switch, the guard still runs the previous release.
  if (probationOn(base)?.previous === release) return false;
  const installed = readLinkHash(paths.dist);
  return installed !== null && installed !== release && completeReleases(base).includes(installed);
}
