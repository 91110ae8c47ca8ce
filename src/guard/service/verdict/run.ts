/** One run of the guard on a service's base directory. It never hashes a release, so it takes milliseconds. */

import { existsSync } from 'node:fs';
import { type Disk, errno, orElse, quietly, readLinkHash, writeJsonAtomic } from '../../../base/files.ts';
import { nodePaths } from '../../../base/paths.ts';
import { checkResponseMark, obstacleCodes, type Slot } from '../../../ports/services.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { findExcuse } from '../../../services/blame/causes.ts';
import { withExcuse } from '../../../services/blame/excuses.ts';
import type { FailureFacts } from '../../../services/messages/failure-facts.ts';
import type { ServiceRollback } from '../../../services/messages.ts';
import { createMask } from '../../../services/secrets/mask.ts';
import { readRevision, storedValues } from '../../../services/secrets/revisions.ts';
import type { CheckNote, ServiceProcess } from '../../../services/service-host.ts';
import { overlaps } from '../../../services/spec.ts';
import type { TrialInput } from '../../trial/decision.ts';
import type { RollbackRecord } from '../../trial/evidence.ts';
import { type GuardDeps, type GuardResult, runGuard } from '../../trial/guard.ts';
import { readDamage } from '../../trial/release-integrity.ts';
import { isHealthy, type Trial } from '../../trial/trial-file.ts';
import { openTrial, readHealthyMarker, readInstalled } from '../../trial/trial-view.ts';
import { findMissingData } from '../data/missing-data.ts';
import {
  hasInstalledSecrets,
  type ProcessRecord,
  parseNote,
  readProcess,
  readProgress,
  readRevisions,
  specOf,
  writeRunFile,
} from '../files.ts';
import {
  noFacts,
  noteOfTrial,
  observeTrial,
  readRollbackRecords,
  type ServiceRollbackRecord,
  trialClock,
} from '../instance.ts';
import type { ServiceGuardDeps, UnitFacts } from '../ports.ts';
import { unverifiedFile } from '../releases/damage.ts';
import { readInstanceStart, replicasOnTrial } from '../replicas.ts';
import type { BesideOrder } from '../slots/slot-states.ts';
import { mayHaveShare, readSlotStates, readSwitch, readTrialProcess, recordOf } from '../slots/slots.ts';
import { tryRouting } from '../slots/traffic.ts';
import { barredOf, isBarred, keepRelease } from '../start/floor.ts';
import { errorEvidence, findErrors } from './counts.ts';
import { hostFactsOf } from './failure-facts.ts';
import { readSmokeState } from './smoke.ts';
import { shortenStackTraces } from './stack-traces.ts';

/** Disk errors do not throw. Unless `reason` is 'start', the caller follows a rollback with `restartAfterTrial`. */
export function runServiceGuard(
  deps: ServiceGuardDeps,
  reason: GuardDeps['reason'],
  forced?: GuardDeps['rollback'],
  onlyClaim = false,
): GuardResult {
  const { base, bootId, clock } = deps;
  const rollback = forced ?? findFailure(deps);
  acceptNote(deps);
  let writeFailed = hasLostReason(deps);
  const create: Disk['create'] = (...args) => {
    try {
      deps.disk.create(...args);
    } catch (error) {
      writeFailed ||= ['ENOSPC', 'EDQUOT', 'EROFS', 'EIO'].includes(errno(error));
      throw error;
    }
  };
  let isKept = false;
  const result = runGuard({
    base,
    reason,
    onlyClaim,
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
      const kept = findKept(deps, record.knownGood);
      isKept = kept !== null;
      if (kept !== null) keepRelease(deps, kept.release);
      writeRunFile(deps, 'last-rollback.json', { ...evidence, ...kept });
      return { ...evidence, knownGood: record.knownGood, ...kept };
    },
  });
  if (isKept) result.notes.push('the release stays, because this host may not return to the previous one');
  return result;
}

/** What the evidence says instead, if the trial ends on its own release because of the floor. `to` is where it ends. */
function findKept(deps: ServiceGuardDeps, to: string): Pick<ServiceRollback, 'kept' | 'release' | 'knownGood'> | null {
  const { base } = deps;
  const trial = openTrial(base);
  // Without the trial file, dist.bak names the previous release, and the evidence does once that link is gone.
  const { knownGood: noted } = readRollbackRecords(deps).find((one) => one.trialId === '' && one.release === to) ?? {};
  const knownGood = trial?.knownGood ?? readLinkHash(nodePaths(base).distBak) ?? noted ?? to;
  const stays = to === (trial?.release ?? readInstalled(base)) && to !== knownGood && isBarred(base, knownGood);
  return stays ? { kept: true, release: to, knownGood } : null;
}

/**
 * If a trial that has moved the traffic must end, this claims it and moves the traffic back, so that a commit cannot win
 * any more and no request waits for the evidence. The next run of the guard finishes the rollback. Never rejects.
 */
export async function moveTrafficBack(deps: ServiceGuardDeps, forced?: GuardDeps['rollback']): Promise<void> {
  if (!isSwitched(deps)) return;
  runServiceGuard(deps, 'tick', findFailure(deps) ?? forced, true);
  await tryRouting(deps);
}

/** Whether the open trial has moved the traffic to a process that was beside. */
export function isSwitched(deps: ServiceGuardDeps): boolean {
  const trial = openTrial(deps.base);
  return trial !== null && readSwitch(deps, trial) !== null;
}

/** Whether `moveTrafficBack` has claimed the trial on a disk that had no room for the reason. */
function hasLostReason(deps: ServiceGuardDeps): boolean {
  const trial = existsSync(nodePaths(deps.base).trialEnding) && isSwitched(deps) ? openTrial(deps.base) : null;
  return trial !== null && readProgress(deps.base, trial)?.ending === null;
}

/** Why a trial must end although its own count and deadlines allow it to go on. Never throws. */
export const findFailure = (deps: ServiceGuardDeps): GuardDeps['rollback'] =>
  findSlotFailure(deps) ?? findReplicaFailure(deps) ?? findTrialErrors(deps) ?? findSmokeFailure(deps);

/** Every leader knows this cause, and the daemon's report has the page. */
const findSmokeFailure = (deps: ServiceGuardDeps): GuardDeps['rollback'] =>
  readSmokeState(deps) === 'failed' ? { cause: 'healthy-deadline', why: 'it failed its smoke test' } : undefined;

export function findTrialErrors(deps: ServiceGuardDeps): GuardDeps['rollback'] {
  const trial = openTrial(deps.base);
  return trial === null ? undefined : findErrors(deps, trial);
}

const describeStarts = (name: string, { crashes, why }: Pick<ProcessRecord, 'crashes' | 'why'>): string =>
  `${name} started ${crashes === 1 ? 'once' : `${crashes} times`}, ${why}`;

/** The old process is at hand, so one that has the traffic gets no second start. */
function findSlotFailure(deps: ServiceGuardDeps): GuardDeps['rollback'] {
  const trial = openTrial(deps.base);
  if (trial === null) return undefined;
  if (trial.bootId !== deps.bootId) {
    const spec = specOf(deps.base, trial.release);
    if (spec !== null && overlaps(spec)) return { cause: 'operator', why: 'the host rebooted during the trial' };
  }
  const handover = readSwitch(deps, trial);
  const web = readTrialProcess(deps, trial);
  if (handover === null) {
    const hasFailed = web?.slot !== undefined && web.crashes >= trial.bootsMax;
    return hasFailed ? { cause: 'boots', why: describeStarts('web', web) } : undefined;
  }
  if (handover.name === 'lost') {
    const cause = web !== null && web.crashes > 0 ? 'boots' : 'operator';
    return { cause, why: `it ended after it got the traffic${web?.why ? `: ${web.why}` : ''}` };
  }
  return findUnhealthy(deps, web?.incarnation);
}

/** Returns the failure of a process that has traffic, if the daemon has seen it turn unhealthy. Never throws. */
export function findUnhealthy(deps: ServiceGuardDeps, incarnation: string | undefined): GuardDeps['rollback'] {
  const note = noteOf(deps);
  if (!note?.turnedUnhealthy || note.incarnation !== incarnation) return undefined;
  const [seen = ''] = maskedTail(deps, [note.seen], 1);
  return { cause: 'unhealthy', why: `it turned unhealthy after it got the traffic${seen && `: ${seen}`}` };
}

/** Each replica has the trial's number of starts, and its time to become healthy from its own start. */
function findReplicaFailure(deps: ServiceGuardDeps): GuardDeps['rollback'] {
  const trial = readProcess(deps)?.series === undefined ? null : openTrial(deps.base);
  const [worst] = trial === null ? [] : replicasOnTrial(deps, trial.id);
  if (trial === null || worst === undefined) return undefined;
  const [name, { crashes, why }] = worst;
  if (crashes >= trial.bootsMax) return { cause: 'boots', why: describeStarts(name, { crashes, why }) };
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
  const webCrashes = readTrialProcess(deps, trial)?.crashes ?? 0;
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
  const previous = [openTrial(base)?.knownGood ?? [], input.distBak?.hash ?? []].flat();
  return {
    ...input,
    barred: barredOf(base, [...input.complete, ...previous]),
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
  if (trial === null) return { ...record, facts: {}, excuse: null, starts: 0, lastCheck: '' };
  const progress = readProgress(deps.base, trial);
  const web = readTrialProcess(deps, trial);
  const slot = web?.slot;
  const counted = (progress?.bootsUsed ?? 0) + (progress?.spared ?? 0);
  const starts = slot === undefined ? counted : Math.max(1, web?.crashes ?? 0);
  const note = noteOfTrial(deps, trial, noteOf(deps));
  const facts = observeTrial(deps, trial, note, () => ({
    ...factsOf(deps, trial.release, trial.secrets, slot),
    ...(writeFailed && { diskFull: true }),
  }));
  // A process that takes long to stop fails its checks before its exit is recorded.
  if (web?.state === 'running' && deps.unit.isBeingStopped?.(slot)) facts.stoppedManually = true;
  const counts = record.cause === 'errors' ? errorEvidence(deps, trial) : null;
  const culprit = counts === null ? findCulprit(deps, trial, note) : undefined;
  // Reading the log takes seconds, in which the note ages and another guard may start the next process.
  const lines = starts === 0 || culprit !== undefined ? [] : orElse(() => deps.unit.logTail(trial.release, slot), []);
  const logTail = culprit === undefined ? maskedTail(deps, shortenStackTraces(lines), 30) : replicaTail(deps, culprit);
  const [lastCheck = ''] = maskedTail(deps, [note?.seen ?? ''], 1);
  const response = maskedExcerpt(deps, note?.excerpt ?? []);
  // The record has the last exit of `web`.
  const exit = culprit === undefined ? web?.exit : { exitCode: null, signal: null };
  const details = { ...exit, ...counts, ...memoryEvidence(culprit?.[1] ?? web) };
  const failure = { ...record, ...details, logTail: [...logTail, ...response].slice(-30), starts, lastCheck };
  const signs = signsOf(facts.crashes ? (culprit?.[1] ?? web) : null, note);
  const hash = mayBeBlamed(deps, failure, facts) && requestHash(deps, trial);
  return withExcuse(deps.service, { ...failure, facts: { ...facts, ...signs, ...hash } });
}

const signsOf = (crashed: ProcessRecord | null, note: CheckNote | null): FailureFacts => ({
  ...(crashed?.state === 'exited' && { lastExit: crashed.whyCode }),
  ...(note?.sign && { failedCheck: note.sign }),
});

/** A slot also remembers a crash from before this deployment, which `crashes` does not count. */
const memoryEvidence = (
  record: ProcessRecord | null,
  crashes = record?.crashes ?? 0,
): Pick<ServiceRollback, 'outOfMemory'> =>
  crashes > 0 && record?.outOfMemory ? { outOfMemory: record.outOfMemory } : {};

/** Keeps the evidence of a process beside that has failed, as a rollback does. `why` is derived by default. Never rejects. */
export async function recordBesideFailure(
  deps: ServiceGuardDeps,
  order: BesideOrder,
  { updateId, cause, why: given }: Pick<ServiceRollback, 'updateId' | 'cause'> & { why?: string },
): Promise<void> {
  const { base, unit, clock } = deps;
  const { slot, release, secrets } = order;
  const record = recordOf(deps, order);
  const { why: ended = '', port = null, portWasTaken = false, exit = { exitCode: null, signal: null } } = record ?? {};
  const hasRun = port !== null || record?.exit !== undefined || record?.state === 'running';
  const crashes = hasRun ? (record?.crashes ?? 0) - order.crashesBefore : 0;
  const logTail = maskedTail(deps, shortenStackTraces(hasRun ? orElse(() => unit.logTail(release, slot), []) : []), 30);
  const modified = !deps.readOnlyReleases && readDamage(base).some((one) => one.release === release);
  const isStopped =
    record?.state === 'running' ? unit.isBeingStopped?.(slot) : record?.state === 'stopped' && record.byHand;
  const isManual = cause === 'operator' || (isStopped === true && crashes === 0);
  const refusal = obstacleCodes.find((code) => code === record?.whyCode);
  const note = noteOf(deps);
  const own = note?.incarnation === record?.incarnation ? note : null;
  const facts: FailureFacts = {
    atMs: clock.nowMs(),
    crashes: Math.max(0, crashes),
    ...(modified && { modified }),
    ...(isManual && { stoppedManually: true }),
    ...(refusal && { refusedStart: { code: refusal, why: ended } }),
    ...signsOf(crashes > 0 ? record : null, own),
    ...hostFactsOf(factsOf(deps, release, secrets, slot), { port, wasTaken: portWasTaken, isTaken: false }),
  };
  const counts = cause === 'errors' ? errorEvidence(deps, order) : null;
  const late = `not healthy after ${clock.nowMs() - order.askedAtMs} ms`;
  const why =
    given ?? (cause === 'boots' && crashes > 0 ? describeStarts('web', { crashes, why: ended }) : ended || late);
  const starts = crashes + Number(record?.state === 'running');
  const names = { trialId: order.id, updateId, release, knownGood: readInstalled(base) ?? emptyRelease };
  const [lastCheck = ''] = maskedTail(deps, [own?.seen ?? ''], 1);
  const lines = [...logTail, ...maskedExcerpt(deps, own?.excerpt ?? [])].slice(-30);
  const failure = { ...names, cause, why, ...exit, logTail: lines, at: clock.wallIso(), starts, lastCheck };
  const isOpen = mayBeBlamed(deps, failure, facts);
  const hash = isOpen && requestHash(deps, order);
  const hasHadClients = mayHaveShare(readSlotStates(deps)[slot]);
  const held = isOpen && !hasHadClients && orElse(() => findHeld(deps, order, port), null);
  const details = { ...counts, ...memoryEvidence(record, crashes), ...(held && { held }) };
  writeRunFile(
    deps,
    'last-beside.json',
    withExcuse(deps.service, { ...failure, ...details, facts: { ...facts, ...hash } }),
  );
  // The watcher hashes the release, and counts the requests of the one that serves.
  if (counts !== null || (isOpen && deps.readOnlyReleases)) await unit.watch().catch(() => {});
}

/** Further evidence takes time, which the guard saves if the facts excuse the release already. */
const mayBeBlamed = (
  { service }: ServiceGuardDeps,
  { cause, logTail }: Pick<ServiceRollback, 'cause' | 'logTail'>,
  facts: FailureFacts,
): boolean => findExcuse(service, { cause, logTail, ...facts }) === null;

/** The further ports and the locked files that the serving process has had since before the start beside it, or null. */
function findHeld(deps: ServiceGuardDeps, order: BesideOrder, ownPort: number | null): ServiceRollback['held'] | null {
  const { heldBefore, release } = order;
  const web = readProcess(deps);
  const now = web?.state === 'running' ? deps.unit.holdings?.(web.slot) : undefined;
  if (web === null || now === undefined || heldBefore === undefined) return null;
  const ports = now.ports.filter((port) => heldBefore.ports.includes(port) && port !== web.port && port !== ownPort);
  const locks = now.locks.filter((inode) => heldBefore.locks.includes(inode));
  // Two processes share a writable copy only if they have the same release.
  const files = deps.unit.lockedFiles?.(locks, web.release === release ? release : undefined) ?? [];
  return ports.length + files.length === 0
    ? null
    : { ports: ports.slice(0, 3), files: maskedTail(deps, files.slice(0, 3), 3) };
}

/**
 * Has the watcher hash the release before it is blamed. A release that can change its files was hashed at the switch,
 * and later damage counts against it.
 */
function requestHash(
  { base, disk, readOnlyReleases }: ServiceGuardDeps,
  { id, release }: Pick<Trial, 'id' | 'release'>,
): Pick<FailureFacts, 'unhashable'> {
  if (!readOnlyReleases || release === emptyRelease) return {};
  try {
    writeJsonAtomic(unverifiedFile(base), { v: 1, trialId: id, release }, disk);
    return {};
  } catch {
    return { unhashable: true };
  }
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
export function factsOf(deps: ServiceGuardDeps, release: string, revision?: string, slot?: Slot): UnitFacts {
  const spec = specOf(deps.base, release);
  const ofUnit = spec === null ? noFacts : orElse(() => deps.unit.facts(spec, slot), noFacts);
  const missing = spec === null ? null : findMissingData(deps, release);
  const facts: UnitFacts = {
    ...ofUnit,
    ...(missing && { missingData: missing }),
    ...(deps.unit.usesReplacedServer?.() && { usesReplacedServer: true }),
    ...(deps.unit.hasLostNetwork?.(release) && { hasLostNetwork: true }),
  };
  if (facts.missing.length === 0) return facts;
  const secrets = readRevision(deps.base, revision ?? readRevisions(deps.base).committed) ?? [];
  return { ...facts, missing: facts.missing.filter((name) => !secrets.some((secret) => secret.name === name)) };
}

const noteOf = (deps: ServiceGuardDeps): CheckNote | null => orElse(() => parseNote(deps.unit.readNote()), null);

/** A passed check of the latest process of `web` meets the trial's health deadline, also one before its switch. Never throws. */
export function acceptNote(deps: ServiceGuardDeps): void {
  const note = noteOf(deps);
  const latest = note?.healthy || note?.webHealthy ? readInstanceStart(deps) : null;
  if (latest !== null && latest.incarnation === note?.incarnation) markHealthy(deps, latest);
  else quietly(() => acceptVouched(deps));
}

/** The daemon may restart before its first check after the switch, and that check may take longer than `ready`. */
function acceptVouched(deps: ServiceGuardDeps): void {
  const trial = openTrial(deps.base);
  if (trial === null || isHealthy(readHealthyMarker(deps.base), trial, deps.bootId)) return;
  const handover = readSwitch(deps, trial);
  if (handover?.name === 'checked') markHealthy(deps, handover.process);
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
