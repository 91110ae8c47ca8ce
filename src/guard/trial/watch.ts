/**
 * The deadline watcher: it polls a base directory, and runs the guard when a trial needs it. It needs no daemon, no
 * leader and nothing of the release on trial (P3). The supervisor, the guard of an installed host and the guard of a
 * service each provide the means to run the guard and to restart.
 */
import { lstatSync } from 'node:fs';
import { readLinkHash, readOrEmpty } from '../../base/files.ts';
import { lockHolder } from '../../base/lock.ts';
import { nodePaths } from '../../base/paths.ts';
import type { Clock } from '../../ports/clock.ts';
import { completeReleases } from './release-integrity.ts';
import { deadlines, parseTrial, progressOf, progressPath, type Trial } from './trial-file.ts';
import { openProbation, openTrialText, readTrialView } from './trial-view.ts';

/** `Check` is what one run of the guard yields. `dueInMs` is the result of `checkDueInMs` before that run. */
export interface WatchDeps<Check> {
  base: string;
  bootId: string;
  clock: Clock;
  /** The clock of the trial's deadlines. Default: `clock`. */
  deadlineClock?: Clock;
  /** The longest pause between two polls. */
  pollMs: number;
  /** Brings the facts that the guard reads up to date. Returns false if this poll must decide nothing. */
  refresh(): boolean | Promise<boolean>;
  /** Whether the guard must run now, although no deadline has passed. Default false. */
  isDue?(): boolean;
  runGuard(): Check | Promise<Check>;
  /** How long the guard must not run again after this check. Default 0. */
  holdOffMs?(check: Check): number;
  /** Restarts after a rollback. That includes one by a process that died between its switch and its restart. */
  restartIfNeeded(dueInMs: number | null, check: Check | null): void | Promise<void>;
  /** Runs after each poll, also after a skipped or failed one. Returns true if the watch is over. */
  afterPoll(dueInMs: number | null): boolean;
  /** Asked before each poll. Default false. */
  isStopped?(): boolean;
  /** Default: `clock.sleep`. */
  sleep?(ms: number): Promise<void>;
  /** Receives the error if the trial cannot be read, and null if it can. */
  onRead?(error: unknown): void;
  /** Receives the error of a poll, which is then retried. Default: the watcher rejects. */
  onError?(thrown: unknown): void;
}

/** Polls until the watch is over or stopped, and never sleeps past a deadline. */
export async function watchDeadlines<Check>(deps: WatchDeps<Check>): Promise<void> {
  const { clock, pollMs, onError } = deps;
  let notBeforeMs = 0;
  const poll = async (): Promise<number | null> => {
    if (!(await deps.refresh())) return pollMs;
    const dueInMs = deps.isDue?.() ? 0 : nextCheckInMs(deps);
    const check = dueInMs === 0 && clock.nowMs() >= notBeforeMs ? await deps.runGuard() : null;
    if (check !== null && deps.holdOffMs !== undefined) notBeforeMs = clock.nowMs() + deps.holdOffMs(check);
    await deps.restartIfNeeded(dueInMs, check);
    return dueInMs;
  };
  while (!deps.isStopped?.()) {
    const dueInMs = await poll().catch((thrown: unknown) => {
      if (onError === undefined) throw thrown;
      onError(thrown);
      return pollMs;
    });
    if (deps.afterPoll(dueInMs)) return;
    const pauseMs = Math.min(pollMs, dueInMs || pollMs);
    await (deps.sleep?.(pauseMs) ?? clock.sleep(pauseMs));
  }
}

/** A read error makes the check due now, because the guard decides from what it can read (P3). */
function nextCheckInMs<Check>({ base, bootId, clock, deadlineClock = clock, onRead }: WatchDeps<Check>): number | null {
  try {
    const dueInMs = checkDueInMs(base, deadlineClock, bootId);
    onRead?.(null);
    return dueInMs;
  } catch (error) {
    onRead?.(error);
    return 0;
  }
}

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

/** Returns whether the running release differs from the installed one, with no trial or node command in progress. */
export function runsOtherRelease(base: string, release: string | null): boolean {
  const paths = nodePaths(base);
  if (release === null || openTrialText(base) !== null) return false;
  if (lockHolder(paths.commandLock) !== null) return false;
  // If the disk does not allow the switch, the guard still runs the previous release.
  if (openProbation(base)?.previous === release) return false;
  const installed = readLinkHash(paths.dist);
  return installed !== null && installed !== release && completeReleases(base).includes(installed);
}
