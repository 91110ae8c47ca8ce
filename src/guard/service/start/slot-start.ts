/** The start of one of the two slots of `web` (design/traffic.md). No function throws for a disk error. */

import { shorten } from '../../../base/shorten.ts';
import { asClusterError } from '../../../errors.ts';
import type { Slot } from '../../../ports/services.ts';
import { releasePath } from '../../../release/store.ts';
import { specOfProcess } from '../../../services/spec.ts';
import type { Trial } from '../../trial/trial-file.ts';
import { openTrial } from '../../trial/trial-view.ts';
import { whyHeld } from '../data/missing-data.ts';
import { recordStartMounts } from '../data/start-mounts.ts';
import { changeProgress, type ProcessRecord, processFile, readRecord, specOf, writeRunFile } from '../files.ts';
import { stopDelayMs } from '../instance.ts';
import type { ServiceGuardDeps } from '../ports.ts';
import { readTarget } from '../slots/slot-choice.ts';
import type { SlotOrder, SlotState } from '../slots/slot-states.ts';
import { isSameVersion, readSlotStates, readSwitch } from '../slots/slots.ts';
import { findObstacle } from '../verdict/failure-facts.ts';
import { factsOf } from '../verdict/run.ts';
import { decrypt, markTakenPort, nextRecord, retire, runsNothing, type StartPlan, whyForbidden } from './start-plan.ts';

/** A slot that must run a process. It serves, or a deployment has ordered it beside. */
export type OrderedSlot = Extract<SlotState, { order: SlotOrder }>;

/** Records a start of the slot, or deletes its record if it must not run. */
export function beforeSlotStart(deps: ServiceGuardDeps, slot: Slot): StartPlan {
  const previous = readRecord(deps, slot);
  let state = readOrderedSlot(deps, slot);
  for (;;) {
    const plan = state === null ? retire(deps, slot) : startSlot(deps, previous, state);
    // Those who change the order read the record afterwards. So they see this start, or this start sees their change.
    const latest = readOrderedSlot(deps, slot);
    if (latest?.order.series === state?.order.series) return plan;
    state = latest;
  }
}

function readOrderedSlot(deps: ServiceGuardDeps, slot: Slot): OrderedSlot | null {
  const state = readSlotStates(deps)[slot];
  return 'order' in state ? state : null;
}

function startSlot(deps: ServiceGuardDeps, previous: ProcessRecord | null, state: OrderedSlot): StartPlan {
  const { slot, series, release, secrets: revision = '' } = state.order;
  const ended = previous?.series === series ? previous : null;
  if (ended !== null) {
    const facts = gatherRestartFacts(deps, state, ended);
    const decision = decideRestart(facts);
    // The record of the ended process stays, as evidence.
    if (decision.kind === 'stay-down') return runsNothing(release, decision.why);
  }

  const trial = state.name === 'serving' ? readTrialOfInstance(deps) : null;
  if (trial !== null && ended === null) postponeDeadlines(deps, trial);

  const { run, why, whyCode = 'other' } = prepareRun(deps, state);
  const record = nextRecord(deps, previous, { release, revision, trialId: trial?.id ?? '', why, whyCode });
  if (ended !== null) {
    record.crashes = ended.crashes;
    record.portWasTaken = ended.portWasTaken;
    record.outOfMemory = ended.outOfMemory;
  }
  record.series = series;
  const taken = run && markTakenPort(deps, run, slot);

  if (run !== null) {
    record.port = run.port;
    record.portWasTaken ||= taken?.isPortTaken ?? factsOf(deps, release, revision, slot).portTaken === true;
    recordStartMounts(deps, record.incarnation, slot);
  } else if (state.name !== 'serving') {
    // Another start would not help, so the leader need not wait for the deadline.
    record.state = 'exited';
    record.crashes = state.order.crashesBefore + state.order.bootsMax;
  }
  writeRunFile(deps, processFile(slot), { ...record, ...taken });
  return { incarnation: record.incarnation, release, run: run && { ...run, ...taken }, why, notes: [] };
}

/** The host as a slot finds it after a process of its present order has ended. */
export interface RestartFacts {
  state: OrderedSlot;
  crashes: number;
  trial: Pick<Trial, 'id' | 'bootsMax'> | null;
  /** The series to which that trial has moved the traffic. Null if it starts its own process. */
  switchedTo: string | null;
  /** The trial of the instance's latest start, which may be over by now, or ''. */
  startedOnTrial: string;
  /** The order has the version that `web` should run. */
  isTarget: boolean;
}

function gatherRestartFacts(deps: ServiceGuardDeps, state: OrderedSlot, { crashes }: ProcessRecord): RestartFacts {
  const trial = openTrial(deps.base);
  const handover = trial === null ? null : readSwitch(deps, trial);
  const startedOnTrial = readRecord(deps)?.trialId ?? '';
  const isTarget = isSameVersion(state.order, readTarget(deps));
  return { state, crashes, trial, switchedTo: handover?.order.series ?? null, startedOnTrial, isTarget };
}

export type RestartDecision = { kind: 'restart' } | { kind: 'stay-down'; why: string };

/** The first rule that applies decides. Pure. */
export function decideRestart(facts: RestartFacts): RestartDecision {
  const { state, crashes, trial, switchedTo, startedOnTrial } = facts;
  const restart: RestartDecision = { kind: 'restart' };
  const stayDown = (reason: string): RestartDecision => ({ kind: 'stay-down', why: `${state.slot} ${reason}` });
  const awaitRollback = stayDown('has ended, and waits for the rollback');

  // The first exit after a switch ends the trial.
  if (switchedTo === state.order.series) return awaitRollback;

  if (state.name !== 'serving') {
    const { crashesBefore, bootsMax } = state.order;
    return crashes - crashesBefore >= bootsMax ? stayDown('has used up its starts') : restart;
  }

  // A trial without a switch has several starts.
  if (trial?.id === startedOnTrial) return crashes >= trial.bootsMax ? awaitRollback : restart;
  if (facts.isTarget) return restart;

  // Another version is due, and the instance has not started it yet.
  if (trial === null) return startedOnTrial === '' ? restart : awaitRollback;
  // Side by side, this process is the rollback target. In place, it is about to be replaced.
  return switchedTo === null ? stayDown('has ended, and waits for the release on trial') : restart;
}

/** The open trial, if the latest start of the instance belongs to it. */
function readTrialOfInstance(deps: ServiceGuardDeps): Trial | null {
  const trial = openTrial(deps.base);
  return trial !== null && readRecord(deps)?.trialId === trial.id ? trial : null;
}

/** Moves the deadlines by the time that the slot's old process took to stop. */
function postponeDeadlines(deps: ServiceGuardDeps, trial: Trial): void {
  const delayMs = stopDelayMs(deps, trial);
  changeProgress(deps, trial, ({ startedAtMs, healthyFromMs }) => ({
    startedAtMs: startedAtMs + delayMs,
    healthyFromMs: healthyFromMs + delayMs,
  }));
}

type PreparedRun = Pick<StartPlan, 'run' | 'why'> & Pick<ProcessRecord, 'whyCode'>;

/**
 * Returns what the slot runs, or the first reason against it. Each step waits for those before it, so that a refused
 * start decrypts no secrets and takes no port.
 */
function prepareRun(deps: ServiceGuardDeps, state: OrderedSlot): PreparedRun {
  const { slot, release, secrets: revision = '' } = state.order;
  const spec = specOf(deps.base, release);
  if (spec === null) return { run: null, why: 'the release cannot be read; deploy it again' };

  const forbidden = whyForbidden(deps, release);
  if (forbidden !== '') return { run: null, why: forbidden };

  // A trial's environment is checked at the instance's start. A process beside starts before its trial.
  const obstacle = state.name === 'serving' ? null : findObstacle(factsOf(deps, release, revision, slot));
  if (obstacle !== null)
    return { run: null, why: shorten(`not started: ${obstacle.seen}`, 500), whyCode: obstacle.code };

  const held = whyHeld(deps, release);
  if (held !== '') return { run: null, why: held, whyCode: 'missing-data' };

  const { secrets, problem } = decrypt(deps, revision);
  if (problem !== '') return { run: null, why: problem };

  try {
    const port = deps.unit.portOf?.(spec, slot) ?? null;
    return { run: { dir: releasePath(deps.base, release), spec: specOfProcess(spec), port, secrets }, why: '' };
  } catch (thrown) {
    return { run: null, why: shorten(`no port: ${asClusterError(thrown).message}`, 500), whyCode: 'port-taken' };
  }
}
