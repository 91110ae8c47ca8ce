/** The probation on this disk: read, and ended. */

import { join } from 'node:path';
import { createDisk, type Disk, readLinkHash, readTextOrNull, removeDurable, writeJsonAtomic } from '../base/files.ts';
import { nodePaths } from '../base/paths.ts';
import type { ProbationView } from '../ports/agent.ts';
import { type Probation, parseProbation, probationBootsMax, probationCountFile } from './probation-file.ts';
import type { Trial } from './trial-file.ts';

/**
 * Returns the active probation, or null. It is active if dist points to its release and no trial exists. Throws errno
 * errors.
 */
export function readProbation(base: string): Probation | null {
  const paths = nodePaths(base);
  const text = readTextOrNull(paths.probation);
  const probation = text === null ? null : parseProbation(text);
  if (probation === null || probation.release !== readLinkHash(paths.dist)) return null;
  return readTextOrNull(paths.trial) === null ? probation : null;
}

/** The active probation as the node reports it. */
export function readProbationView(base: string): ProbationView | null {
  const probation = readProbation(base);
  if (probation === null) return null;
  const { updateId, release, previous } = probation;
  return { updateId, release, previous };
}

/** Writes the probation during a commit. It takes effect when trial.json is removed. Throws errno errors. */
export function beginProbation(base: string, trial: Trial, committedAt: string, disk: Disk = createDisk()): void {
  const { id, service, updateId, release, knownGood: previous, epoch } = trial;
  const probation: Probation = {
    v: 1,
    id,
    service,
    updateId,
    release,
    previous,
    epoch,
    bootsMax: probationBootsMax,
    committedAt,
  };
  writeJsonAtomic(nodePaths(base).probation, probation, disk);
}

/** Ends automatic rollbacks for this release. Removes probation.json before its count. Throws errno errors. */
export function endProbation(base: string, disk: Disk = createDisk()): void {
  removeDurable(nodePaths(base).probation, disk);
  removeDurable(join(base, probationCountFile), disk);
}
