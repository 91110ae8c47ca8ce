/**
 * Decides which guard to run and when, and runs it. A damaged guard cannot check itself, so its release is verified
 * first (P7).
 */
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { readLinkHash } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { asClusterError } from '../../errors.ts';
import { needsRestart } from '../../guard/trial/guard.ts';
import { runGuardNow } from '../../guard/trial/guard-command.ts';
import { askGuard, type GuardAnswer, guardLimitMs } from '../../guard/trial/guard-process.ts';
import { completeReleases } from '../../guard/trial/release-integrity.ts';
import { parseTrial } from '../../guard/trial/trial-file.ts';
import { hasTrialOrProbation, openProbation, openTrialText } from '../../guard/trial/trial-view.ts';
import { unsupportedReleases } from '../../guard/trial/unsupported-releases.ts';
import type { Logger } from '../../ports/logger.ts';
import { committedHere } from '../../release/committed.ts';
import { readManifest } from '../../release/hash.ts';
import { releasePath } from '../../release/store.ts';
import { verifyRelease } from '../../release/verify.ts';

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
  const result = runGuardNow(base, command);
  return { result, restart: command === 'check' && needsRestart(result), by: 'the supervisor itself' };
}

/** Passes damage that the guard found to the daemon in its environment, because a full disk cannot record it. */
export function damageEnv({ damaged }: GuardAnswer['result']): Record<string, string | undefined> {
  return { CLAUDECLUSTER_DAMAGED: damaged?.why };
}

export interface GuardFile {
  file: string;
  /** Its release, or null for a plain dist/ directory. */
  hash: string | null;
}

/** Lists guards, most trusted first. Excludes the trial release, and releases that are too old or were never committed here. */
export function guardCandidates(base: string): GuardFile[] {
  const paths = nodePaths(base);
  const text = openTrialText(base);
  const trial = text === null ? null : parseTrial(text);
  const dist = readLinkHash(paths.dist);
  const bak = readLinkHash(paths.distBak);
  // If the trial file is unreadable, dist may point to the trial release.
  const suspect = text === null ? null : (trial?.release ?? (bak === dist ? null : dist));
  const unsupported = unsupportedReleases(base);
  const complete = completeReleases(base).filter((hash) => !unsupported.includes(hash));
  // During probation, as during a trial, the previous release's guard decides.
  const named = text === null ? [openProbation(base)?.previous ?? null, dist, bak] : [bak, trial?.knownGood ?? null];
  const trusted = [...named, ...committedHere(base)].filter(
    (hash) => hash !== null && hash !== suspect && complete.includes(hash),
  );
  const hashes = [...new Set(trusted)].map(String);
  const files = hashes.map((hash): GuardFile => ({ file: join(paths.releases, hash, 'guard.js'), hash }));
  const plain = join(paths.dist, 'guard.js');
  return dist === null && text === null && existsSync(plain) ? [{ file: plain, hash: null }, ...files] : files;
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
