/**
 * The files of a trial and their strict parsers. They do not use zod, because the guard uses only Node.js builtins.
 *
 * `trial.json` is written exactly once, before the switch. Removing it is the commit and renaming it is the rollback,
 * so no late write can bring it back. Values that change (starts, the origin of the deadlines) are in
 * `trial.progress.json`, which is ignored without the trial that it names.
 */
import { join } from 'node:path';
import { isBuildHash } from '../../base/build-hash.ts';
import { type Fields, fieldsOf, isCount, isRevision, isText, readFields } from '../../base/strict-fields.ts';

export interface Trial {
  v: 1;
  /** Random. It distinguishes trials of the same update. */
  id: string;
  service: string;
  updateId: string;
  /** buildHash of the release on trial, and of the known-good release. */
  release: string;
  knownGood: string;
  epoch: number;
  /** Boot in which the deadlines below started, and when: CLOCK_MONOTONIC, ms. */
  bootId: string;
  startedAtMs: number;
  /** Time allowed to become healthy, and to be committed. */
  healthTimeoutMs: number;
  trialMs: number;
  /** Maximum number of starts. */
  bootsMax: number;
  /** Wall-clock time, for display only. */
  armedAt: string;
  /** The revision of a service's secrets, if the trial changes it. Only then may `release` equal `knownGood`. */
  secrets?: string;
}

export interface TrialProgress {
  v: 1;
  /** The trial's id. */
  trial: string;
  bootsUsed: number;
  bootId: string;
  /**
   * Origins of the commit deadline and of the health deadline. The latter restarts after a process that was healthy.
   */
  startedAtMs: number;
  healthyFromMs: number;
  /** Why it is being rolled back: written before the rollback claims the trial. */
  ending: { cause: RollbackCause; why: string } | null;
  /** Starts that did not count, because they followed an external stop or restart (`wasStoppedExternally`). Default 0. */
  spared?: number;
  /** Reboots during the trial. Their starts count, but are not the release's fault. Default 0. */
  reboots?: number;
  /** Incarnations ended by an external stop or a reboot since the last one that exited on its own. Default: none. */
  replaced?: string[];
  /** `at` of the last exit that excused a start. Each exit excuses only one. */
  exitSeen?: string;
}

/** A newer guard may write other causes. They are passed on unchanged. */
export type RollbackCause =
  | 'boots'
  | 'healthy-deadline'
  | 'commit-deadline'
  /** A service failed a health check after the traffic had moved to it. */
  | 'unhealthy'
  /** A service failed too many requests. */
  | 'errors'
  | 'leader'
  | 'operator'
  | 'trial-unreadable'
  | 'probation'
  /** The release was damaged on this disk during its probation. The release is not blamed. */
  | 'damaged';

/** `run/healthy.json`: this incarnation reported that it is healthy. */
export interface HealthyMarker {
  incarnation: string;
  release: string;
  bootId: string;
  atMs: number;
}

/** `run/last-exit.json`: how the last daemon ended. */
export interface LastExit {
  release: string;
  exitCode: number | null;
  signal: string | null;
  at: string;
  /** systemd was told to stop or restart it. Absent if it exited on its own or the cause is unknown. */
  outside?: true;
}

/** The file with the counters of a trial. */
export const progressFile = 'trial.progress.json';
export const progressPath = (base: string): string => join(base, progressFile);
/** The trial that the last rollback ended: moved there by rename, so that it is kept even when the disk is full. */
export const endedTrialFile = join('data', 'last-ended-trial.json');
export const unreadableTrialFile = join('data', 'trial-unreadable.json');
/** A trial of secrets is committed by a rename to this file, which thus names the committed revision. */
export const committedTrialFile = 'trial.committed.json';
/** The last commit on this node, kept to answer a repeated commit command. */
export const lastCommitFile = join('data', 'last-commit.json');
/** The record of a pending conversion of a plain `dist/` into a link, and the old directory during it. */
export const convertFile = 'convert.json';
export const convertingDir = 'dist.converting';

/** The buildHash in a field of a JSON file, or null. Never throws. */
export function readHashField(path: string, field: string): string | null {
  const value = readFields(path)[field];
  return isBuildHash(value) ? value : null;
}

/** Parses a trial. Returns null if any field is invalid. */
export function parseTrial(text: string): Trial | null {
  const f = fieldsOf(text);
  if (f === null || f.v !== 1) return null;
  const { id, service, updateId, release, knownGood, bootId, armedAt, secrets } = f;
  const { epoch, startedAtMs, healthTimeoutMs, trialMs, bootsMax } = f;
  if (!isText(id) || id === '' || !isText(service) || !isText(updateId) || updateId === '') return null;
  if (!isBuildHash(release) || !isBuildHash(knownGood)) return null;
  if (secrets === undefined ? release === knownGood : !isRevision(secrets)) return null;
  if (!isText(bootId) || !isText(armedAt) || !isCount(epoch) || !isCount(startedAtMs)) return null;
  if (!isCount(healthTimeoutMs) || !isCount(trialMs) || !isCount(bootsMax)) return null;
  if (healthTimeoutMs < 1 || trialMs < 1 || bootsMax < 1) return null;
  return {
    v: 1,
    id,
    service,
    updateId,
    release,
    knownGood,
    epoch,
    bootId,
    startedAtMs,
    healthTimeoutMs,
    trialMs,
    bootsMax,
    armedAt,
    ...(isRevision(secrets) ? { secrets } : {}),
  };
}

/** Parses the progress of a trial. Returns null if it is invalid. */
export function parseProgress(text: string): TrialProgress | null {
  const f = fieldsOf(text);
  if (f === null || f.v !== 1) return null;
  const { trial, bootsUsed, bootId, startedAtMs, healthyFromMs, ending, spared, reboots, replaced, exitSeen } = f;
  if (!isText(trial) || !isText(bootId)) return null;
  if (!isCount(bootsUsed) || !isCount(startedAtMs) || !isCount(healthyFromMs)) return null;
  return {
    v: 1,
    trial,
    bootsUsed,
    bootId,
    startedAtMs,
    healthyFromMs,
    ending: parseEnding(ending),
    ...(isCount(spared) ? { spared } : {}),
    ...(isCount(reboots) ? { reboots } : {}),
    ...(Array.isArray(replaced) ? { replaced: replaced.filter((one) => isText(one)) } : {}),
    ...(isText(exitSeen) ? { exitSeen } : {}),
  };
}

function parseEnding(value: unknown): TrialProgress['ending'] {
  if (typeof value !== 'object' || value === null) return null;
  const { cause, why } = value as Fields;
  if (!isText(cause, 40) || cause === '') return null;
  // Pass on an unknown cause from a newer guard unchanged. No decision depends on it (P11).
  return { cause: cause as RollbackCause, why: typeof why === 'string' ? why : '' };
}

/** The healthy marker in this text, or null. */
export function parseMarker(text: string): HealthyMarker | null {
  const f = fieldsOf(text);
  if (f === null) return null;
  const { incarnation, release, bootId, atMs } = f;
  if (!isText(incarnation) || !isBuildHash(release) || !isText(bootId) || !isCount(atMs)) return null;
  return { incarnation, release, bootId, atMs };
}

/** The last exit in this text, or null. */
export function parseLastExit(text: string): LastExit | null {
  const f = fieldsOf(text);
  if (f === null) return null;
  const { release, exitCode, signal, at, outside } = f;
  if (!isBuildHash(release)) return null;
  return {
    release,
    exitCode: typeof exitCode === 'number' ? exitCode : null,
    signal: typeof signal === 'string' ? signal : null,
    at: typeof at === 'string' ? at : '',
    ...(outside === true ? { outside } : {}),
  };
}

/** The progress that a trial starts with. */
export function initialProgress(trial: Trial): TrialProgress {
  return {
    v: 1,
    trial: trial.id,
    bootsUsed: 0,
    bootId: trial.bootId,
    startedAtMs: trial.startedAtMs,
    healthyFromMs: trial.startedAtMs,
    ending: null,
  };
}

/**
 * The progress of this trial: the initial progress if the file is missing or for another trial, 'unreadable' if
 * corrupt.
 */
export function progressOf(trial: Trial, text: string | null): TrialProgress | 'unreadable' {
  if (text === null) return initialProgress(trial);
  const progress = parseProgress(text);
  if (progress === null) return 'unreadable';
  return progress.trial === trial.id ? progress : initialProgress(trial);
}

/** Milliseconds left of a trial's two deadlines, by the monotonic clock of this boot. */
export function deadlines(
  trial: Trial,
  progress: TrialProgress,
  now: { bootId: string; nowMs: number },
): { timeBaseLost: boolean; healthyInMs: number; commitInMs: number } {
  // After a reboot, or if the clock went backwards, the stored times are meaningless and both deadlines restart.
  const timeBaseLost = progress.bootId !== now.bootId || now.nowMs < progress.startedAtMs;
  if (timeBaseLost) return { timeBaseLost, healthyInMs: trial.healthTimeoutMs, commitInMs: trial.trialMs };
  return {
    timeBaseLost,
    healthyInMs: progress.healthyFromMs + trial.healthTimeoutMs - now.nowMs,
    commitInMs: progress.startedAtMs + trial.trialMs - now.nowMs,
  };
}

/** Whether the marker proves that the release on trial became healthy in this boot. */
export function isHealthy(marker: HealthyMarker | null, trial: Trial, bootId: string): boolean {
  return marker !== null && marker.release === trial.release && marker.bootId === bootId;
}
