/**
 * The start of a service's instance on this host. It selects the release and the secrets for all processes
 * (design/instances.md), and runs `web` itself unless a slot does (design/traffic.md). No function throws for a disk error.
 * - start-record.ts derives the record of this start, which the slots and the replicas follow
 * - slot-start.ts and replica-start.ts have their own starts
 * - start-plan.ts has what all starts share
 * - exit.ts records the end of each process
 *
 * A new reason to start nothing goes into `whyForbidden` if no process of the service may start. It goes into
 * `StartFacts` and `decideStart` if it concerns only the instance's own start.
 */

import { quietly, writeJsonAtomic } from '../../../base/files.ts';
import { nodePaths } from '../../../base/paths.ts';
import type { ServiceSpec, Slot } from '../../../ports/services.ts';
import { isWebHere } from '../../../services/assignment.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { overlaps, specOfProcess } from '../../../services/spec.ts';
import type { GuardDeps, GuardResult } from '../../trial/guard.ts';
import type { Trial } from '../../trial/trial-file.ts';
import { openTrial, readInstalled } from '../../trial/trial-view.ts';
import { whyHeld } from '../data/missing-data.ts';
import { recordStartMounts } from '../data/start-mounts.ts';
import {
  changeProgress,
  isStopped,
  type ProcessRecord,
  readProcess,
  readProgress,
  readRecord,
  readRevisions,
  specOf,
  writeRunFile,
} from '../files.ts';
import { stopDelayMs } from '../instance.ts';
import type { ServiceGuardDeps } from '../ports.ts';
import { hasWebMoved, readSelection } from '../replicas.ts';
import { chooseSlot, readTarget, type SlotChoice, type Target, targetOf } from '../slots/slot-choice.ts';
import { mainSlotOf, type SlotStates } from '../slots/slot-states.ts';
import { isSameVersion, readSlotStates, unorderedSlots } from '../slots/slots.ts';
import { asLeaving, placeOf } from '../slots/stored-slots.ts';
import { findObstacle } from '../verdict/failure-facts.ts';
import { factsOf, isSwitched, markHealthy, runServiceGuard } from '../verdict/run.ts';
import { withholdVisitors } from '../verdict/smoke.ts';
import { decrypt, markTakenPort, runsNothing, type Secrets, type StartPlan, whyForbidden } from './start-plan.ts';
import { type GuardRun, gatherHistory, type InstanceStart, recordOfStart } from './start-record.ts';

export type { StartPlan };

/**
 * Counts the start or rolls back, selects the release, and records a new incarnation. The old process of `web` has ended.
 * Call it on a host without `web` too, and call `followWeb` after it.
 */
export function beforeStart(deps: ServiceGuardDeps): StartPlan {
  quietly(() => deps.disk.mkdir(nodePaths(deps.base).run));
  for (;;) {
    // A start that only waits for the slots is not counted. A switch is judged first, because the wait would forget it.
    const waiting = isSwitched(deps) ? null : waitForSlots(deps, readTarget(deps));
    if (waiting !== null) return waiting;

    const guard = countStart(deps);
    const { notes } = guard.result;
    const target = targetAfter(deps, guard.result);

    // The guard may have rolled back to a release that cannot run beside the slots.
    const waitingAfterGuard = waitForSlots(deps, target);
    if (waitingAfterGuard !== null) return { ...waitingAfterGuard, notes };

    withholdVisitors(deps, 'before-start');
    const facts = gatherFacts(deps, target, guard.result);
    const decision = decideStart(facts);
    const record = recordStart(deps, guard, facts, decision);

    // `assign` writes the assignment and then reads the record. This start does the reverse, so one sees the other.
    const isOutdated = decision.kind !== 'idle' && facts.hasWeb !== isWebHere(deps.base, decision.spec);
    if (isOutdated) continue;

    if (record.release === emptyRelease) markHealthy(deps, record);
    return planOf(decision, record, notes);
  }
}

/**
 * Returns a plan that runs nothing while slots must end first, or else null. `followWeb` then stops them, and
 * `followSlot` repeats the start.
 */
function waitForSlots(deps: ServiceGuardDeps, target: Target): StartPlan | null {
  const states = readSlotStates(deps);
  const { start } = states;
  if (start === null || !mustLeaveSlots(states, target)) return null;
  writeRunFile(deps, 'process.json', asLeaving(start));

  // Without the mark, nothing would stop the slots or repeat this start.
  if (placeOf(readRecord(deps)) !== 'leaving') return null;
  // A slot that ends reads the mark afterwards. So it sees the mark, or this second read sees its end.
  if (unorderedSlots(deps).length === 0) return null;
  return runsNothing(start.release, 'the previous release is stopping');
}

/** A release that does not overlap must not start, and an instance has not stopped, before the slots have ended. Pure. */
export function mustLeaveSlots(states: SlotStates, target: Target): boolean {
  if (states.start === null) return false;
  if (target.spec !== null && overlaps(target.spec)) return false;
  if (mainSlotOf(states) !== undefined) return true;
  // After a crash in place, the same version starts again at once.
  if (target.spec !== null && isSameVersion(states.start, target)) return false;
  return [states['web.1'], states['web.2']].some((state) => state.record?.state === 'running' && !('order' in state));
}

/** Runs the guard, which counts the start of a trial or rolls the trial back. */
function countStart(deps: ServiceGuardDeps): GuardRun {
  const trial = openTrial(deps.base);
  const previous = readRecord(deps);
  if (trial === null) return { result: runServiceGuard(deps, 'start'), counted: false };
  if (isFreeStart(previous, trial.id)) return { result: runServiceGuard(deps, 'tick'), counted: false };

  const usedBefore = readProgress(deps.base, trial)?.bootsUsed ?? 0;
  const rollback = prepareTrial(deps, trial);
  const result = runServiceGuard(deps, 'start', rollback);
  const usedAfter = result.trial?.bootsUsed ?? 0;
  return { result, counted: usedAfter > usedBefore };
}

/** Whether the start after `previous` uses up none of the trial's starts. Pure. */
export function isFreeStart(previous: ProcessRecord | null, trialId: string): boolean {
  if (previous?.trialId !== trialId) return false;
  switch (placeOf(previous)) {
    case 'in-slot':
      // The slot counts its own starts.
      return true;
    case 'in-place':
      return previous.recycled === true;
    case 'leaving':
      return false;
  }
}

/** Moves the deadlines by the time that the old process took to stop. Returns a rollback if the trial cannot start. */
function prepareTrial(deps: ServiceGuardDeps, trial: Trial): GuardDeps['rollback'] {
  if (readInstalled(deps.base) !== trial.release) return undefined;
  const startedAtMs = trial.startedAtMs + stopDelayMs(deps, trial);
  if (startedAtMs > trial.startedAtMs) changeProgress(deps, trial, () => ({ startedAtMs, healthyFromMs: startedAtMs }));
  spareMovedWeb(deps, trial);
  const obstacle = findObstacle(factsOf(deps, trial.release, trial.secrets));
  return obstacle === null ? undefined : { cause: 'operator', why: `not started: ${obstacle.seen}` };
}

/** A start that an assignment causes does not count, like one after a manual restart. */
function spareMovedWeb(deps: ServiceGuardDeps, { id, release }: Trial): void {
  const web = readProcess(deps);
  if (web?.trialId !== id || !hasWebMoved(web, readSelection(deps, web))) return;
  const lastExit = { release, exitCode: null, signal: null, at: deps.clock.wallIso(), outside: true };
  quietly(() => writeJsonAtomic(nodePaths(deps.base).lastExit, lastExit, deps.disk));
}

/** The version that the guard has selected. */
function targetAfter({ base }: ServiceGuardDeps, result: GuardResult): Target {
  const release = result.release ?? readInstalled(base) ?? emptyRelease;
  const revision = readRevisions(base, result).installed;
  return targetOf(base, release, revision);
}

/** The host as this start finds it after the guard has run. */
export interface StartFacts {
  release: string;
  /** The revision of the secrets, or ''. */
  revision: string;
  /** Null for the empty release, and for one that cannot be read. */
  spec: ServiceSpec | null;
  /** The release's directory. Null if the guard has found nothing to run. */
  dir: string | null;
  /** Whether the assignment puts `web` on this host. */
  hasWeb: boolean;
  /** Null unless `web` runs in a slot. */
  choice: SlotChoice | null;
  /** The port of a `web` that runs in place. */
  port: number | null;
  stopped: boolean;
  secrets: Secrets;
  /** Each is a reason with its remedy, or ''. */
  obstacles: { undecrypted: string; missingData: string; forbidden: string };
}

/** Besides reading, this assigns the port of a `web` in place, and updates the list of known data. */
function gatherFacts(deps: ServiceGuardDeps, target: Target, { run: dir }: GuardResult): StartFacts {
  const { base } = deps;
  const { release, secrets: revision = '' } = target;
  const choice = chooseSlot(deps, target);
  const spec = specOf(base, release);
  const hasWeb = spec === null || isWebHere(base, spec);
  const isInPlace = spec !== null && hasWeb && choice === null;
  const port = isInPlace ? (deps.unit.portOf?.(spec) ?? spec.port) : null;
  const stopped = isStopped(base, release, revision);
  const needsSecrets = !stopped && spec !== null && dir !== null;
  const { secrets, problem: undecrypted } = decrypt(deps, needsSecrets ? revision : '');
  // A start that runs nothing checks the data too, because the daemon reports the result.
  const missingData = whyHeld(deps, release);
  const forbidden = whyForbidden(deps, release);
  const obstacles = { undecrypted, missingData, forbidden };
  return { release, revision, spec, dir, hasWeb, choice, port, stopped, secrets, obstacles };
}

/** What the daemon's checks need of an instance that is not idle. */
interface Active {
  spec: ServiceSpec;
  secrets: Secrets;
}

export type StartDecision =
  /** The instance runs nothing, and its replicas stop. */
  | { kind: 'idle'; why: string; whyCode?: 'missing-data' }
  /** Other hosts run `web`. This one runs its replicas. */
  | ({ kind: 'web-elsewhere'; why: string } & Active)
  /** `web` must not start. Slots and replicas are refused at their own starts, so those that run keep running. */
  | ({ kind: 'web-refused'; why: string } & Active)
  /** The instance's own unit runs nothing, and the slot gets the traffic. */
  | ({ kind: 'in-slot'; slot: Slot } & Active)
  /** The instance's own unit runs `web`. */
  | ({ kind: 'in-place'; dir: string; port: number | null } & Active);

/** The first rule that applies decides. Pure. */
export function decideStart(facts: StartFacts): StartDecision {
  const { release, spec, dir, choice, port, secrets } = facts;
  const { undecrypted, missingData, forbidden } = facts.obstacles;

  if (release === emptyRelease) return { kind: 'idle', why: 'no release is deployed on this node' };
  if (facts.stopped) return { kind: 'idle', why: 'stopped by `claudecluster stop`' };
  if (spec === null || dir === null)
    return { kind: 'idle', why: 'the installed release cannot be read; deploy it again' };
  // Without its secrets, an application could fall back to insecure defaults.
  if (undecrypted !== '') return { kind: 'idle', why: undecrypted };
  // A slot checks the data at its own start, so one that runs keeps running.
  if (missingData !== '' && choice === null) return { kind: 'idle', why: missingData, whyCode: 'missing-data' };

  if (!facts.hasWeb) return { kind: 'web-elsewhere', why: 'this node has no web process', spec, secrets };
  if (forbidden !== '') return { kind: 'web-refused', why: forbidden, spec, secrets };
  if (choice !== null) return { kind: 'in-slot', slot: choice.slot, spec, secrets };
  return { kind: 'in-place', dir, port, spec, secrets };
}

/** Writes process.json, and returns its content. */
function recordStart(
  deps: ServiceGuardDeps,
  guard: GuardRun,
  { release, revision, spec, choice, port }: StartFacts,
  decision: StartDecision,
): ProcessRecord {
  const why = 'why' in decision ? decision.why : '';
  const whyCode = ('whyCode' in decision && decision.whyCode) || 'other';
  const start: InstanceStart = {
    release,
    revision,
    spec,
    choice,
    port,
    guard,
    why,
    whyCode,
    idle: idlePart[decision.kind],
  };
  const history = gatherHistory(deps, start);
  const taken = decision.kind === 'in-place' ? markTakenPort(deps, decision) : {};
  const record = { ...recordOfStart(start, history), ...taken };
  record.portWasTaken ||= record.trialId !== '' && record.isPortTaken === true;
  if (decision.kind === 'in-place') recordStartMounts(deps, record.incarnation);
  writeRunFile(deps, 'process.json', record);
  return record;
}

/** The part of the instance that a decision leaves without a process on purpose. */
const idlePart: Record<StartDecision['kind'], InstanceStart['idle']> = {
  idle: 'instance',
  'web-elsewhere': 'web',
  'web-refused': null,
  'in-slot': null,
  'in-place': null,
};

/** What the service manager does with the decision. */
function planOf(decision: StartDecision, record: ProcessRecord, notes: string[]): StartPlan {
  const { incarnation, release, isPortTaken } = record;
  const plan = { incarnation, release, run: null, notes };
  if (decision.kind === 'idle') return { ...plan, why: decision.why };
  const { spec, secrets } = decision;
  switch (decision.kind) {
    case 'web-elsewhere':
    case 'web-refused':
      return { ...plan, why: decision.why, withoutWeb: { spec, secrets } };
    case 'in-slot':
      return { ...plan, why: `web runs as ${decision.slot}`, withoutWeb: { spec, secrets } };
    case 'in-place': {
      const run = { dir: decision.dir, spec: specOfProcess(spec), port: decision.port, secrets };
      return { ...plan, why: '', run: { ...run, ...(isPortTaken && { isPortTaken }) } };
    }
  }
}
