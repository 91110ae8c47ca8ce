/** Records how a process of a service has ended. No function throws for a disk error. */

import { quietly, writeJsonAtomic } from '../../../base/files.ts';
import { nodePaths } from '../../../base/paths.ts';
import { shorten } from '../../../base/shorten.ts';
import { crashCounting, type OutOfMemory, type Slot, type WhyCode } from '../../../ports/services.ts';
import { isSlot } from '../../../services/spec.ts';
import { openTrial } from '../../trial/trial-view.ts';
import { isDisturbedByRestart } from '../data/database-restart.ts';
import { rememberData } from '../data/missing-data.ts';
import { changeProgress, type ProcessRecord, processFile, readRecord, writeRunFile } from '../files.ts';
import type { ServiceGuardDeps } from '../ports.ts';
import { recordOldExit } from '../slots/old-process.ts';
import { readWatched, writeCrashFacts } from '../verdict/crash-facts.ts';
import { hostFactsOf } from '../verdict/failure-facts.ts';
import { factsOf } from '../verdict/run.ts';
import { isRecycling } from './recycling.ts';

export interface ServiceExit {
  /**
   * - itself: it exited, crashed, or was killed for exceeding a limit.
   * - requested: by `ServiceUnit.restart` or `restartReplicas`.
   * - by-hand: any other stop or restart through the service manager, including a shutdown.
   * - never-ran: the service manager did not carry out the start.
   */
  how: 'itself' | 'requested' | 'by-hand' | 'never-ran';
  exitCode: number | null;
  signal: string | null;
  /** Replaces the exit status as the reason, such as "out of memory". */
  why?: string;
  outOfMemory?: OutOfMemory;
  /** It was told to stop, and was killed because it took longer than `stop`. */
  timedOut?: true;
  /** How long its main process ran. Without it, no exit recycles a worker. */
  ranMs?: number;
  /** The start that ended. Default: the latest. */
  incarnation?: string;
}

/** Records how the latest start of `web` or of a replica ended, before its next start. Only the first call has an effect. */
export function afterExit(deps: ServiceGuardDeps, exit: ServiceExit, replica?: string): void {
  const latest = readRecord(deps, replica);
  // With a slot, the instance's own unit has run nothing.
  if (latest?.slot !== undefined) return;
  if (latest?.state !== 'running' || (exit.incarnation ?? latest.incarnation) !== latest.incarnation) return;
  const { how, exitCode, signal } = exit;
  const slot = isSlot(replica) ? replica : undefined;
  if (slot !== undefined && how === 'requested') recordOldExit(deps, slot, exit.timedOut ? 'killed' : 'exited');
  // The loss of its volume may have ended the process before any check. The next start would take that for a copy back.
  if (how === 'itself' && (replica === undefined || slot !== undefined))
    rememberData({ ...deps, isRunning: () => true });
  const stoppedManually = how === 'by-hand';
  const trial = openTrial(deps.base);
  const why = shorten(describeExit(exit), 500);
  const whyCode = codeOfExit(exit);
  if (isRecycling(deps.base, latest, exit)) {
    writeRunFile(deps, processFile(replica), { ...latest, state: 'exited', why, whyCode, recycled: true });
    return;
  }
  const counts = how === 'itself' && trial?.id !== latest.trialId && !isDatabaseUpdating(deps);
  if (counts) noteCrash(deps, latest, slot);
  const atMs = [...(latest.recentCrashes?.atMs ?? []), deps.clock.nowMs()].slice(-crashCounting.max);
  writeRunFile(deps, processFile(replica), {
    ...latest,
    ...(counts && { recentCrashes: { atMs, why, whyCode } }),
    ...(how === 'itself' && { outOfMemory: exit.outOfMemory }),
    ...(slot !== undefined && { exit: { exitCode, signal } }),
    state: stoppedManually ? 'stopped' : 'exited',
    why,
    whyCode,
    crashes: latest.crashes + Number(how === 'itself'),
    byHand: latest.byHand || stoppedManually,
    portWasTaken:
      latest.portWasTaken ||
      (how === 'itself' &&
        (latest.trialId !== '' || slot !== undefined) &&
        factsOf(deps, latest.release, undefined, slot).portTaken === true),
  } satisfies ProcessRecord);
  if (trial?.id !== latest.trialId || replica !== undefined) return;
  if (how !== 'never-ran') {
    const lastExit = { release: latest.release, exitCode, signal, at: deps.clock.wallIso(), outside: stoppedManually };
    quietly(() => writeJsonAtomic(nodePaths(deps.base).lastExit, lastExit, deps.disk));
  } else if (latest.counted)
    changeProgress(deps, trial, ({ bootsUsed }) => ({ bootsUsed: Math.max(0, bootsUsed - 1) }));
}

/** Many applications exit when they lose their database. Three such processes would look like a crash loop (P10). */
const isDatabaseUpdating = (deps: ServiceGuardDeps): boolean =>
  isDisturbedByRestart(deps, deps.clock.nowMs()) || deps.unit.usesReplacedServer?.() === true;

/** Gathers the same facts as a trial does, but not the log, because reading it would delay the next start. */
function noteCrash(deps: ServiceGuardDeps, { release, secrets, port }: ProcessRecord, slot?: Slot): void {
  if (release !== readWatched(deps.base)) return;
  // The port of `web` explains no crash of a worker.
  const unit = { ...factsOf(deps, release, secrets, slot), ...(port === null && { portTaken: false }) };
  const ofHost = hostFactsOf(unit, { port, wasTaken: false, isTaken: false });
  writeCrashFacts(deps, release, { atMs: deps.clock.nowMs(), crashes: 1, ...ofHost });
}

export function describeExit({ how, why, exitCode, signal }: ServiceExit): string {
  if (why !== undefined) return why;
  if (how !== 'itself')
    return { requested: 'restarting', 'by-hand': 'stopped by hand', 'never-ran': 'not started' }[how];
  if (signal !== null) return `killed by ${signal}`;
  return exitCode === null ? 'exited' : `exit code ${exitCode}`;
}

export function codeOfExit({ how, why, exitCode, signal, outOfMemory }: ServiceExit): WhyCode {
  if (outOfMemory !== undefined) return 'out-of-memory';
  if (how === 'never-ran') return 'not-started';
  if (why !== undefined || how === 'by-hand') return 'other';
  if (how === 'requested') return 'restarting';
  if (signal === 'SIGKILL' || exitCode === 137) return 'sigkill';
  if (signal !== null) return 'signal';
  return exitCode === 127 ? 'no-program' : 'exit';
}
