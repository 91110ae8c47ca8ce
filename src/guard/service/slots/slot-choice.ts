/**
 * Says which version `web` should run on this host, and which slot serves it (design/traffic.md). It changes nothing:
 * start.ts records the choice, and traffic.ts routes by it.
 *
 * A new reason to run another version goes into `TargetFacts` and `decideTarget`. A new reason to keep, switch or restart
 * a process goes into `SlotFacts` and `decideSlot`.
 */
import { existsSync } from 'node:fs';
import { nodePaths } from '../../../base/paths.ts';
import { readFields } from '../../../base/strict-fields.ts';
import type { ServiceSpec, Slot } from '../../../ports/services.ts';
import { isWebHere } from '../../../services/assignment.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import type { ServiceProcess } from '../../../services/service-host.ts';
import { overlaps } from '../../../services/spec.ts';
import type { Trial } from '../../trial/trial-file.ts';
import { openTrial, readInstalled } from '../../trial/trial-view.ts';
import { isStopped, type ProcessRecord, readProcess, readRecord, readRevisions, runFile, specOf } from '../files.ts';
import type { InstanceFiles } from '../ports.ts';
import { isBarred } from '../start/floor.ts';
import { mainSlotOf, otherSlot, type SlotStates, type Version } from './slot-states.ts';
import { besideOf, isSameVersion, readSlotStates, readSwitch } from './slots.ts';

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
  const { release, secrets } = decideTarget(gatherTargetFacts(files));
  return targetOf(files.base, release, secrets);
}

interface TargetFacts {
  /** The release that `dist` leads to. */
  installed: string;
  /** The revisions of the secrets. */
  revisions: { installed: string; committed: string };
  /** The open trial, if it cannot be committed any more. */
  lostTrial: Trial | null;
  /** The minimum version forbids the release to which that trial would roll back. */
  isRollbackBarred: boolean;
}

function gatherTargetFacts(files: InstanceFiles): TargetFacts {
  const { base } = files;
  const start = readRecord(files);
  const trial = openTrial(base);
  const lostTrial = trial !== null && isLost(files, trial, start) ? trial : null;
  const revisions = readRevisions(base);
  const changesRelease = lostTrial !== null && lostTrial.release !== lostTrial.knownGood;
  const isRollbackBarred = changesRelease && isBarred(base, lostTrial.knownGood);
  const installed = readInstalled(base) ?? start?.release ?? emptyRelease;
  return { installed, revisions, lostTrial, isRollbackBarred };
}

function isLost(files: InstanceFiles, trial: Trial, start: ProcessRecord | null): boolean {
  const hasRollbackBegun = existsSync(nodePaths(files.base).trialEnding);
  const hasDiskRefusedRollback = start?.fellBackFrom === trial.id;
  return hasRollbackBegun || hasDiskRefusedRollback || readSwitch(files, trial)?.name === 'lost';
}

interface TargetDecision {
  /** With 'failed-release', the release of a lost trial stays, because nothing else may run. */
  kind: 'installed' | 'known-good' | 'failed-release';
  release: string;
  secrets: string;
}

/** The first rule that applies decides. Pure. */
function decideTarget({ installed, revisions, lostTrial, isRollbackBarred }: TargetFacts): TargetDecision {
  if (lostTrial === null) return { kind: 'installed', release: installed, secrets: revisions.installed };
  const { release, knownGood, secrets = revisions.committed } = lostTrial;
  if (isRollbackBarred) return { kind: 'failed-release', release, secrets };
  return { kind: 'known-good', release: knownGood, secrets: revisions.committed };
}

export function isOnTrial({ base }: InstanceFiles, { release, secrets }: Target): boolean {
  const trial = openTrial(base);
  return trial?.release === release && (trial.secrets ?? secrets) === secrets;
}

/** The slot that serves a target. `checked` is the incarnation that is known to be healthy. */
export type SlotChoice =
  /** The slot starts a new process, after its present one has stopped. */
  | { kind: 'restart'; slot: Slot }
  /** The chosen process gets the traffic, the serving one keeps it, or the former one gets it back. */
  | { kind: 'switch' | 'keep' | 'rollback'; slot: Slot; series: string; checked: string | undefined };

/** Whether a restart has been requested for this start of `web`. See `markOutgoing`. */
export const isOutgoing = (files: InstanceFiles, web: ServiceProcess | null): boolean =>
  web?.state === 'running' && readFields(runFile(files, 'restarts.json')).outgoing === web.incarnation;

/** Prefers a process that already runs the target. Returns null if the target runs in no slot. */
export function chooseSlot(files: InstanceFiles, target: Target): SlotChoice | null {
  if (target.spec === null || !overlaps(target.spec)) return null;
  const states = readSlotStates(files);
  const mustRestart = isOutgoing(files, readProcess(files));
  const onTrial = isOnTrial(files, target);
  return decideSlot({ states, target, mustRestart, onTrial });
}

export interface SlotFacts {
  states: SlotStates;
  target: Version;
  /** A restart has been requested for the process that serves. */
  mustRestart: boolean;
  /** The target is the version of the open trial. */
  onTrial: boolean;
}

/** The first rule that applies decides. Pure. */
export function decideSlot({ states, target, mustRestart, onTrial }: SlotFacts): SlotChoice {
  const { openOrder, handover, former } = states;
  const beside = besideOf(states)?.name;
  const main = mainSlotOf(states);

  if (beside === 'chosen' && handover !== null && handover.name !== 'lost' && isSameVersion(handover.order, target)) {
    const checked = handover.name === 'checked' ? handover.process.incarnation : undefined;
    return { kind: 'switch', slot: handover.order.slot, series: handover.order.series, checked };
  }

  if (main === undefined) {
    const freeSlot = openOrder === null ? 'web.1' : otherSlot(openOrder.slot);
    return { kind: 'restart', slot: freeSlot };
  }

  const inPlace: SlotChoice = { kind: 'restart', slot: main.slot };
  if (main.name !== 'serving') return inPlace;
  if (isSameVersion(main.order, target)) {
    // Only a damaged record lacks the series.
    if (mustRestart || main.order.series === '') return inPlace;
    return { kind: 'keep', slot: main.slot, series: main.order.series, checked: main.checked };
  }

  // A trial gets a running process only if that process is chosen.
  if (onTrial || beside === 'rejected') return inPlace;
  if (former === null || !isSameVersion(former, target)) return inPlace;
  // One that was restarted in its slot may never have been healthy, so the proxy checks it first.
  const checked = handover?.replaced.health === 'checked' ? handover.replaced.incarnation : undefined;
  return { kind: 'rollback', slot: former.slot, series: former.series, checked };
}
