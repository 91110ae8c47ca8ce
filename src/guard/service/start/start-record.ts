/** Derives process.json for a start of the instance: what is new, and what continues from the previous start. */

import { readFields } from '../../../base/strict-fields.ts';
import type { ServiceSpec, WhyCode } from '../../../ports/services.ts';
import { hasProcesses } from '../../../services/spec.ts';
import type { GuardResult } from '../../trial/guard.ts';
import { openTrial } from '../../trial/trial-view.ts';
import { type ProcessRecord, readRecord, runFile } from '../files.ts';
import type { ServiceGuardDeps } from '../ports.ts';
import type { SlotChoice } from '../slots/slot-choice.ts';
import type { BesideOrder } from '../slots/slot-states.ts';
import { readOrder } from '../slots/slots.ts';
import { type ServingSlot, slotFieldsOf } from '../slots/stored-slots.ts';
import { factsOf } from '../verdict/run.ts';
import { asOneProcess, successionOf } from './recycling.ts';
import { nextRecord } from './start-plan.ts';

export interface GuardRun {
  result: GuardResult;
  /** Whether it used up one of the trial's starts. */
  counted: boolean;
}

/** A start that has been decided. */
export interface InstanceStart {
  release: string;
  revision: string;
  spec: ServiceSpec | null;
  choice: SlotChoice | null;
  port: number | null;
  guard: GuardRun;
  /** Why `web` does not run, or ''. */
  why: string;
  whyCode: WhyCode;
  idle: 'instance' | 'web' | null;
}

/** What the record needs besides the decision. */
export interface StartHistory {
  previous: ProcessRecord | null;
  /** The fields that every kind of start has, with a new incarnation. */
  next: ProcessRecord;
  /** The id of the trial whose rollback the disk has refused. */
  fellBackFrom: string | undefined;
  order: BesideOrder | null;
  serving: ServingSlot | null;
  portWasTaken: boolean;
  /** The previous process has recycled, and no request has ended it since. */
  isSuccessor: boolean;
}

/**
 * Also draws the start's random ids. Call it right before the write, because the request queue can end the trial or
 * change the order while a start decrypts the secrets and checks the data.
 */
export function gatherHistory(deps: ServiceGuardDeps, start: InstanceStart): StartHistory {
  const { release, revision, choice, why, whyCode } = start;
  const trialId = readTrialId(deps, start);
  const previous = readRecord(deps);
  const next = nextRecord(deps, previous, { release, revision, trialId, why, whyCode });

  const hasFallenBack = start.guard.result.action === 'disk-refused' && trialId === '';
  const fellBackFrom = hasFallenBack ? openTrial(deps.base)?.id : undefined;

  const order = readOrder(deps);
  const serving = choice === null ? null : servingSlotOf(deps, choice);

  // A slot checks its own port.
  const checksPort = trialId !== '' && choice === null;
  const portWasTaken = next.portWasTaken || (checksPort && factsOf(deps, release).portTaken === true);

  const isSuccessor = previous?.recycled === true && !isEndedByRequest(deps, previous);
  return { previous, next, fellBackFrom, order, serving, portWasTaken, isSuccessor };
}

/** The id of the trial that this start belongs to, or ''. */
function readTrialId({ base }: ServiceGuardDeps, { release, revision, guard }: InstanceStart): string {
  if (guard.result.trial?.release !== release) return '';
  const trial = openTrial(base);
  if (trial === null) return '';
  return (trial.secrets ?? revision) === revision ? trial.id : '';
}

/** A new series makes the slot restart. */
function servingSlotOf({ clock }: ServiceGuardDeps, choice: SlotChoice): ServingSlot {
  if (choice.kind !== 'restart') return choice;
  return { slot: choice.slot, series: clock.randomId(8), checked: undefined };
}

function isEndedByRequest(deps: ServiceGuardDeps, previous: ProcessRecord): boolean {
  const { ends } = readFields(runFile(deps, 'restarts.json'));
  return ends === asOneProcess(previous).incarnation;
}

/** Pure. */
export function recordOfStart(start: InstanceStart, history: StartHistory): ProcessRecord {
  const { previous, next, fellBackFrom, order, serving, portWasTaken } = history;
  const record: ProcessRecord = {
    ...next,
    ...slotFieldsOf(previous, order, serving),
    ...(fellBackFrom !== undefined && { fellBackFrom }),
    port: start.port,
    counted: start.guard.counted,
    portWasTaken,
  };

  // A replica of an earlier release may still run, so the series lasts for the rest of the boot.
  const hasSeries = previous?.series !== undefined || (start.spec !== null && hasProcesses(start.spec));
  if (hasSeries) {
    if (start.idle !== null) record.idle = start.idle;
    record.series = continuedSeries(previous, record) ?? record.incarnation;
  }

  // A restart of a unit that runs nothing ends no process, and the leader would take a new incarnation for a crash.
  const isSameTrial = record.trialId !== '' && previous?.trialId === record.trialId;
  if (isSameTrial && previous.idle === 'web' && record.idle === 'web') record.incarnation = previous.incarnation;

  return history.isSuccessor ? { ...record, ...successionOf(previous, record) } : record;
}

/** The previous series, if the replicas may keep running through this start. */
function continuedSeries(previous: ProcessRecord | null, next: ProcessRecord): string | undefined {
  if (previous?.release !== next.release || previous.secrets !== next.secrets) return undefined;
  const stopsOrResumes = (previous.idle === 'instance') !== (next.idle === 'instance');
  const beginsTrial = next.trialId !== '' && next.trialId !== previous.trialId;
  return stopsOrResumes || beginsTrial ? undefined : previous.series;
}
