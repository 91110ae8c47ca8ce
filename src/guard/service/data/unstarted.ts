/**
 * After a restore without a start, the data belongs to a release that has passed no trial here, so `dist` cannot lead to
 * it. A file names it, so that one-off commands and saves use it until the service starts.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isBuildHash } from '../../../base/build-hash.ts';
import { type Disk, orElse, removeDurable, writeJsonAtomic } from '../../../base/files.ts';
import { nodePaths } from '../../../base/paths.ts';
import { isRevision, readFields } from '../../../base/strict-fields.ts';
import type { UnstartedRelease } from '../../../ports/snapshots.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { openTrial, readInstalled } from '../../trial/trial-view.ts';
import { isStopped, readRevisions } from '../files.ts';

type Writer = { base: string; disk: Disk };
type Version = { release: string; secrets: string };

const fileOf = (base: string): string => join(nodePaths(base).data, 'unstarted.json');

/** Throws errno errors. */
export function recordUnstarted({ base, disk }: Writer, unstarted: UnstartedRelease): void {
  writeJsonAtomic(fileOf(base), { v: 1, ...unstarted }, disk);
}

/** Throws errno errors. */
export function forgetUnstarted({ base, disk }: Writer): void {
  if (existsSync(fileOf(base))) removeDurable(fileOf(base), disk);
}

/** Returns it with the revision of its secrets. */
export function committedRelease(base: string): Version {
  // A rollback switches `dist` before it ends its trial, so the trial is read first.
  return {
    release: openTrial(base)?.knownGood ?? readInstalled(base) ?? emptyRelease,
    secrets: readRevisions(base).committed,
  };
}

/** Returns null unless restored data waits for its start. */
export function readUnstarted(base: string): Version | null {
  if (!existsSync(fileOf(base))) return null;
  const committed = committedRelease(base);
  // A power cut right after a commit leaves the file behind.
  const isDown = committed.release === emptyRelease || isStopped(base, committed.release, committed.secrets);
  const { release, secrets = committed.secrets } = readFields(fileOf(base));
  return isDown && isBuildHash(release) && isRevision(secrets) ? { release, secrets } : null;
}

/** Returns the release that belongs to the data. */
export const releaseOfData = (base: string): Version => readUnstarted(base) ?? committedRelease(base);

/** Whether the release that a move has brought is on trial, or has been kept after it. Never throws. */
export function hasArrived(base: string): boolean {
  const { release, stays } = readFields(fileOf(base));
  return stays === true && release === orElse(() => openTrial(base)?.release ?? readInstalled(base), null);
}
