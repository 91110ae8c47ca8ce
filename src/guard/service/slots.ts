/**
 * Reads what the two slots of `web` should run, and what they do run (design/traffic.md). It changes nothing, so the
 * daemon uses it too. The files, with their writers:
 * - process.json (`beforeStart`) names the slot that serves
 * - beside.json (the request queue; the watcher ends a share that has failed) has the order for the other slot
 * - share.json (the request queue, and the watcher once it fails) gives that slot a part of the clients
 * - replica-web.N.json (the slot's own starts and exits) has what runs there
 *
 * A slot that neither of the first two names may finish its requests, but is never started again.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isBuildHash } from '../../base/build-hash.ts';
import { nodePaths } from '../../base/paths.ts';
import { isCount, isRevision, isText, readFields } from '../../base/strict-fields.ts';
import { type ServiceSpec, type Slot, slots } from '../../ports/services.ts';
import { isWebHere } from '../../services/assignment.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import type { BesideProcess, ServiceProcess } from '../../services/service-host.ts';
import { isSlot, overlaps } from '../../services/spec.ts';
import { endedTrialFile, type Trial } from '../trial/trial-file.ts';
import { openTrial, readInstalled } from '../trial/trial-view.ts';
import {
  isStopped,
  type ProcessRecord,
  processFile,
  readProcess,
  readRecord,
  readRevisions,
  runFile,
  specOf,
} from './files.ts';
import { isBarred } from './floor.ts';
import type { Holdings, InstanceFiles } from './ports.ts';

/** A release with a revision of the secrets. */
export type Version = Pick<ServiceProcess, 'release' | 'secrets'>;

/** What a slot must run. Its record is up to date while it has this `series`. */
export interface SlotOrder extends Version {
  slot: Slot;
  series: string;
}

/** `beside.json`. */
export interface BesideOrder extends SlotOrder {
  id: string;
  bootId: string;
  updateId: string;
  bootsMax: number;
  askedAtMs: number;
  /** The crashes that a process had when this order took it over. */
  crashesBefore: number;
  /** What the process that serves held before this one started. */
  heldBefore?: Holdings | undefined;
  /** This incarnation gets the traffic once its version is installed. `replaces` served until then. */
  vouched?: {
    updateId: string;
    incarnation: string;
    crashes: number;
    /** It gets the traffic back, but is not known to have been healthy. */
    isUnchecked?: true;
    replaces: string;
    replacesChecked?: boolean;
  };
  /** Since then it finishes its requests. With `isStopping`, it has been told to stop. */
  endingSinceMs?: number;
  isStopping?: true;
  /** It served until the latest switch and has not failed, so a revert may take it back until it is told to stop. */
  mayReturn?: true;
  /** It has had a share of the clients, so it may have open requests. */
  wasShared?: true;
}

/** `share.json`. */
export interface Share {
  orderId: string;
  incarnation: string;
  percent: number;
  /** The crashes of its slot until then. */
  crashes: number;
  /** The watcher has taken the share away. */
  failure?: { cause: string; why: string; atMs: number };
}

export const otherSlot = (slot: Slot): Slot => (slot === 'web.1' ? 'web.2' : 'web.1');

export const isSameVersion = (one: Version, other: Version): boolean =>
  one.release === other.release && (one.secrets ?? '') === (other.secrets ?? '');

/** The slots that have a record, including one that is corrupt or from another boot. */
export const recordedSlots = (files: InstanceFiles): Slot[] =>
  slots.filter((slot) => existsSync(runFile(files, processFile(slot))));

/** The latest start of each slot in this boot. */
export function readSlots(files: InstanceFiles): Map<Slot, ProcessRecord> {
  return new Map(
    slots.flatMap((slot) => {
      const record = readProcess(files, slot);
      return record === null ? [] : [[slot, record] as const];
    }),
  );
}

/** Whether the latest start of the instance relies on `followWeb` to start or stop a slot. */
export function usesSlots(files: InstanceFiles): boolean {
  const start = readRecord(files);
  return start?.slot !== undefined || start?.isLeaving === true;
}

/** The latest order in this boot, even if it has been carried out. */
export function readOrder(files: InstanceFiles): BesideOrder | null {
  const fields = readFields(runFile(files, 'beside.json'));
  const { id, series, updateId, bootsMax, askedAtMs, crashesBefore } = fields;
  const isValid =
    fields.bootId === files.bootId &&
    isSlot(fields.slot) &&
    isBuildHash(fields.release) &&
    isRevision(fields.secrets) &&
    [id, series, updateId].every((one) => isText(one)) &&
    [bootsMax, askedAtMs, crashesBefore].every(isCount);
  return isValid ? (fields as unknown as BesideOrder) : null;
}

/** The order for the slot beside, unless that slot has served since. */
export function readOpenOrder(files: InstanceFiles, start = readRecord(files)): BesideOrder | null {
  const order = readOrder(files);
  return order === null || order.id === start?.taken || order.slot === start?.slot ? null : order;
}

/** The releases and the secrets that the slots run or are about to run. */
export function versionsInSlots(files: InstanceFiles): Version[] {
  return slots.flatMap((slot) => [readProcess(files, slot), orderFor(files, slot)]).filter((one) => one !== null);
}

/** The slot's record, if it belongs to this order. */
export function recordOf(files: InstanceFiles, { slot, series }: SlotOrder): ProcessRecord | null {
  const record = readProcess(files, slot);
  return record?.series === series ? record : null;
}

/** What the slot runs at its next start, or null if it must not start. */
export function orderFor(files: InstanceFiles, slot: Slot): SlotOrder | BesideOrder | null {
  const start = readRecord(files);
  if (start?.slot === slot) {
    const { release, secrets = '', slotSeries: series = '' } = start;
    return start.isLeaving ? null : { slot, release, secrets, series };
  }
  const order = readOpenOrder(files, start);
  const spec = order?.slot === slot && order.endingSinceMs === undefined ? specOf(files.base, order.release) : null;
  return spec !== null && isWebHere(files.base, spec) ? order : null;
}

/** The slots whose process runs, although it will not be started again. */
export const unorderedSlots = (files: InstanceFiles): Slot[] =>
  [...readSlots(files)].flatMap(([slot, { state }]) => (state === 'running' && !orderFor(files, slot) ? slot : []));

/** The process that served before the latest switch, while it runs and nothing has told it to stop. */
export function readFormer(files: InstanceFiles, start = readRecord(files)): (ProcessRecord & SlotOrder) | null {
  if (start?.slot === undefined || start.formerSeries === undefined || start.isLeaving) return null;
  const [slot, series] = [otherSlot(start.slot), start.formerSeries];
  const order = readOpenOrder(files, start);
  if (order !== null && (order.series !== series || order.isStopping)) return null;
  const record = readProcess(files, slot);
  return record?.series === series && record.state === 'running' ? { ...record, slot, series } : null;
}

/** The process that the traffic was moved to and then taken from again, while it runs. */
export function readRejected(files: InstanceFiles): (ProcessRecord & SlotOrder) | null {
  const start = readRecord(files);
  const [former, order] = [readFormer(files, start), readOrder(files)];
  return order !== null && order.id === start?.taken && order.series === former?.series ? former : null;
}

/** The share of the process beside. It lasts until that process serves, so that no client returns to the old release. */
export function readShare(files: InstanceFiles): (Share & { order: BesideOrder }) | null {
  const fields = readFields(runFile(files, 'share.json'));
  const isValid = isText(fields.incarnation) && isCount(fields.percent) && isCount(fields.crashes);
  const order = isValid && fields.bootId === files.bootId ? readOpenOrder(files) : null;
  if (order === null || order.id !== fields.orderId || orderFor(files, order.slot) === null) return null;
  // A trial that is rolled back before its start leaves the order open.
  const ended = [nodePaths(files.base).trialEnding, join(files.base, endedTrialFile)].map((path) => readFields(path));
  if (ended.some(({ updateId, release }) => updateId === order.updateId && release === order.release)) return null;
  return { ...(fields as unknown as Share), order };
}

/** The slot that gets a part of the clients now. */
export function readLiveShare(files: InstanceFiles): { upstream: Slot; percent: number } | null {
  const share = readShare(files);
  const record = share === null || share.failure !== undefined ? null : recordOf(files, share.order);
  if (record?.state !== 'running' || record.incarnation !== share?.incarnation) return null;
  return { upstream: share.order.slot, percent: share.percent };
}

/** See `ServiceHost.beside`. Never throws. */
export function readBeside(files: InstanceFiles): BesideProcess | null {
  const start = readRecord(files);
  const order = readOpenOrder(files, start);
  if (order !== null && orderFor(files, order.slot) !== null) {
    const { slot, release, secrets = '', updateId, askedAtMs, crashesBefore } = order;
    const record = recordOf(files, order);
    const waiting = { incarnation: '', release, secrets, state: 'exited', why: 'restarting', port: null } as const;
    const crashes = Math.max(0, (record?.crashes ?? 0) - crashesBefore);
    const share = order.wasShared && readLiveShare(files);
    const asked = { slot, updateId, askedAtMs, crashes, ...(share && { share: share.percent }) };
    return { ...(record ?? { ...waiting, startedAtMs: askedAtMs }), ...asked };
  }
  const [slot, record] = [...readSlots(files)].find(([one]) => one !== start?.slot) ?? [];
  if (slot === undefined || record === undefined) return null;
  const own = order?.slot === slot ? order : null;
  const isKept = own === null && start?.slot !== undefined && !start.isLeaving;
  const asked = { updateId: own?.updateId ?? '', askedAtMs: own?.askedAtMs ?? record.startedAtMs };
  return { ...record, slot, ...asked, ...(!isKept && { ending: true }), ...(own?.isStopping && { stopping: true }) };
}

/** The order of the process that this trial has moved the traffic to. Null for a trial that starts its own process. */
export function readSwitch(files: InstanceFiles, trial: Trial): BesideOrder | null {
  const order = readOrder(files);
  if (order?.vouched?.updateId !== trial.updateId || order.release !== trial.release) return null;
  // An assignment may take `web` away during the trial, and bring it back.
  const start = readRecord(files);
  if (start?.trialId === trial.id && (start.slotSeries !== order.series || start.isLeaving)) return null;
  const spec = specOf(files.base, order.release);
  return spec === null || isWebHere(files.base, spec) ? order : null;
}

/** The record of the incarnation that the order vouches for, while it runs. */
export function readVouched(files: InstanceFiles, order: BesideOrder): ProcessRecord | null {
  const record = recordOf(files, order);
  return record?.state === 'running' && record.incarnation === order.vouched?.incarnation ? record : null;
}

/** The `web` that a trial is about, with its crashes in that trial. A switch has one before `beforeStart` has run. */
export function readTrialProcess(files: InstanceFiles, trial: Trial): ProcessRecord | null {
  const order = readSwitch(files, trial);
  const record = order === null ? readProcess(files) : recordOf(files, order);
  if (order === null || record === null) return record?.trialId === trial.id ? record : null;
  const crashes = record.crashes - (order.vouched?.crashes ?? 0);
  const startedAtMs = Math.max(record.startedAtMs, trial.startedAtMs);
  const isIntact = readVouched(files, order) !== null;
  const history = { crashes, byHand: record.byHand && !isIntact, portWasTaken: false };
  return { ...record, ...history, slot: order.slot, trialId: trial.id, startedAtMs };
}

/** What `web` should run on this host. */
export interface Target extends Version {
  /** null: it runs nothing. */
  spec: ServiceSpec | null;
}

export function targetOf(base: string, release: string, secrets: string): Target {
  const spec = isStopped(base, release, secrets) ? null : specOf(base, release);
  return { release, secrets, spec: spec !== null && isWebHere(base, spec) ? spec : null };
}

/** The installed version, or the known-good one as soon as the trial cannot be committed any more, unless it is barred. */
export function readTarget(files: InstanceFiles): Target {
  const { base } = files;
  const start = readRecord(files);
  const trial = openTrial(base);
  const order = trial === null ? null : readSwitch(files, trial);
  const isLost =
    trial !== null &&
    (existsSync(nodePaths(base).trialEnding) ||
      start?.fellBackFrom === trial.id ||
      (order !== null && readVouched(files, order) === null));
  const { installed, committed } = readRevisions(base);
  if (isLost && trial.release !== trial.knownGood && isBarred(base, trial.knownGood))
    return targetOf(base, trial.release, trial.secrets ?? committed);
  if (isLost) return targetOf(base, trial.knownGood, committed);
  return targetOf(base, readInstalled(base) ?? start?.release ?? emptyRelease, installed);
}

export function isOnTrial({ base }: InstanceFiles, { release, secrets }: Target): boolean {
  const trial = openTrial(base);
  return trial?.release === release && (trial.secrets ?? secrets) === secrets;
}

/** The slot that serves a target. */
export interface SlotChoice {
  slot: Slot;
  /** Null if the slot must restart in place. */
  series: string | null;
  /** The incarnation that is known to be healthy. */
  checked?: string | undefined;
}

/** Whether a restart has been requested for this start of `web`. See `markOutgoing`. */
export const isOutgoing = (files: InstanceFiles, web: ServiceProcess | null): boolean =>
  web?.state === 'running' && readFields(runFile(files, 'restarts.json')).outgoing === web.incarnation;

/** Prefers a process that already runs the target. Returns null if the target runs in no slot. */
export function chooseSlot(files: InstanceFiles, target: Target): SlotChoice | null {
  if (target.spec === null || !overlaps(target.spec)) return null;
  const start = readRecord(files);
  const order = readOpenOrder(files, start);
  const vouched = order !== null && isSameVersion(order, target) ? readVouched(files, order) : null;
  if (order !== null && vouched !== null) {
    const checked = order.vouched?.isUnchecked ? undefined : vouched.incarnation;
    return { slot: order.slot, series: order.series, checked };
  }
  if (start?.slot === undefined) return { slot: order === null ? 'web.1' : otherSlot(order.slot), series: null };
  const inPlace = { slot: start.slot, series: null };
  if (start.isLeaving) return inPlace;
  if (isSameVersion(start, target)) {
    if (isOutgoing(files, readProcess(files))) return inPlace;
    return { slot: start.slot, series: start.slotSeries ?? null, checked: start.checked };
  }
  // A trial gets a running process only through an order that vouches for it.
  const former = isOnTrial(files, target) || readRejected(files) !== null ? null : readFormer(files, start);
  if (former === null || !isSameVersion(former, target)) return inPlace;
  // One that was restarted in its slot may never have been healthy, so the proxy checks it first.
  const { replaces, replacesChecked } = readOrder(files)?.vouched ?? {};
  return { slot: former.slot, series: former.series, checked: replacesChecked ? replaces : undefined };
}
