/** The part of a start that concerns the slots (design/traffic.md). No function throws for a disk error. */

import { asClusterError } from '../../errors.ts';
import type { Slot } from '../../ports/services.ts';
import { releasePath } from '../../release/store.ts';
import { overlaps, specOfProcess } from '../../services/spec.ts';
import { openTrial } from '../trial/trial-view.ts';
import { environmentCause, refusals } from './external-cause.ts';
import { changeProgress, type ProcessRecord, processFile, readRecord, specOf, writeRunFile } from './files.ts';
import { whyBarred } from './floor.ts';
import { stopDelayMs } from './instance.ts';
import { whyHeld } from './missing-data.ts';
import type { ServiceGuardDeps } from './ports.ts';
import { factsOf } from './run.ts';
import { asLeaving, type BesideOrder, placeOf, type SlotOrder } from './slot-states.ts';
import {
  isSameVersion,
  orderFor,
  readOrder,
  readSwitch,
  readTarget,
  type SlotChoice,
  type Target,
  unorderedSlots,
} from './slots.ts';
import { recordStartMounts } from './start-mounts.ts';
import { decrypt, nextRecord, retire, runsNothing, type StartPlan } from './start-plan.ts';

/**
 * A release that does not overlap must not start, and an instance has not stopped, before the slots have ended. Until
 * then, this returns a plan that runs nothing: `followWeb` stops them, and `followSlot` repeats the start.
 */
export function waitForSlots(deps: ServiceGuardDeps, target: Target): StartPlan | null {
  const start = readRecord(deps);
  if (start === null || (target.spec !== null && overlaps(target.spec))) return null;
  // After a crash in place, the same version starts again at once.
  if (start.slot === undefined && target.spec !== null && isSameVersion(start, target)) return null;
  if (start.slot === undefined && unorderedSlots(deps).length === 0) return null;
  writeRunFile(deps, 'process.json', asLeaving(start));
  // A slot that ends reads the mark afterwards. So it sees the mark, or this start sees its end.
  if (placeOf(readRecord(deps)) !== 'leaving' || unorderedSlots(deps).length === 0) return null;
  return runsNothing(start.release, 'the previous release is stopping');
}

/** What the next process.json says about the slots. */
export function slotFields(
  deps: ServiceGuardDeps,
  previous: ProcessRecord | null,
  choice: SlotChoice | null,
): Partial<ProcessRecord> {
  const order = readOrder(deps);
  const taken = order !== null && order.slot === choice?.slot ? order.id : previous?.taken;
  if (choice === null) return taken === undefined ? {} : { taken };
  const { slot, series, checked } = choice;
  const former = previous?.slot === slot ? previous.formerSeries : previous?.slotSeries;
  return {
    slot,
    slotSeries: series ?? deps.clock.randomId(8),
    ...(former !== undefined && placeOf(previous) === 'in-slot' && { formerSeries: former }),
    ...(checked !== undefined && { checked }),
    ...(taken !== undefined && { taken }),
  };
}

/** Records a start of the slot, or deletes its record if it must not run. */
export function beforeSlotStart(deps: ServiceGuardDeps, slot: Slot): StartPlan {
  const previous = readRecord(deps, slot);
  // Those who change the order read the record afterwards. So they see this start, or this start sees their change.
  for (let order = orderFor(deps, slot); ; ) {
    const plan = order === null ? retire(deps, slot) : startSlot(deps, previous, order);
    const latest = orderFor(deps, slot);
    if (latest?.series === order?.series) return plan;
    order = latest;
  }
}

function startSlot(deps: ServiceGuardDeps, previous: ProcessRecord | null, order: SlotOrder | BesideOrder): StartPlan {
  const { slot, series, release, secrets: revision = '' } = order;
  const own = previous?.series === series ? previous : null;
  const refusal = own === null ? '' : whyNotAgain(deps, order, own);
  if (refusal !== '') return runsNothing(release, refusal);
  const trial = openTrial(deps.base);
  const trialId = trial !== null && !('id' in order) && readRecord(deps)?.trialId === trial.id ? trial.id : '';
  if (trial !== null && trialId !== '' && own === null) {
    const delayMs = stopDelayMs(deps, trial);
    changeProgress(deps, trial, ({ startedAtMs, healthyFromMs }) => ({
      startedAtMs: startedAtMs + delayMs,
      healthyFromMs: healthyFromMs + delayMs,
    }));
  }
  const { run, why } = planRun(deps, order);
  const record: ProcessRecord = {
    ...nextRecord(deps, previous, { release, revision, trialId, why }),
    ...(own !== null && { crashes: own.crashes, portWasTaken: own.portWasTaken, outOfMemory: own.outOfMemory }),
    port: run?.port ?? null,
    series,
  };
  record.portWasTaken ||= run !== null && factsOf(deps, release, revision, slot).portTaken === true;
  // Another start would not help, so the leader need not wait for the deadline.
  const failed = run === null && 'id' in order && { state: 'exited', crashes: order.crashesBefore + order.bootsMax };
  if (run !== null) recordStartMounts(deps, record.incarnation, slot);
  writeRunFile(deps, processFile(slot), { ...record, ...failed });
  return { incarnation: record.incarnation, release, run, why, notes: [] };
}

/** Returns '' if the process that has ended may start again. Otherwise its record stays, as evidence. */
function whyNotAgain(deps: ServiceGuardDeps, order: SlotOrder | BesideOrder, { crashes }: ProcessRecord): string {
  const trial = openTrial(deps.base);
  const waits = `${order.slot} has ended, and waits for the rollback`;
  if (trial !== null && readSwitch(deps, trial)?.order.series === order.series) return waits;
  if ('id' in order)
    return crashes - order.crashesBefore >= order.bootsMax ? `${order.slot} has used up its starts` : '';
  const { trialId = '' } = readRecord(deps) ?? {};
  if (trial?.id === trialId) return crashes >= trial.bootsMax ? waits : '';
  if (isSameVersion(order, readTarget(deps))) return '';
  if (trial === null) return trialId === '' ? '' : waits;
  // Side by side, it is the rollback target. In place, it is about to be replaced.
  return readSwitch(deps, trial) === null ? `${order.slot} has ended, and waits for the release on trial` : '';
}

function planRun(deps: ServiceGuardDeps, order: SlotOrder | BesideOrder): Pick<StartPlan, 'run' | 'why'> {
  const { slot, release, secrets: revision = '' } = order;
  const spec = specOf(deps.base, release);
  if (spec === null) return { run: null, why: 'the release cannot be read; deploy it again' };
  const barred = whyBarred(deps.base, release);
  if (barred !== '') return { run: null, why: barred };
  const cause = 'id' in order ? environmentCause(factsOf(deps, release, revision, slot)) : null;
  if (cause !== null) return { run: null, why: (refusals['missing-variable'] + cause.seen).slice(0, 500) };
  const held = whyHeld(deps, release);
  if (held !== '') return { run: null, why: held };
  const { secrets, problem } = decrypt(deps, revision);
  if (problem !== '') return { run: null, why: problem };
  try {
    const port = deps.unit.portOf?.(spec, slot) ?? null;
    return { run: { dir: releasePath(deps.base, release), spec: specOfProcess(spec), port, secrets }, why: '' };
  } catch (thrown) {
    return { run: null, why: (refusals['port-taken'] + asClusterError(thrown).message).slice(0, 500) };
  }
}
