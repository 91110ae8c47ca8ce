/**
 * The guard reads the disk, decides, applies the effects, and repeats until nothing is left to do. It needs no network,
 * no leader, nothing from the release on trial, and only Node.js builtins (P2, P3).
 * The decisions are pure: decide.ts makes them with rollback.ts and on-probation.ts. decision.ts has their types.
 */
import { existsSync, lstatSync, mkdirSync, readlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import {
  createDisk,
  type Disk,
  errno,
  hashOfTarget,
  readLinkHash,
  readOrEmpty,
  removeDurable,
  removeStrayTmp,
  renameDurable,
  switchLink,
  writeJsonAtomic,
} from '../../base/files.ts';
import { lockHolder, tryLock } from '../../base/lock.ts';
import { nodePaths } from '../../base/paths.ts';
import { committedHere, forgetCommitted } from '../../release/committed.ts';
import { decide, startsFile } from './decide.ts';
import type { Decision, DistState, Effect, TrialInput } from './decision.ts';
import { type RollbackRecord, rollbackRecord } from './evidence.ts';
import { readHolders } from './holders-file.ts';
import { probationCountFile } from './probation-file.ts';
import { completeReleases, findReleaseDamage, markDamaged } from './release-integrity.ts';
import { planRollback } from './rollback.ts';
import {
  convertFile,
  convertingDir,
  deadlines,
  isHealthy,
  parseLastExit,
  parseMarker,
  parseTrial,
  progressFile,
  progressOf,
  type RollbackCause,
  readHashField,
} from './trial-file.ts';
import { unsupportedReleases } from './unsupported-releases.ts';

export interface GuardDeps {
  base: string;
  reason: TrialInput['reason'];
  bootId: string;
  /** CLOCK_MONOTONIC, ms. */
  nowMs: number;
  wallIso: string;
  disk?: Disk;
  /** Set when the leader or an operator requests a rollback, regardless of the trial's limits. */
  rollback?: { cause: RollbackCause; why: string };
  /** Returns as soon as a rollback has claimed the trial. The next run finishes it. Default false. */
  onlyClaim?: boolean;
  /** For services: adapts the input of each decision, and completes the evidence of a rollback. */
  adaptInput?(input: TrialInput): TrialInput;
  completeEvidence?(record: RollbackRecord): RollbackRecord;
}

/** The guard's result. Daemons of other versions read it as JSON (P11). */
export interface GuardResult {
  /**
   * - start, nothing: continue.
   * - rolled-back: `dist` points to the known-good release again.
   * - kept: a rollback is due but impossible; `notes` has the reason.
   * - stuck: no release can run.
   * - disk-refused: the disk is not writable; run the release in `run`.
   */
  action: 'start' | 'nothing' | 'rolled-back' | 'kept' | 'stuck' | 'disk-refused';
  /** Absolute path of the directory whose index.js should run, or null. */
  run: string | null;
  /** The hash of `run`, if it is a release. */
  release: string | null;
  trial: GuardTrial | null;
  rolledBack: { updateId: string; release: string; cause: RollbackCause; why: string } | null;
  /** Set if `run` is damaged and no better release exists. */
  damaged: { release: string; why: string } | null;
  notes: string[];
}

/** Whether the result of a check asks the service manager for a restart. */
export const needsRestart = ({ action }: GuardResult): boolean => action === 'rolled-back' || action === 'disk-refused';

interface GuardTrial {
  updateId: string;
  release: string;
  bootsUsed: number;
  bootsMax: number;
  healthyInMs: number | null;
  commitInMs: number;
}

export function rolledBackView(rollback: NonNullable<Decision['rollback']>): GuardResult['rolledBack'] {
  const { trial, cause, why } = rollback;
  return { updateId: trial?.updateId ?? '', release: trial?.release ?? '', cause, why };
}

export function actionOf(decision: Decision, reason: TrialInput['reason'], rolledBack: boolean): GuardResult['action'] {
  if (decision.kind === 'stuck') return 'stuck';
  if (rolledBack) return 'rolled-back';
  if (decision.kind === 'keep') return 'kept';
  return reason === 'start' ? 'start' : 'nothing';
}

export function trialView(deps: GuardDeps): GuardTrial | null {
  const paths = nodePaths(deps.base);
  const text = readOrEmpty(paths.trial);
  const trial = text === null ? null : parseTrial(text);
  if (trial === null || readLinkHash(paths.dist) !== trial.release) return null;
  const progress = progressOf(trial, readOrEmpty(join(deps.base, progressFile)));
  if (progress === 'unreadable') return null;
  const { healthyInMs, commitInMs } = deadlines(trial, progress, deps);
  const markerText = readOrEmpty(paths.healthy);
  const healthy = isHealthy(markerText === null ? null : parseMarker(markerText), trial, deps.bootId);
  const { updateId, release, bootsMax } = trial;
  return {
    updateId,
    release,
    bootsUsed: progress.bootsUsed,
    bootsMax,
    healthyInMs: healthy ? null : healthyInMs,
    commitInMs,
  };
}

/** More rounds than any chain of decisions takes: finish, repair, clear, start. */
const maxRounds = 16;

/**
 * Runs the guard once. With reason 'verb' the caller holds the command lock. Disk errors do not throw: the result is
 * 'disk-refused', with the release to run.
 */
export function runGuard(deps: GuardDeps): GuardResult {
  const session = new GuardRun(deps);
  try {
    if (deps.reason !== 'tick') removeStrayTmp(deps.base);
    for (let round = 0; round < maxRounds; round += 1) {
      const result = session.round();
      if (result !== null) return result;
    }
    return session.giveUp();
  } finally {
    session.end();
  }
}

/** The state of one run of the guard, kept across its rounds. */
class GuardRun {
  private readonly deps: GuardDeps;
  private readonly disk: Disk;
  private readonly lockPath: string;
  private readonly notes: string[] = [];
  private unlock: (() => void) | null = null;
  private haveLock: boolean;
  private commandRunning: boolean;
  private rolledBack: GuardResult['rolledBack'] = null;
  private last: Decision | null = null;
  /** A release is hashed at most once per run, and only on demand. A start after a healthy run hashes nothing. */
  private readonly verified: TrialInput['verified'] = {};
  /** A rollback that overrides `decide` in the next round. */
  private forced: ForcedRollback | null;

  constructor(deps: GuardDeps) {
    this.deps = deps;
    this.disk = deps.disk ?? createDisk();
    this.lockPath = nodePaths(deps.base).commandLock;
    this.haveLock = deps.reason === 'verb';
    this.commandRunning = !this.haveLock && lockHolder(this.lockPath) !== null;
    this.forced = deps.rollback ?? null;
  }

  /** Makes one decision and applies it. Returns null if another round is needed. */
  round(): GuardResult | null {
    const { deps } = this;
    const gathered = gather(deps, this.commandRunning, this.verified);
    const input = deps.adaptInput?.(gathered) ?? gathered;
    const decision = this.decideVerified(input);
    this.last = decision;
    if (deps.onlyClaim && decision.kind === 'finish') return this.result('nothing', decision.run);
    if (decision.needsLock && !this.haveLock) {
      try {
        this.takeLock();
        return null;
      } catch (error) {
        return this.refused(decision, input, error);
      }
    }
    try {
      applyEffects(deps, decision.effects, this.disk, this.notes);
    } catch (error) {
      // A commit or another guard won the race. Read the disk again and decide on the new state.
      if (errno(error) === 'ENOENT') return null;
      return this.refused(decision, input, error);
    }
    if (decision.kind === 'finish' && decision.rollback !== null) this.rolledBack = rolledBackView(decision.rollback);
    if (decision.kind !== 'start' && decision.kind !== 'watch') this.note(decision.why);
    if (decision.again) return null;
    return this.result(actionOf(decision, deps.reason, this.rolledBack !== null), decision.run);
  }

  /** Ends a run that does not converge. The fallback of the last decision is better than running nothing (P2). */
  giveUp(): GuardResult {
    this.note('the guard cannot reach a stable state: the disk keeps changing or is not writable');
    const run = this.last?.fallback ?? null;
    return this.result(run === null ? 'stuck' : 'disk-refused', run);
  }

  end(): void {
    this.unlock?.();
  }

  /** Decides, and verifies the releases that the decision depends on. */
  private decideVerified(input: TrialInput): Decision {
    for (;;) {
      const decision = (this.forced === null ? null : planForced(input, this.forced)) ?? decide(input);
      if (decision.verify === undefined) return decision;
      this.verified[decision.verify] = findReleaseDamage(this.deps.base, decision.verify);
    }
  }

  /** Takes the command lock. The next round reads the disk again, because it may have changed. */
  private takeLock(): void {
    const attempt = tryLock(this.lockPath, `guard ${this.deps.reason}`, this.disk);
    this.commandRunning = !attempt.held;
    if (!attempt.held) return;
    this.haveLock = true;
    this.unlock = attempt.release;
  }

  /** Handles a failed write. If a trial cannot be counted, it rolls back. Otherwise the decision's fallback runs. */
  private refused(decision: Decision, input: TrialInput, error: unknown): GuardResult | null {
    // The reason of a rollback also names a damaged release and its substitute, which the disk cannot record now.
    const what = `disk write failed (${errno(error) || String(error)}): ${decision.rollback?.why ?? decision.why}`;
    this.note(what);
    if (decision.kind === 'count' || decision.kind === 'rebase') {
      if (this.forced === null && planForced(input, { cause: 'boots', why: what }) !== null) {
        this.forced = { cause: 'boots', why: what };
        return null;
      }
    }
    return this.result('disk-refused', decision.fallback);
  }

  private result(action: GuardResult['action'], run: Decision['run']): GuardResult {
    const { base } = this.deps;
    const release = run === 'dist' ? null : run;
    const dir = run === null ? null : run === 'dist' ? join(base, 'dist') : join(base, 'releases', run);
    const why = release === null ? '' : (this.verified[release] ?? '');
    const damaged = release === null || why === '' ? null : { release, why };
    const { rolledBack, notes } = this;
    return { action, run: dir, release, trial: trialView(this.deps), rolledBack, damaged, notes };
  }

  private note(text: string): void {
    if (!this.notes.includes(text)) this.notes.push(text);
  }
}

type ForcedRollback = NonNullable<GuardDeps['rollback']>;

function planForced(input: TrialInput, forced: ForcedRollback): Decision | null {
  const trial = input.endingText === null && input.trialText !== null ? parseTrial(input.trialText) : null;
  const onTrial = trial !== null && input.dist.kind === 'link' && input.dist.hash === trial.release;
  return onTrial ? planRollback(input, trial, forced.cause, forced.why) : null;
}

/** The base directory, the reason for this run and the current time. */
type GatherOptions = Pick<TrialInput, 'reason' | 'bootId' | 'nowMs'> & { base: string };

/** Reads everything that can influence the decision into one plain value. */
export function gather(deps: GatherOptions, commandRunning: boolean, verified: TrialInput['verified']): TrialInput {
  const paths = nodePaths(deps.base);
  const markerText = readOrEmpty(paths.healthy);
  const unsupported = unsupportedReleases(deps.base);
  return {
    reason: deps.reason,
    trialText: readOrEmpty(paths.trial),
    endingText: readOrEmpty(paths.trialEnding),
    progressText: readOrEmpty(join(deps.base, progressFile)),
    probationText: readOrEmpty(paths.probation),
    probationEndingText: readOrEmpty(paths.probationEnding),
    probationCountText: readOrEmpty(join(deps.base, probationCountFile)),
    startsText: readOrEmpty(join(deps.base, startsFile)),
    dist: distState(paths.dist),
    distBak: isLink(paths.distBak) ? { hash: readLinkHash(paths.distBak) } : null,
    complete: completeReleases(deps.base).filter((hash) => !unsupported.includes(hash)),
    unsupported,
    committed: committedHere(deps.base),
    verified,
    holders: readHolders(deps.base),
    convertingTo: readHashField(join(deps.base, convertFile), 'hash'),
    convertingDir: existsSync(join(deps.base, convertingDir, 'index.js')),
    avoid: [readHashField(paths.lastRollback, 'release')].filter((hash) => hash !== null),
    bootId: deps.bootId,
    nowMs: deps.nowMs,
    marker: markerText === null ? null : parseMarker(markerText),
    lastExit: parseLastExit(readOrEmpty(paths.lastExit) ?? ''),
    commandRunning,
  };
}

export function isLink(path: string): boolean {
  try {
    return lstatSync(path).isSymbolicLink();
  } catch {
    return false;
  }
}

function distState(path: string): DistState {
  try {
    const stat = lstatSync(path);
    if (stat.isDirectory()) return { kind: 'directory' };
    if (!stat.isSymbolicLink()) return { kind: 'missing' };
    const hash = hashOfTarget(readlinkSync(path));
    return { kind: 'link', hash, foreign: hash === null && existsSync(join(path, 'index.js')) };
  } catch {
    return { kind: 'missing' };
  }
}

export function applyEffects(deps: GuardDeps, effects: Effect[], disk: Disk, notes: string[]): void {
  for (const effect of effects) {
    try {
      applyEffect(deps, effect, disk);
    } catch (error) {
      // A full disk must not prevent a rollback (P3), so optional effects such as the evidence may fail.
      if (!('bestEffort' in effect)) throw error;
      if (errno(error) !== 'ENOENT') notes.push(`${effect.do}: ${errno(error) || String(error)}`);
    }
  }
}

/** Applies one effect durably. Removing a missing file succeeds. Throws errno errors. */
function applyEffect(deps: GuardDeps, effect: Effect, disk: Disk): void {
  const at = (name: string): string => join(deps.base, name);
  switch (effect.do) {
    case 'claim':
    case 'rename':
      if (effect.to.includes('/')) mkdirSync(dirname(at(effect.to)), { recursive: true, mode: 0o700 });
      renameDurable(at(effect.from), at(effect.to), disk);
      return;
    case 'link':
      switchLink(at(effect.name), join('releases', effect.hash), disk);
      return;
    case 'remove':
      removeDurable(at(effect.name), disk);
      return;
    case 'write':
      writeJsonAtomic(at(effect.name), effect.value, disk);
      return;
    case 'mark':
      markDamaged(deps.base, { release: effect.release, why: effect.why, at: deps.wallIso }, disk);
      return;
    case 'forget':
      forgetCommitted(deps.base, effect.hash, disk);
      return;
    case 'evidence': {
      const { lastRollback } = nodePaths(deps.base);
      const record = rollbackRecord(deps.base, { ...effect, atIso: deps.wallIso });
      const evidence = deps.completeEvidence?.(record) ?? record;
      disk.mkdir(dirname(lastRollback));
      writeJsonAtomic(lastRollback, evidence, disk);
    }
  }
}
