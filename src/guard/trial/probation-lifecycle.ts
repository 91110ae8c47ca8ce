/** Begins and ends a probation on the disk. */
import { join } from 'node:path';
import { createDisk, type Disk, removeDurable, writeJsonAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { type Probation, probationBootsMax, probationCountFile } from './probation-file.ts';
import type { Trial } from './trial-file.ts';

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
