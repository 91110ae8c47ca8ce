/** The files that a service has in addition to those of a trial, with their parsers. */

import { existsSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isBuildHash } from '../../base/build-hash.ts';
import { orElse, quietly, readOrEmpty, writeJsonAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { shorten } from '../../base/shorten.ts';
import { fieldsOf, isCount, isRevision, isText, readFields } from '../../base/strict-fields.ts';
import { isWhyCode, type OutOfMemory, type ServiceSpec, type WhyCode } from '../../ports/services.ts';
import { smokeStates } from '../../ports/smoke.ts';
import { readSpec } from '../../release/service-tree.ts';
import { isOutOfMemory } from '../../services/out-of-memory.ts';
import { whyCodeOfText } from '../../services/previous-texts.ts';
import type { CheckNote, ServiceProcess } from '../../services/service-host.ts';
import { isSlot } from '../../services/spec.ts';
import type { GuardResult } from '../trial/guard.ts';
import {
  committedTrialFile,
  parseTrial,
  progressOf,
  progressPath,
  type Trial,
  type TrialProgress,
} from '../trial/trial-file.ts';
import { readInstalled } from '../trial/trial-view.ts';
import type { InstanceFiles, ServiceGuardDeps } from './ports.ts';

/** `process.json`, or that of a replica: the latest start, and what happened to the processes of its trial in this boot. */
export interface ProcessRecord extends ServiceProcess {
  bootId: string;
  /** '' outside a trial. */
  trialId: string;
  /** Whether this start used up one of the trial's starts. */
  counted: boolean;
  crashes: number;
  /** A process of the trial was stopped manually. The name is stored. */
  byHand: boolean;
  /** Another program had the port at a start or a crash. It may be gone at the rollback. */
  portWasTaken: boolean;
  /** This start fails, and gets no request, because another program would get the proxy's connections. */
  isPortTaken?: true;
  /** Why the latest of `crashes` happened, if it was for memory. */
  outOfMemory?: OutOfMemory | undefined;
  singleton?: true;
  /** How the process of a slot ended. */
  exit?: { exitCode: number | null; signal: string | null };
  /** With `slot`: the series of its process, and that of the process in the other slot that served before. */
  slotSeries?: string;
  formerSeries?: string;
  /** The id of the latest `BesideOrder` whose slot has come to serve. */
  taken?: string;
  /** The disk refused the rollback of this trial, so the known-good release runs without being installed. */
  fellBackFrom?: string;
  /** Read it through `placeOf`. */
  isLeaving?: true;
}

const optionalTexts = [
  'series',
  'restartId',
  'slotSeries',
  'formerSeries',
  'checked',
  'taken',
  'fellBackFrom',
] as const;

type RunFile =
  | `${'process' | 'last-rollback' | 'last-job' | 'restarts' | 'beside' | 'last-beside' | 'share' | 'counts'}.json`
  | `${'database' | 'redis' | 'database-restart' | 'database-outdated' | 'crash-excuse' | 'killed' | 'missing-data'}.json`
  | `${'unsealed' | 'overlay-data' | 'old-passwords'}.json`
  | `${'replica' | 'mounts'}-${string}.json`;

/** Default: that of `web`. */
export const processFile = (replica?: string): RunFile =>
  replica === undefined ? 'process.json' : `replica-${replica}.json`;

export const runFile = (files: InstanceFiles, name: RunFile): string => join(runDirOf(files), name);
export const runDirOf = ({ base, runDir }: InstanceFiles): string => runDir ?? nodePaths(base).run;

/** Never throws. A full disk has no room for a second copy, so the file is then overwritten in place. */
export function writeRunFile(deps: InstanceFiles & Pick<ServiceGuardDeps, 'disk'>, name: RunFile, value: object): void {
  try {
    writeJsonAtomic(runFile(deps, name), value, deps.disk);
  } catch {
    quietly(() => writeFileSync(runFile(deps, name), JSON.stringify(value), { mode: 0o640 }));
  }
}

/** Adds to `restarts.json`, which names the processes that must restart. Never throws. */
export function addMarks(deps: ServiceGuardDeps, marks: Record<string, string>): void {
  writeRunFile(deps, 'restarts.json', { ...readFields(runFile(deps, 'restarts.json')), ...marks });
}

/** The latest start of `web` or of a replica in this boot, or null. For `web` in a slot, it is that slot's start. */
export function readProcess(files: InstanceFiles, replica?: string): ProcessRecord | null {
  const start = readRecord(files, replica);
  if (start?.slot === undefined) return start;
  const own = readRecord(files, start.slot);
  if (own === null || own.series !== start.slotSeries)
    return { ...start, state: 'exited', why: 'restarting', whyCode: 'restarting' };
  const {
    incarnation,
    state,
    why,
    whyCode = 'other',
    startedAtMs,
    port,
    recentCrashes,
    exit,
    crashes,
    byHand,
    portWasTaken,
  } = own;
  const history = start.trialId !== '' &&
    own.trialId === start.trialId && { crashes, byHand, portWasTaken, outOfMemory: own.outOfMemory };
  const ends = { ...(recentCrashes && { recentCrashes }), ...(exit && { exit }) };
  return { ...start, incarnation, state, why, whyCode, startedAtMs, port, ...history, ...ends };
}

/** One file as it is, or null unless it is from this boot. Default: process.json. */
export function readRecord(files: InstanceFiles, replica?: string): ProcessRecord | null {
  const fields = readFields(runFile(files, processFile(replica)));
  const { incarnation, release, state, why, startedAtMs, port, bootId, trialId, crashes } = fields;
  if (bootId !== files.bootId || !isText(incarnation) || !isBuildHash(release) || !isText(why, 500)) return null;
  if (state !== 'running' && state !== 'exited' && state !== 'stopped') return null;
  if (!isCount(startedAtMs) || !isText(trialId) || !isCount(crashes)) return null;
  const history = {
    whyCode: whyCodeIn(fields),
    trialId,
    crashes,
    counted: fields.counted === true,
    byHand: fields.byHand === true,
    portWasTaken: fields.portWasTaken === true,
    ...(isRevision(fields.secrets) ? { secrets: fields.secrets } : {}),
    ...(isCrashes(fields.recentCrashes)
      ? { recentCrashes: { ...fields.recentCrashes, whyCode: whyCodeIn(fields.recentCrashes) } }
      : {}),
    ...Object.fromEntries(optionalTexts.flatMap((name) => (isText(fields[name]) ? [[name, fields[name]]] : []))),
    ...(isSlot(fields.slot) ? { slot: fields.slot } : {}),
    ...(isOutOfMemory(fields.outOfMemory) ? { outOfMemory: fields.outOfMemory } : {}),
    ...(isExit(fields.exit) ? { exit: fields.exit } : {}),
    ...(fields.isPortTaken === true ? ({ isPortTaken: true } as const) : {}),
    ...(fields.isLeaving === true ? ({ isLeaving: true } as const) : {}),
    ...(fields.recycled === true ? ({ recycled: true } as const) : {}),
    ...(isStart(fields.first) ? { first: fields.first } : {}),
    ...(isIdle(fields.idle) ? { idle: fields.idle } : {}),
    ...(fields.singleton === true ? ({ singleton: true } as const) : {}),
  };
  return { incarnation, release, state, why, startedAtMs, port: isCount(port) ? port : null, bootId, ...history };
}

/** Every record of this release has the code, and none of 0.9.0 does. */
export const whyCodeIn = ({ why, whyCode }: { why?: unknown; whyCode?: unknown }): WhyCode =>
  isWhyCode(whyCode) ? whyCode : whyCodeOfText(String(why));

const isIdle = (value: unknown): value is NonNullable<ServiceProcess['idle']> =>
  value === 'instance' || value === 'web';

function isExit(value: unknown): value is NonNullable<ProcessRecord['exit']> {
  const { exitCode, signal } = (value ?? {}) as Record<string, unknown>;
  return (exitCode === null || Number.isInteger(exitCode)) && (signal === null || isText(signal));
}

function isStart(value: unknown): value is NonNullable<ServiceProcess['first']> {
  const { incarnation, startedAtMs } = (value ?? {}) as Record<string, unknown>;
  return isText(incarnation) && isCount(startedAtMs);
}

function isCrashes(value: unknown): value is NonNullable<ServiceProcess['recentCrashes']> {
  const { atMs, why } = (value ?? {}) as Record<string, unknown>;
  return Array.isArray(atMs) && atMs.every(isCount) && isText(why, 500);
}

/** A note is worthless after a reboot, so it is not synced. Never throws. */
export function writeNote(path: string, note: CheckNote): void {
  quietly(() => {
    writeFileSync(`${path}.new`, JSON.stringify({ ...note, seen: shorten(note.seen, 500) }));
    renameSync(`${path}.new`, path);
  });
}

/** Parses a note of the daemon. Returns null if any field is invalid. */
export function parseNote(text: string | null): CheckNote | null {
  if (text === null) return null;
  const fields = fieldsOf(text) ?? {};
  const { incarnation, release, bootId, atMs, watchingSinceMs, healthy, seen, portTaken, excerpt, replica } = fields;
  if (!isText(incarnation) || !isBuildHash(release) || !isText(bootId) || typeof seen !== 'string') return null;
  if (!isCount(atMs) || !isCount(watchingSinceMs) || typeof healthy !== 'boolean') return null;
  const check = {
    healthy,
    seen: shorten(seen, 500),
    portTaken: portTaken === true,
    ...(fields.webHealthy === true && ({ webHealthy: true } as const)),
    ...(isText(replica) && { replica }),
    ...(fields.turnedUnhealthy === true && ({ turnedUnhealthy: true } as const)),
    ...(fields.late === true && ({ late: true } as const)),
    ...parseSmoke(fields.smoke),
    ...parseSign(fields.sign),
  };
  const lines = Array.isArray(excerpt) ? excerpt.filter((line) => typeof line === 'string').slice(0, 2) : [];
  return { incarnation, release, bootId, atMs, watchingSinceMs, ...check, ...(lines[0] && { excerpt: lines }) };
}

function parseSign(value: unknown): Pick<CheckNote, 'sign'> {
  const { cause, silentPort } = (value ?? {}) as Record<string, unknown>;
  if (cause !== 'timeout' && cause !== 'refused' && cause !== 'no-program' && !isCount(cause)) return {};
  const { port, others } = (silentPort ?? {}) as Record<string, unknown>;
  const isPorts = isCount(port) && Array.isArray(others) && others.every(isCount);
  return { sign: { cause, ...(isPorts && { silentPort: { port, others: others.slice(0, 3) } }) } };
}

function parseSmoke(value: unknown): Pick<CheckNote, 'smoke'> {
  const { updateId, state: given, mayLeak } = (value ?? {}) as Record<string, unknown>;
  const state = smokeStates.find((one) => one === given);
  return isText(updateId) && state !== undefined
    ? { smoke: { updateId, state, ...(mayLeak === true && { mayLeak }) } }
    : {};
}

const trialIn = (path: string): Trial | null => (existsSync(path) ? parseTrial(readOrEmpty(path) ?? '') : null);

/**
 * The revisions of the secrets that a start gets, and that a rollback returns to. Only trial files name them, so they
 * change in the same step that begins, commits or claims a trial. `decided` is a guard's choice for that start.
 */
export function readRevisions(base: string, decided?: GuardResult): { installed: string; committed: string } {
  // A commit renames the first file to the second, so they are read in this order.
  const trial = trialIn(nodePaths(base).trial);
  const committed = trialIn(join(base, committedTrialFile))?.secrets ?? '';
  if (trial?.secrets === undefined) return { installed: committed, committed };
  const fellBack = decided?.action === 'disk-refused' && decided.release === trial.knownGood;
  const onTrial = !fellBack && trial.release === (decided?.release ?? readInstalled(base));
  return { installed: onTrial ? trial.secrets : committed, committed };
}

/** Whether the process has the secrets that a start would get now. */
export const hasInstalledSecrets = (base: string, { secrets = '' }: ServiceProcess, decided?: GuardResult): boolean =>
  secrets === readRevisions(base, decided).installed;

/**
 * The mark of `claudecluster stop`. An activation adds `except: HASH`, so the one rename that switches `dist` also
 * starts the service, and the rename of a rollback stops it again. `secrets` does the same for a revision.
 */
export const stopMark = (base: string): string => join(nodePaths(base).data, 'stopped.json');

export function isStopped(base: string, release: string | null = readInstalled(base), revision?: string): boolean {
  const text = readOrEmpty(stopMark(base));
  if (text === null) return false;
  const { except, secrets } = fieldsOf(text) ?? {};
  return except !== release || (secrets !== undefined && secrets !== (revision ?? readRevisions(base).installed));
}

/** Returns null if the progress is corrupt. */
export function readProgress(base: string, trial: Trial): TrialProgress | null {
  const progress = progressOf(trial, readOrEmpty(progressPath(base)));
  return progress === 'unreadable' ? null : progress;
}

/** Never throws. */
export function changeProgress(
  deps: ServiceGuardDeps,
  trial: Trial,
  change: (before: TrialProgress) => Partial<TrialProgress>,
): void {
  const before = readProgress(deps.base, trial);
  if (before !== null)
    quietly(() => writeJsonAtomic(progressPath(deps.base), { ...before, ...change(before) }, deps.disk));
}

/** Returns null for the empty release, and for a release whose settings cannot be read. */
export function specOf(base: string, release: string): ServiceSpec | null {
  return orElse(() => readSpec(join(nodePaths(base).releases, release)), null);
}
