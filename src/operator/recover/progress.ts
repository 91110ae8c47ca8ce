/**
 * Makes a cluster recovery resumable. New data is built in `data/recovery/` and then swapped into place. While
 * `recovery.json` exists, the same command resumes; etcd does not start before its phase is 'starting'.
 */
import { existsSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { z } from 'zod';
import {
  createDisk,
  type Disk,
  readTextOrNull,
  removeDurable,
  renameDurable,
  writeJsonAtomic,
} from '../../base/files.ts';
import { parseAs } from '../../base/parse-as.ts';
import { ClusterError } from '../../errors.ts';

const schema = z.looseObject({
  /** Names the directory that keeps the previous data. */
  id: z.string().regex(/^[0-9A-Za-z-]+$/),
  /** Describes the source for display: the surviving voter's data, or a backup file. */
  from: z.string(),
  /**
   * - making: the new data may be incomplete, and a retry builds it again.
   * - switching: the new data is complete and is replacing the old data.
   * - starting: the node may run on the new data.
   */
  phase: z.enum(['making', 'switching', 'starting']),
});
export type Recovery = Pick<z.infer<typeof schema>, 'id' | 'from' | 'phase'>;

const fileOf = (data: string): string => join(data, 'recovery.json');
/** The working directory of a recovery. */
export const recoveryDir = (data: string): string => join(data, 'recovery');
/** Holds the new entries that replace those in data/ one by one. */
export const freshDir = (data: string): string => join(recoveryDir(data), 'fresh');
export const asideDir = (data: string, id: string): string => join(data, `before-${id}`);

/** Returns null if no recovery is in progress. Throws ClusterError 'operator-needed' if the file is invalid. */
export function readRecovery(data: string): Recovery | null {
  const file = fileOf(data);
  const text = readTextOrNull(file);
  if (text === null) return null;
  const parsed = parseAs(text, schema);
  if ('value' in parsed) return parsed.value;
  const next = `remove ${file} and start again: claudecluster recover`;
  throw new ClusterError('operator-needed', 'cannot read the recovery progress', { seen: parsed.problem, next });
}

/** Returns whether the data may still be partly from before the recovery. */
export function isHalfRecovered(data: string): boolean {
  const recovery = readRecovery(data);
  return recovery !== null && recovery.phase !== 'starting';
}

export function writeRecovery(data: string, recovery: Recovery): void {
  writeJsonAtomic(fileOf(data), { v: 1, ...recovery });
}

export function endRecovery(data: string): void {
  rmSync(recoveryDir(data), { recursive: true, force: true });
  removeDurable(fileOf(data));
}

export interface Swap {
  /** The directory with the old entries. */
  target: string;
  /** The directory with the new entries, under the same names. */
  fresh: string;
  /** The directory that the old entries are moved to. They are never deleted. */
  aside: string;
}

/**
 * Replaces old files and directories with new ones. Each step is one rename, so the same call resumes after a crash: an
 * entry is done once it has left `fresh`. Throws errno errors.
 */
export function swapIn(
  { target: targetDir, fresh, aside }: Swap,
  names: readonly string[],
  disk: Disk = createDisk(),
): void {
  for (const name of names) {
    const [old, next, kept] = [targetDir, fresh, aside].map((dir) => join(dir, name)) as [string, string, string];
    if (!existsSync(next)) continue;
    disk.mkdir(dirname(kept));
    disk.mkdir(dirname(old));
    // If `kept` exists, it is the old entry, and anything at `old` is left over from an earlier attempt.
    if (existsSync(old) && !existsSync(kept)) renameDurable(old, kept, disk);
    renameDurable(next, old, disk);
  }
}
