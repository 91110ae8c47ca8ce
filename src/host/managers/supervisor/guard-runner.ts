/**
 * Decides which guard to run and when, and runs it. A damaged guard cannot check itself, so its release is verified
 * first (P7).
 */
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { monotonicMs, readBootId } from '../../../base/boot.ts';
import { readLinkHash, readTextOrNull } from '../../../base/files.ts';
import { lockHolder } from '../../../base/lock.ts';
import { nodePaths } from '../../../base/paths.ts';
import { asClusterError } from '../../../errors.ts';
import type { Logger } from '../../../ports/logger.ts';
import { committedHere } from '../../../release/committed.ts';
import { readManifest } from '../../../release/hash.ts';
import { releasePath, verifyRelease } from '../../../release/store.ts';
import { runGuard } from '../../trial/guard.ts';
import { askGuard, type GuardAnswer, guardLimitMs } from '../../trial/guard-process.ts';
import { type Probation, parseProbation } from '../../trial/probation-file.ts';
import { completeReleases } from '../../trial/release-integrity.ts';
import { parseTrial } from '../../trial/trial-file.ts';

export { checkDueInMs } from '../../trial/check-due.ts';

export interface GuardRun extends GuardAnswer {
  /** Names the guard that responded, for the log. */
  by: string;
}

/**
 * Runs `guard.js start|check` of the first intact candidate that responds in time (`timeoutMs` plus time for hashing).
 * Falls back to the supervisor's built-in guard. Never rejects.
 */
export async function guardRun(
  base: string,
  command: 'start' | 'check',
  timeoutMs: number,
  logger: Logger,
): Promise<GuardRun> {
  for (const candidate of guardCandidates(base).slice(0, 3)) {
    const { file } = candidate;
    const damaged = await whyNotTrusted(base, candidate);
    const answer = damaged === '' ? await askGuard(file, base, command, guardLimitMs(base, timeoutMs)) : damaged;
    if (typeof answer !== 'string') return { ...answer, by: file };
    const what = damaged === '' ? 'a guard did not respond' : 'skipped the guard of a damaged release';
    logger.error({ guard: file, seen: answer }, `${what}; trying the next one`);
  }
  const reason = command === 'start' ? 'start' : 'tick';
  const now = { bootId: readBootId(), nowMs: monotonicMs(), wallIso: new Date().toISOString() };
  const result = runGuard({ base, reason, ...now });
  const restart = command === 'check' && (result.action === 'rolled-back' || result.action === 'disk-refused');
  return { result, restart, by: 'the supervisor itself' };
}

/** Passes damage that the guard found to the daemon in its environment, because a full disk cannot record it. */
export function damageEnv({ damaged }: GuardAnswer['result']): Record<string, string | undefined> {
  return { CLAUDECLUSTER_DAMAGED: damaged?.why };
}

/** Returns whether the running release differs from the installed one, with no trial or node command in progress. */
export function runsOtherRelease(base: string, release: string | null): boolean {
  const paths = nodePaths(base);
  if (release === null || textOf(paths.trial) !== null || textOf(paths.trialEnding) !== null) return false;
  if (lockHolder(paths.commandLock) !== null) return false;
  // If the disk does not allow the switch, the guard still runs the previous release.
  if (probationOn(base)?.previous === release) return false;
  const installed = readLinkHash(paths.dist);
  return installed !== null && installed !== release && completeReleases(base).includes(installed);
}

/** Returns a file's text, or null if it is missing. An unreadable file yields '', which parses as invalid. */
export function textOf(path: string): string | null {
  try {
    return readTextOrNull(path);
  } catch {
    return '';
  }
}

/** Returns the probation on this disk, even if a rollback has claimed it. */
export function probationOn(base: string): Probation | null {
  const paths = nodePaths(base);
  const text = textOf(paths.probation) ?? textOf(paths.probationEnding);
  return text === null ? null : parseProbation(text);
}

export interface GuardFile {
  file: string;
  /** Its release, or null for a plain dist/ directory. */
  hash: string | null;
}

/** Lists guards, most trusted first. Excludes the trial release and releases that were never committed here. */
export function guardCandidates(base: string): GuardFile[] {
  const paths = nodePaths(base);
  const text = textOf(paths.trial) ?? textOf(paths.trialEnding);
  const trial = text === null ? null : parseTrial(text);
  const dist = readLinkHash(paths.dist);
  const bak = readLinkHash(paths.distBak);
  // If the trial file is unreadable, dist may point to the trial release.
  const suspect = text === null ? null : (trial?.release ?? (bak === dist ? null : dist));
  const complete = completeReleases(base);
  // During probation, as during a trial, the previous release's guard decides.
  const named = text === null ? [probationOn(base)?.previous ?? null, dist, bak] : [bak, trial?.knownGood ?? null];
  const trusted = [...named, ...committedHere(base)].filter(
    (hash) => hash !== null && hash !== suspect && complete.includes(hash),
  );
  const hashes = [...new Set(trusted)].map(String);
  const files = hashes.map((hash): GuardFile => ({ file: join(paths.releases, hash, 'guard.js'), hash }));
  const plain = join(paths.dist, 'guard.js');
  return dist === null && text === null && existsSync(plain) ? [{ file: plain, hash: null }, ...files] : files;
}

/** Returns whether there is a trial or a probation, or an unfinished rollback of either. */
function hasTrialOrProbation(base: string): boolean {
  const { trial, trialEnding, probation, probationEnding } = nodePaths(base);
  return [trial, trialEnding, probation, probationEnding].some((path) => textOf(path) !== null);
}

/**
 * Returns why this guard cannot be trusted, or ''. During a trial or probation its whole release is hashed. Otherwise
 * it is enough to compare guard.js with the manifest saved at installation.
 */
export async function whyNotTrusted(base: string, { hash }: GuardFile): Promise<string> {
  if (hash === null) return ''; // A plain dist/ has no hash to compare with.
  try {
    if (!hasTrialOrProbation(base) && (await guardFileIsIntact(base, hash))) return '';
    await verifyRelease(base, hash);
    return '';
  } catch (thrown) {
    const { message, detail } = asClusterError(thrown);
    return detail.seen === undefined ? message : `${message}: ${detail.seen}`;
  }
}

/** Returns false if guard.js differs from the manifest or is not recorded in one. */
async function guardFileIsIntact(base: string, hash: string): Promise<boolean> {
  const name = Buffer.from('guard.js');
  const wanted = (await readManifest(base, hash))?.entries.find((entry) => entry.path.equals(name));
  if (wanted === undefined) return false;
  const bytes = await readFile(join(releasePath(base, hash), 'guard.js'));
  return createHash('sha256').update(bytes).digest('hex') === wanted.content;
}
