/**
 * The guard: gathers what is on the disk, has trial.ts decide, does it, and decides again until there is nothing left
 * to do. It needs no network, no leader, nothing of the release on trial, and no module but Node's own (P2, P3).
 *
 * gather.ts reads the disk · trial.ts, on-trial.ts, back.ts, probation.ts, repair.ts, start-count.ts decide · apply.ts does ·
 * guard-result.ts is what it is asked and what it answers.
 */
import { join } from 'node:path';
import { createDisk, type Disk, errno, removeStrayTmp } from '../base/files.ts';
import { lockHolder, tryLock } from '../base/lock.ts';
import { nodePaths } from '../base/paths.ts';
import { applyAll } from './apply.ts';
import { planRollback } from './back.ts';
import type { Decision, TrialInput } from './decision.ts';
import { gather } from './gather.ts';
import { actionOf, type GuardDeps, type GuardResult, rolledBackView, trialView } from './guard-result.ts';
import { decide } from './trial.ts';
import { parseTrial } from './trial-file.ts';
import { whyNotWhole } from './whole.ts';

/** More rounds than any chain of decisions takes: finish, repair, clear, start. */
const maxRounds = 16;

/**
 * Runs the guard once. With reason 'verb' the caller holds the command lock. Disk errors do not throw: the result is
 * 'disk-refused', with the release to run.
 */
export function runGuard(deps: GuardDeps): GuardResult {
  const session = new Session(deps);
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
class Session {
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
  private forced: Forced | null;

  constructor(deps: GuardDeps) {
    this.deps = deps;
    this.disk = deps.disk ?? createDisk();
    this.lockPath = nodePaths(deps.base).verbLock;
    this.haveLock = deps.reason === 'verb';
    this.commandRunning = !this.haveLock && lockHolder(this.lockPath) !== null;
    this.forced = deps.rollback ?? null;
  }

  /** Makes one decision and applies it. Returns null if another round is needed. */
  round(): GuardResult | null {
    const { deps } = this;
    const input = gather(deps, this.commandRunning, this.verified);
    const decision = this.settle(input);
    this.last = decision;
    if (decision.needsLock && !this.haveLock) {
      try {
        this.takeLock();
        return null;
      } catch (error) {
        return this.refused(decision, input, error);
      }
    }
    try {
      applyAll(deps, decision.effects, this.disk, this.notes);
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
  private settle(input: TrialInput): Decision {
    for (;;) {
      const decision = (this.forced === null ? null : planForced(input, this.forced)) ?? decide(input);
      if (decision.verify === undefined) return decision;
      this.verified[decision.verify] = whyNotWhole(this.deps.base, decision.verify);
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
    const what = `disk write failed (${errno(error) || String(error)}): ${decision.why}`;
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

type Forced = NonNullable<GuardDeps['rollback']>;

function planForced(input: TrialInput, forced: Forced): Decision | null {
  const trial = input.endingText === null && input.trialText !== null ? parseTrial(input.trialText) : null;
  const onTrial = trial !== null && input.dist.kind === 'link' && input.dist.hash === trial.release;
  return onTrial ? planRollback(input, trial, forced.cause, forced.why) : null;
}
