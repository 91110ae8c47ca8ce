/** What a service manager calls around each run of a process. No function throws for a disk error. */

import { join } from 'node:path';
import { quietly, writeJsonAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { readFields } from '../../base/strict-fields.ts';
import { crashCounting, type OutOfMemory, type Slot } from '../../ports/services.ts';
import { isWebHere } from '../../services/assignment.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { hasProcesses, isSlot, specOfProcess } from '../../services/spec.ts';
import type { GuardDeps, GuardResult } from '../trial/guard.ts';
import type { Trial } from '../trial/trial-file.ts';
import { openTrial, readInstalled } from '../trial/trial-view.ts';
import { readWatched, writeCrashExcuse } from './crash-excuse.ts';
import { isDisturbedByRestart } from './database-restart.ts';
import { environmentCause, findStartCause } from './external-cause.ts';
import {
  changeProgress,
  isStopped,
  type ProcessRecord,
  processFile,
  readProcess,
  readProgress,
  readRecord,
  readRevisions,
  runFile,
  specOf,
  writeRunFile,
} from './files.ts';
import { whyBarred } from './floor.ts';
import { stopDelayMs } from './instance.ts';
import { rememberData, whyHeld } from './missing-data.ts';
import { recordOldExit } from './old-process.ts';
import type { ServiceGuardDeps } from './ports.ts';
import { asOneProcess, isRecycling, successionOf } from './recycling.ts';
import { hasWebMoved, readSelection } from './replicas.ts';
import { factsOf, isSwitched, markHealthy, runServiceGuard } from './run.ts';
import { beforeSlotStart, slotFields, waitForSlots } from './slot-start.ts';
import { placeOf } from './slot-states.ts';
import { chooseSlot, readTarget as readWebTarget, targetOf } from './slots.ts';
import { recordStartMounts } from './start-mounts.ts';
import { decrypt, nextRecord, retire, runsNothing, type StartPlan } from './start-plan.ts';

export type { StartPlan };

/**
 * Counts the start or rolls back, selects the release, and records a new incarnation. The old process of `web` has ended.
 * Call it on a host without `web` too, and call `followWeb` after it.
 */
export function beforeStart(deps: ServiceGuardDeps): StartPlan {
  const { base } = deps;
  quietly(() => deps.disk.mkdir(nodePaths(base).run));
  // A start that only waits for the slots is not counted. A switch is judged first, because the wait would forget it.
  const waiting = isSwitched(deps) ? null : waitForSlots(deps, readWebTarget(deps));
  if (waiting !== null) return waiting;
  const { result, counted } = countStart(deps);
  const release = result.release ?? readInstalled(base) ?? emptyRelease;
  const revision = readRevisions(base, result).installed;
  const target = targetOf(base, release, revision);
  const rolledBack = waitForSlots(deps, target);
  if (rolledBack !== null) return { ...rolledBack, notes: result.notes };
  const choice = chooseSlot(deps, target);
  const spec = specOf(base, release);
  const hasWeb = spec === null || isWebHere(base, spec);
  const port = spec === null || !hasWeb || choice !== null ? null : (deps.unit.portOf?.(spec) ?? spec.port);
  const stopped = isStopped(base, release, revision);
  const dir = stopped || spec === null ? null : result.run;
  // Without its secrets, an application could fall back to insecure defaults.
  const { secrets, problem: undecrypted } = decrypt(deps, dir === null ? '' : revision);
  const held = whyHeld(deps, release);
  // A slot is refused at its own start, so one that runs keeps running.
  const problem = undecrypted || (dir === null || choice !== null ? '' : held);
  const active = dir === null || spec === null || problem !== '' ? null : { dir, spec, port, secrets };
  // A slot and a replica are refused at their own starts, so those that run keep running.
  const barred = whyBarred(base, release);
  const run =
    active !== null && hasWeb && choice === null && barred === ''
      ? { ...active, spec: specOfProcess(active.spec) }
      : null;
  const open = result.trial?.release === release ? openTrial(base) : null;
  const trialId = open !== null && (open.secrets ?? revision) === revision ? open.id : '';
  const previous = readRecord(deps);
  const why = active === null ? problem || whyIdle(release, stopped) : hasWeb ? barred : 'this node has no web process';
  const next = nextRecord(deps, previous, { release, revision, trialId, why });
  const refused = result.action === 'disk-refused' && trialId === '' ? openTrial(base) : null;
  const record: ProcessRecord = {
    ...next,
    ...slotFields(deps, previous, choice),
    ...(refused !== null && { fellBackFrom: refused.id }),
    port,
    counted,
    portWasTaken: next.portWasTaken || (trialId !== '' && choice === null && factsOf(deps, release).portTaken === true),
  };
  // A replica of an earlier release may still run, so the series lasts for the rest of the boot.
  if (previous?.series !== undefined || (spec !== null && hasProcesses(spec))) {
    if (active === null || !hasWeb) record.idle = active === null ? 'instance' : 'web';
    record.series = (continuesSeries(previous, record) && previous?.series) || record.incarnation;
  }
  // A restart of a unit that runs nothing ends no process, and the leader would take a new incarnation for a crash.
  if (trialId !== '' && previous?.trialId === trialId && previous.idle === 'web' && record.idle === 'web')
    record.incarnation = previous.incarnation;
  if (previous?.recycled && readFields(runFile(deps, 'restarts.json')).ends !== asOneProcess(previous).incarnation)
    Object.assign(record, successionOf(previous, record));
  if (run !== null) recordStartMounts(deps, record.incarnation);
  writeRunFile(deps, 'process.json', record);
  // An assignment that has arrived meanwhile may have seen the previous record.
  if (active !== null && hasWeb !== isWebHere(base, active.spec)) return beforeStart(deps);
  if (release === emptyRelease) markHealthy(deps, record);
  const inSlot = choice === null ? '' : `web runs as ${choice.slot}`;
  const plan = { incarnation: record.incarnation, release, run, why: why || inSlot, notes: result.notes };
  return active === null || run !== null ? plan : { ...plan, withoutWeb: active };
}

/**
 * Runs the guard. Once a trial has its slot, that slot counts its own starts, and a repeated restart uses up none. Nor
 * does a worker that recycles.
 */
function countStart(deps: ServiceGuardDeps): { result: GuardResult; counted: boolean } {
  const trial = openTrial(deps.base);
  const start = readRecord(deps);
  if (trial === null) return { result: runServiceGuard(deps, 'start'), counted: false };
  if (start?.trialId === trial.id && (start.slot !== undefined || start.recycled) && placeOf(start) !== 'leaving')
    return { result: runServiceGuard(deps, 'tick'), counted: false };
  const usedBefore = readProgress(deps.base, trial)?.bootsUsed ?? 0;
  const result = runServiceGuard(deps, 'start', prepareTrial(deps, trial));
  return { result, counted: (result.trial?.bootsUsed ?? 0) > usedBefore };
}

/** Whether the replicas may keep running through this start of `web`. */
function continuesSeries(previous: ProcessRecord | null, { release, secrets, idle, trialId }: ProcessRecord): boolean {
  if (previous?.release !== release || previous.secrets !== secrets) return false;
  return (previous.idle === 'instance') === (idle === 'instance') && (trialId === '' || trialId === previous.trialId);
}

/**
 * Records a start of the replica with the release and the secrets of `web`, or deletes its record if it must not run.
 * All processes of its previous start have ended. After the start of a slot, call `followSlot`.
 */
export function beforeReplicaStart(deps: ServiceGuardDeps, replica: string): StartPlan {
  if (isSlot(replica)) return beforeSlotStart(deps, replica);
  const previous = readProcess(deps, replica);
  // Those who change the target read the record afterwards. So they see this start, or this start sees their change.
  for (let target = readTarget(deps, replica); ; ) {
    const plan = target === null ? retire(deps, replica) : recordReplicaStart(deps, previous, target);
    const latest = readTarget(deps, replica);
    if (JSON.stringify(latest?.replica) === JSON.stringify(target?.replica)) return plan;
    target = latest;
  }
}

function readTarget(deps: ServiceGuardDeps, name: string) {
  const web = readProcess(deps);
  const { spec, wanted } = readSelection(deps, web);
  const replica = wanted.find((one) => one.name === name);
  return web === null || spec === null || replica === undefined ? null : { web, spec, replica };
}

function recordReplicaStart(
  deps: ServiceGuardDeps,
  previous: ProcessRecord | null,
  { web, spec, replica }: NonNullable<ReturnType<typeof readTarget>>,
): StartPlan {
  const { name, series, restartId, singleton } = replica;
  const { release, secrets: revision = '' } = web;
  const trial = openTrial(deps.base);
  const trialId = trial?.id === web.trialId ? trial.id : '';
  if (trial !== null && trialId !== '' && previous?.trialId === trialId && previous.crashes >= trial.bootsMax)
    return runsNothing(release, `${name} has used up its starts, and waits for the rollback`);
  const { secrets, problem } = decrypt(deps, revision);
  const why = whyBarred(deps.base, release) || problem || whyHeld(deps, release);
  const record = { ...nextRecord(deps, previous, { release, revision, trialId, why }), series, restartId };
  writeRunFile(deps, processFile(name), { ...record, ...successionOf(previous, record), singleton });
  // Without a record, another host could be told that the singleton has ended.
  if (singleton && readProcess(deps, name)?.incarnation !== record.incarnation)
    return runsNothing(release, `cannot record the start of ${name}; free up disk space`);
  const dir = join(nodePaths(deps.base).releases, release);
  const run = why === '' ? { dir, spec: specOfProcess(spec, name), port: null, secrets } : null;
  return { incarnation: record.incarnation, release, run, why, notes: [] };
}

function whyIdle(release: string, stopped: boolean): string {
  if (release === emptyRelease) return 'no release is deployed on this node';
  return stopped ? 'stopped by `claudecluster stop`' : 'the installed release cannot be read; deploy it again';
}

/** Moves the deadlines by the time that the old process took to stop. Returns a rollback if the trial cannot start. */
function prepareTrial(deps: ServiceGuardDeps, trial: Trial): GuardDeps['rollback'] {
  if (readInstalled(deps.base) !== trial.release) return undefined;
  const startedAtMs = trial.startedAtMs + stopDelayMs(deps, trial);
  if (startedAtMs > trial.startedAtMs) changeProgress(deps, trial, () => ({ startedAtMs, healthyFromMs: startedAtMs }));
  spareMovedWeb(deps, trial);
  const cause = environmentCause(factsOf(deps, trial.release, trial.secrets));
  return cause === null ? undefined : { cause: 'operator', why: `not started: ${cause.seen}` };
}

/** A start that an assignment causes does not count, like one after a manual restart. */
function spareMovedWeb(deps: ServiceGuardDeps, { id, release }: Trial): void {
  const web = readProcess(deps);
  if (web?.trialId !== id || !hasWebMoved(web, readSelection(deps, web))) return;
  const lastExit = { release, exitCode: null, signal: null, at: deps.clock.wallIso(), outside: true };
  quietly(() => writeJsonAtomic(nodePaths(deps.base).lastExit, lastExit, deps.disk));
}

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
  const why = describeExit(exit).slice(0, 500);
  if (isRecycling(deps.base, latest, exit)) {
    writeRunFile(deps, processFile(replica), { ...latest, state: 'exited', why, recycled: true });
    return;
  }
  const counts = how === 'itself' && trial?.id !== latest.trialId && !isDatabaseUpdating(deps);
  if (counts) explainCrash(deps, latest, slot);
  const atMs = [...(latest.recentCrashes?.atMs ?? []), deps.clock.nowMs()].slice(-crashCounting.max);
  writeRunFile(deps, processFile(replica), {
    ...latest,
    ...(counts && { recentCrashes: { atMs, why } }),
    ...(how === 'itself' && { outOfMemory: exit.outOfMemory }),
    ...(slot !== undefined && { exit: { exitCode, signal } }),
    state: stoppedManually ? 'stopped' : 'exited',
    why,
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

/** Judges a crash as a trial does, but without the log, because reading it would delay the next start. */
function explainCrash(deps: ServiceGuardDeps, { release, secrets, port }: ProcessRecord, slot?: Slot): void {
  if (release !== readWatched(deps.base)) return;
  // The port of `web` explains no crash of a worker.
  const facts = { ...factsOf(deps, release, secrets, slot), ...(port === null && { portTaken: false }) };
  const cause = findStartCause({
    facts,
    port,
    modified: false,
    portWasTaken: false,
    crashes: 1,
    note: null,
    logTail: [],
  });
  if (cause !== null) writeCrashExcuse(deps, release, cause.seen);
}

export function describeExit({ how, why, exitCode, signal }: ServiceExit): string {
  if (why !== undefined) return why;
  if (how !== 'itself')
    return { requested: 'restarting', 'by-hand': 'stopped by hand', 'never-ran': 'not started' }[how];
  if (signal !== null) return `killed by ${signal}`;
  return exitCode === null ? 'exited' : `exit code ${exitCode}`;
}
