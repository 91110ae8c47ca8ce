/**
 * `data/local-rollbacks.json` names the releases that `rollback --local` chose on this host. An entry is written before
 * its trial and counts while its release is installed, so it begins and ends with the rename that switches `dist`.
 */
import { join } from 'node:path';
import { type Disk, writeJsonAtomic } from '../../../base/files.ts';
import { nodePaths } from '../../../base/paths.ts';
import { isText, readFields } from '../../../base/strict-fields.ts';

interface Mark {
  /** Has the form of a deployment's id. */
  id: string;
  /** buildHash. */
  release: string;
}

const fileOf = (base: string): string => join(nodePaths(base).data, 'local-rollbacks.json');

function readMarks(base: string): Mark[] {
  const { marks } = readFields(fileOf(base));
  return Array.isArray(marks) ? marks.filter((one) => isText(one?.id) && isText(one?.release)) : [];
}

/** Returns the id of the local rollback that chose the installed release. Never throws. */
export function readLocalRollback(base: string, installed: string): string | undefined {
  return readMarks(base).find(({ release }) => release === installed)?.id;
}

/** Keeps the mark of the release that a failed trial returns to. Throws errno errors. */
export function markLocalRollback(base: string, mark: Mark, knownGood: string, disk: Disk): void {
  const kept = readMarks(base).filter(({ release }) => release === knownGood && release !== mark.release);
  writeJsonAtomic(fileOf(base), { v: 1, marks: [mark, ...kept] }, disk);
}
