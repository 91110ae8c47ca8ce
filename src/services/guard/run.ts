/** One run of the guard on a service's base directory. It never hashes a release, so it takes milliseconds. */
import { type Disk, errno, orElse, quietly, writeJsonAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import type { TrialInput } from '../../host/trial/decision.ts';
import type { RollbackRecord } from '../../host/trial/evidence.ts';
import { type GuardDeps, type GuardResult, runGuard } from '../../host/trial/guard.ts';
import { readDamage } from '../../host/trial/release-integrity.ts';
import type { Trial } from '../../host/trial/trial-file.ts';
import { openTrial, readHealthyMarker } from '../../host/trial/trial-view.ts';
import { checkResponseMark } from '../../ports/services.ts';
import { emptyRelease } from '../base-directory.ts';
import type { ExternalCause } from '../messages.ts';
import { createMask } from '../secrets/mask.ts';
import { readRevision, storedValues } from '../secrets/revisions.ts';
import type { CheckNote, ServiceProcess } from '../service-host.ts';
import { unverifiedFile } from './damage.ts';
import { diskFullCause, findExternalCause } from './external-cause.ts';
import {
  hasInstalledSecrets,
  type ProcessRecord,
  parseNote,
  readProcess,
  readProgress,
  readRevisions,
  specOf,
  writeRunFile,
} from './files.ts';
import { noFacts, observeTrial, readRollbackRecords, type ServiceRollbackRecord, trialClock } from './instance.ts';
import type { ServiceGuardDeps, UnitFacts } from './ports.ts';
import { readInstanceStart, replicasOnTrial } from './replicas.ts';
import { shortenStackTraces } from './stack-traces.ts';

/** Disk errors do not throw. Unless `reason` is 'start', the caller restarts the service after a rollback. */
export function runServiceGuard(
  deps: ServiceGuardDeps,
  reason: GuardDeps['reason'],
  forced?: GuardDeps['rollback'],
): GuardResult {
  const { base, bootId, clock } = deps;
  const rollback = forced ?? findReplicaFailure(deps);
  acceptNote(deps);
  let writeFailed = false;
  const create: Disk['create'] = (...args) => {
    try {
      deps.disk.create(...args);
    } catch (error) {
      writeFailed ||= ['ENOSPC', 'EDQUOT', 'EROFS', 'EIO'].includes(errno(error));
      throw error;
    }
  };
  return runGuard({
    base,
    reason,
    bootId,
    disk: { ...deps.disk, create },
    nowMs: trialClock(deps).nowMs(),
    wallIso: clock.wallIso(),
    ...(rollback === undefined ? {} : { rollback }),
    adaptInput: (input) => adaptInput(base, input),
    completeEvidence(record) {
      // A guard that finishes an interrupted rollback knows less than the one that began it.
      const earlier = () =>
        readRollbackRecords(deps).find((one) => one.trialId !== '' && one.trialId === record.trialId);
      // A full disk loses the reason between the claim and the evidence.
      const collected =
        earlier() ?? collectEvidence(deps, writeFailed ? { ...record, ...rollback } : record, writeFailed);
      const evidence = earlier() ?? collected;
      writeRunFile(deps, 'last-rollback.json', evidence);
      return { ...evidence, knownGood: record.knownGood };
    },
  });
}

/** Each replica has the trial's number of starts, and its time to become healthy from its own start. Never throws. */
export function findReplicaFailure(deps: ServiceGuardDeps): GuardDeps['rollback'] {
  const trial = readProcess(deps)?.series === undefined ? null : openTrial(deps.base);
  const [worst] = trial === null ? [] : replicasOnTrial(deps, trial.id);
  if (trial === null || worst === undefined) return undefined;
  const [name, { crashes, why }] = worst;
  if (crashes >= trial.bootsMax)
    return { cause: 'boots', why: `${name} started ${crashes === 1 ? 'once' : `${crashes} times`}, ${why}` };
  const note = noteOf(deps);
  if (!note?.late || note.incarnation !== readInstanceStart(deps)?.incarnation) return undefined;
  return { cause: 'healthy-deadline', why: `not healthy within ${trial.healthTimeoutMs} ms` };
}

/** The replica that explains a failed trial better than `web` does. */
function findCulprit(
  deps: ServiceGuardDeps,
  trial: Trial,
  note: CheckNote | null,
): [string, ProcessRecord] | undefined {
  const replicas = replicasOnTrial(deps, trial.id);
  const web = readProcess(deps);
  const webCrashes = web?.trialId === trial.id ? web.crashes : 0;
  const crashed = replicas.find(([, { crashes }]) => crashes > webCrashes || crashes >= trial.bootsMax);
  return crashed ?? replicas.find(([name]) => name === note?.replica);
}

/** Each line begins with the replica's name. Its exit is the last line, because it may have written nothing. */
function replicaTail(deps: ServiceGuardDeps, [name, { release, why }]: [string, ProcessRecord]): string[] {
  const lines = shortenStackTraces(orElse(() => deps.unit.logTail(release, name), []));
  return [...maskedTail(deps, lines, 30), ...(why === '' ? [] : [why])].map((line) => `${name}: ${line}`);
}

function adaptInput(base: string, input: TrialInput): TrialInput {
  const damage = new Map(readDamage(base).map((one) => [one.release, one.why]));
  return {
    ...input,
    // The watcher hashes releases and marks the damaged ones.
    verified: Object.fromEntries(input.complete.map((hash) => [hash, damage.get(hash) ?? ''])),
    // A damaged release is better than none (P2), so the empty release is no substitute.
    committed: input.committed.filter((hash) => hash !== emptyRelease),
    // Failed starts never replace a committed release.
    startsText: null,
  };
}

/** Missing evidence must not prevent a rollback (P3), so whatever cannot be read is left out. */
function collectEvidence(deps: ServiceGuardDeps, record: RollbackRecord, writeFailed: boolean): ServiceRollbackRecord {
  const trial = openTrial(deps.base);
  if (trial === null) return { ...record, excuse: null, starts: 0, lastCheck: '' };
  const progress = readProgress(deps.base, trial);
  const starts = (progress?.bootsUsed ?? 0) + (progress?.spared ?? 0);
  const seen = observeTrial(deps, trial, noteOf(deps));
  const facts = { ...factsOf(deps, trial.release, trial.secrets), ...(writeFailed ? { diskFull: true } : {}) };
  const culprit = findCulprit(deps, trial, seen.note);
  // Reading the log takes seconds, in which the note ages and another guard may start the next process.
  const lines = starts === 0 || culprit !== undefined ? [] : orElse(() => deps.unit.logTail(trial.release), []);
  const logTail = culprit === undefined ? maskedTail(deps, shortenStackTraces(lines), 30) : replicaTail(deps, culprit);
  const [lastCheck = ''] = maskedTail(deps, [seen.note?.seen ?? ''], 1);
  const excuse = findExternalCause({ ...seen, cause: record.cause, facts, logTail }) ?? requestHash(deps, trial);
  const response = maskedExcerpt(deps, seen.note?.excerpt ?? []);
  // The record has the last exit of `web`.
  const exit = culprit === undefined ? {} : { exitCode: null, signal: null };
  return { ...record, ...exit, logTail: [...logTail, ...response].slice(-30), excuse, starts, lastCheck };
}

/**
 * Has the watcher hash the release before it is blamed. Returns an external cause if the disk refuses that. A release
 * that can change its files was hashed at the switch, and later damage counts against it.
 */
function requestHash({ base, disk, readOnlyReleases }: ServiceGuardDeps, { id, release }: Trial): ExternalCause | null {
  if (!readOnlyReleases || release === emptyRelease) return null;
  return orElse(() => {
    writeJsonAtomic(unverifiedFile(base), { v: 1, trialId: id, release }, disk);
    return null;
  }, diskFullCause);
}

/** The mask misses up to this much of a secret that the end of an excerpt has cut. */
const unmaskedChars = 64;

function maskedExcerpt(deps: ServiceGuardDeps, lines: string[]): string[] {
  const mask = createMask(lines.length > 0 ? storedValues(deps) : []);
  return lines.map((line) => {
    const safe = line.endsWith('…') ? `${mask(line).slice(0, -unmaskedChars - 1)}…` : mask(line);
    const oneLine = safe.replace(/\s+/g, ' ').trim();
    return `${checkResponseMark}${oneLine.slice(0, 300)}${oneLine.length > 300 ? '…' : ''}`;
  });
}

/** The last lines of an application's output. Secrets are masked first, because a cut could leave a part of one. */
export function maskedTail(deps: ServiceGuardDeps, lines: string[], count: number): string[] {
  const mask = createMask(lines.some((line) => line !== '') ? storedValues(deps) : []);
  return lines.slice(-count).map((line) => mask(line).slice(0, 500));
}

/** The secrets of `revision`, by default the committed one, satisfy `requires`. Never throws. */
export function factsOf(deps: ServiceGuardDeps, release: string, revision?: string): UnitFacts {
  const spec = specOf(deps.base, release);
  const facts = spec === null ? noFacts : orElse(() => deps.unit.facts(spec), noFacts);
  if (facts.missing.length === 0) return facts;
  const secrets = readRevision(deps.base, revision ?? readRevisions(deps.base).committed) ?? [];
  return { ...facts, missing: facts.missing.filter((name) => !secrets.some((secret) => secret.name === name)) };
}

const noteOf = (deps: ServiceGuardDeps): CheckNote | null => orElse(() => parseNote(deps.unit.readNote()), null);

/** A passed check of the latest process of `web` meets the trial's health deadline. Never throws. */
export function acceptNote(deps: ServiceGuardDeps): void {
  const note = noteOf(deps);
  const latest = note?.healthy || note?.webHealthy ? readInstanceStart(deps) : null;
  if (latest !== null && latest.incarnation === note?.incarnation) markHealthy(deps, latest);
}

/** Never throws. Without the marker the trial rolls back. */
export function markHealthy({ base, bootId, clock, disk }: ServiceGuardDeps, healthy: ServiceProcess): void {
  const { incarnation, release } = healthy;
  quietly(() => {
    if (openTrial(base)?.release !== release || readHealthyMarker(base)?.incarnation === incarnation) return;
    // In a trial of secrets alone, the old process has the same release.
    if (!hasInstalledSecrets(base, healthy)) return;
    writeJsonAtomic(nodePaths(base).healthy, { incarnation, release, bootId, atMs: clock.nowMs() }, disk);
  });
}
