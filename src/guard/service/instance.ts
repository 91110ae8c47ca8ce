/** Reads the state of a service from its files. It changes nothing, so the daemon can use it on root's directories. */

import { join } from 'node:path';
import { nodePaths } from '../../base/paths.ts';
import { isCount, readFields } from '../../base/strict-fields.ts';
import { sumBy } from '../../base/sum.ts';
import type { TrialView } from '../../ports/agent.ts';
import type { Clock } from '../../ports/clock.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import type { FailureFacts } from '../../services/messages/failure-facts.ts';
import type { InstanceReport, ServiceRollback } from '../../services/messages.ts';
import type { CheckNote } from '../../services/service-host.ts';
import { readMoves } from '../../services/writable-move.ts';
import type { RollbackRecord } from '../trial/evidence.ts';
import { completeReleases, readDamage } from '../trial/release-integrity.ts';
import { endedTrialFile, type Trial } from '../trial/trial-file.ts';
import { openTrial, readInstalled, readLastRollback, readTrialView } from '../trial/trial-view.ts';
import { isStopped, readProcess, readProgress, readRecord, readRevisions, runFile, specOf } from './files.ts';
import type { InstanceFiles, UnitFacts } from './ports.ts';
import { readVerdict } from './releases/damage.ts';
import { replicasOnTrial } from './replicas.ts';
import { readTrialProcess } from './slots/slots.ts';
import { placeOf } from './slots/stored-slots.ts';
import { isBarred, readFloor } from './start/floor.ts';
import { readSeal } from './start/seal.ts';
import { reportCounts } from './verdict/counts.ts';
import { readCrashFacts } from './verdict/crash-facts.ts';
import { hostFactsOf } from './verdict/failure-facts.ts';

type Reader = InstanceFiles & { clock: Clock };
export type ServiceRollbackRecord = RollbackRecord & ServiceRollback;

export interface InstanceOnDisk
  extends Pick<
      InstanceReport,
      'trial' | 'trialFacts' | 'lastRollback' | 'installed' | 'staged' | 'changed' | 'secrets'
    >,
    Pick<InstanceReport, 'lastBeside' | 'requests' | 'requestsAfter' | 'undecided' | 'floor' | 'crashFacts'>,
    Pick<InstanceReport, 'sealed'> {
  /** By `claudecluster stop`. */
  stopped: boolean;
}

export const noFacts: UnitFacts = { missing: [], envFile: '', envProblem: '', diskFull: false };

/** A missing base directory reads as the empty release. `note` is the daemon's latest check. Throws errno errors. */
export function readInstance(
  base: string,
  options: Omit<Reader, 'base'> & { note?: CheckNote | null },
): InstanceOnDisk {
  const reader = { ...options, base };
  const trial = openTrial(base);
  const installed = readInstalled(base) ?? emptyRelease;
  const complete = completeReleases(base);
  const changed = readDamage(base).flatMap(({ release, why }) => (complete.includes(release) ? { release, why } : []));
  const floor = readFloor(base);
  const sealed = readSeal(base);
  const secrets = { ...readRevisions(base), running: readProcess(reader)?.secrets ?? '' };
  return {
    trial: readTrialView(base, trialClock(reader), reader.bootId) ?? unfinishedRollback(trial, installed),
    ...(trial && { trialFacts: observeTrial(reader, trial, options.note ?? null) }),
    lastRollback: readServiceRollback(reader),
    ...readLastBeside(reader),
    ...readCrashFacts(reader, installed),
    ...reportCounts(reader),
    installed,
    staged: [...new Set([...complete.filter((hash) => !changed.some((one) => one.release === hash)), emptyRelease])],
    ...(changed.length > 0 && { changed }),
    ...(floor && { floor }),
    ...(sealed && { sealed }),
    stopped: isStopped(base, installed),
    ...(Object.values(secrets).some((revision) => revision !== '') ? { secrets } : {}),
  };
}

/** Until a rollback has switched `dist`, its trial counts as open. A release without a trial would count as committed. */
function unfinishedRollback(claimed: Trial | null, installed: string): TrialView | null {
  if (claimed?.release !== installed || claimed.knownGood === installed) return null;
  const { updateId, release, knownGood, epoch, bootsMax } = claimed;
  return {
    updateId,
    release,
    knownGood,
    epoch,
    bootsMax,
    switched: true,
    bootsUsed: bootsMax,
    healthyInMs: 0,
    commitInMs: 0,
  };
}

/** The time from SIGKILL to the next start on a busy host. */
const killMarginMs = 10_000;

/** How long a trial that has not started yet has waited for the old process to stop. It is bounded (P3). */
export function stopDelayMs(reader: Reader, trial: Trial): number {
  const { base, clock, bootId } = reader;
  const progress = readProgress(base, trial);
  if (progress?.bootId !== bootId) return 0;
  const isUnstarted = progress.bootsUsed === 0 && progress.startedAtMs === trial.startedAtMs;
  if (!isUnstarted && !waitsInSlot(reader, trial)) return 0;
  const allowedMs = (specOf(base, trial.knownGood)?.stopMs ?? 0) + killMarginMs;
  return Math.max(0, Math.min(clock.nowMs() - progress.startedAtMs, allowedMs));
}

/** In a slot, the old process stops after the start has been counted. */
export function waitsInSlot(files: InstanceFiles, trial: Trial): boolean {
  const start = readRecord(files);
  if (start?.trialId !== trial.id || placeOf(start) !== 'in-slot') return false;
  return readRecord(files, start.slot)?.series !== start.slotSeries;
}

/** The clock of the trial's deadlines. It stands still while the old process stops. */
export function trialClock(reader: Reader): Clock {
  const nowMs = (): number => {
    const trial = openTrial(reader.base);
    const delayMs = trial === null ? 0 : stopDelayMs(reader, trial);
    return reader.clock.nowMs() - delayMs;
  };
  return { ...reader.clock, nowMs };
}

/** Returns the daemon's note if it is about this trial. */
export function noteOfTrial({ bootId }: InstanceFiles, trial: Trial, note: CheckNote | null): CheckNote | null {
  if (note?.release !== trial.release || note.bootId !== bootId) return null;
  return trial.bootId !== bootId || note.atMs >= trial.startedAtMs ? note : null;
}

/**
 * Gathers the facts of a trial from its files.
 * @param askUnit returns what only the guard can see. It may take long, so the files are read first.
 */
export function observeTrial(
  reader: Reader,
  trial: Trial,
  latestNote: CheckNote | null,
  askUnit: () => UnitFacts = () => noFacts,
): FailureFacts {
  const own = readTrialProcess(reader, trial);
  const all = [...(own === null ? [] : [own]), ...replicasOnTrial(reader, trial.id).map(([, record]) => record)];
  const note = noteOfTrial(reader, trial, latestNote);
  const lastCheck = note && {
    atMs: note.atMs,
    watchingSinceMs: note.watchingSinceMs,
    healthy: note.healthy,
    turnedUnhealthy: note.turnedUnhealthy === true,
  };
  const port = { port: own?.port ?? null, wasTaken: own?.portWasTaken ?? false, isTaken: note?.portTaken ?? false };
  return {
    atMs: reader.clock.nowMs(),
    crashes: sumBy(all, ({ crashes }) => crashes),
    trial: { readyMs: trial.healthTimeoutMs, startedAtMs: own?.startedAtMs ?? null, lastCheck },
    ...(readDamage(reader.base).some((one) => one.release === trial.release) && { modified: true }),
    ...(trial.bootId !== reader.bootId && { rebooted: true }),
    ...(all.some(({ byHand }) => byHand) && { stoppedManually: true }),
    ...hostFactsOf(askUnit(), port),
  };
}

/** The recorded rollbacks: the durable one, and its copy for a full disk. Only the guard writes these files. */
export function readRollbackRecords(files: InstanceFiles): ServiceRollbackRecord[] {
  return [nodePaths(files.base).lastRollback, runFile(files, 'last-rollback.json')]
    .map((path) => readFields(path) as Partial<ServiceRollbackRecord>)
    .filter((record): record is ServiceRollbackRecord => isCount(record.starts) && Array.isArray(record.logTail));
}

export function readLastBeside(files: InstanceFiles): Pick<InstanceReport, 'lastBeside'> {
  const { trialId, ...record } = readFields(runFile(files, 'last-beside.json')) as Partial<ServiceRollbackRecord>;
  if (trialId === undefined || !isCount(record.starts) || !Array.isArray(record.logTail)) return {};
  return { lastBeside: { ...(record as ServiceRollback), ...readVerdict(files.base, trialId) } };
}

export function readServiceRollback(files: InstanceFiles): ServiceRollback | null {
  const records = readRollbackRecords(files);
  // A rollback switches `dist` before it moves its trial file, so the claimed trial comes first.
  const ids = [nodePaths(files.base).trialEnding, join(files.base, endedTrialFile)].map((path) => readFields(path).id);
  const [record] = [ids[0], '', ids[1]].flatMap((id) => records.filter((one) => one.trialId === id));
  if (record !== undefined) {
    const { trialId, epoch: _epoch, ...rollback } = record;
    return { ...rollback, ...readVerdict(files.base, trialId) };
  }
  const bare = readLastRollback(files.base);
  if (bare === null) return null;
  const isKept = bare.release !== bare.knownGood && bare.release === readInstalled(files.base);
  const kept = isKept && isBarred(files.base, bare.knownGood) && ({ kept: true } as const);
  // Only a full disk keeps the guard from writing its evidence.
  return { facts: { diskFull: true }, excuse: null, starts: 0, lastCheck: '', ...bare, ...kept };
}

/** Whether the release on trial has yet to copy `writable` to `data`. Its processes are only launchers until then. */
export function awaitsCopy(base: string): boolean {
  const trial = openTrial(base);
  return trial !== null && readMoves(base, trial.release)?.order.updateId === trial.updateId;
}
