/**
 * Whose guard is to judge, and whether that one can be believed: a damaged guard cannot judge itself, so whoever starts one
 * verifies its release first (P7).
 */
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { readLinkHash, readTextOrNull } from '../../../base/files.ts';
import { nodePaths } from '../../../base/paths.ts';
import { asClusterError } from '../../../errors.ts';
import { committedHere } from '../../../release/committed.ts';
import { readManifest } from '../../../release/manifest.ts';
import { releasePath, verifyRelease } from '../../../release/store.ts';
import { completeReleases } from '../../../trial/complete.ts';
import { type Probation, parseProbation } from '../../../trial/probation-file.ts';
import { parseTrial } from '../../../trial/trial-file.ts';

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
function somethingToJudge(base: string): boolean {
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
    if (!somethingToJudge(base) && (await ownFileIsRight(base, hash))) return '';
    await verifyRelease(base, hash);
    return '';
  } catch (thrown) {
    const { message, detail } = asClusterError(thrown);
    return detail.seen === undefined ? message : `${message}: ${detail.seen}`;
  }
}

/** Returns false if guard.js differs from the manifest or is not recorded in one. */
async function ownFileIsRight(base: string, hash: string): Promise<boolean> {
  const name = Buffer.from('guard.js');
  const wanted = (await readManifest(base, hash))?.entries.find((entry) => entry.path.equals(name));
  if (wanted === undefined) return false;
  const bytes = await readFile(join(releasePath(base, hash), 'guard.js'));
  return createHash('sha256').update(bytes).digest('hex') === wanted.content;
}
